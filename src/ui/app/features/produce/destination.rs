//! The note in the panel's title on a copy's partition and headers, whose fields may be out of sight.

use egui::{Align, Layout, TextWrapMode, Ui};
use klar_base::ids::{PartitionIndex, partition_for_key};
use klar_model::PartitionBy;
use klar_query::format;
use klar_widgets as widgets;

use super::form::ProduceForm;
use crate::context::ViewContext;

/// Returns true if the note was clicked.
pub fn draw(ui: &mut Ui, view: &ViewContext<'_>, form: &ProduceForm) -> bool {
    if !form.edits_copy() {
        return false;
    }

    let count = view
        .topic(&form.topic)
        .map_or(0, |topic| topic.partitions.len() as i32);
    let mut text = match (form.partition(count), partition_of_key(form, count)) {
        (Err(_), _) => "invalid partition".to_owned(),
        (Ok(PartitionBy::Fixed(index)), _) | (_, Some(index)) => format!("to partition {index}"),
        (_, None) => "auto partition".to_owned(),
    };
    if !form.headers.is_empty() {
        text = format!(
            "{text} · {}",
            format::pluralize(form.headers.len() as u64, "header")
        );
    }

    let link = ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
        ui.style_mut().wrap_mode = Some(TextWrapMode::Truncate);
        widgets::small_link(ui, &text).on_hover_text("Show the headers and the partition")
    });
    link.inner.clicked()
}

/// The partitioner's choice, if the key's bytes are known before it is sent.
fn partition_of_key(form: &ProduceForm, count: i32) -> Option<PartitionIndex> {
    let is_template = !form.literal_placeholders && form.key.text.contains('{');
    if count == 0
        || is_template
        || form.key.oversized().is_some()
        || form.record_subjects().key.is_some()
    {
        return None;
    }

    let key = form.key.as_key().bytes("Key").ok()??;
    Some(partition_for_key(&key, count))
}
