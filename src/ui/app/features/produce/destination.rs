//! The partition of the form's records: its field, the note in the panel's title, and its effect on the command.

use egui::{Align, Layout, TextWrapMode, Ui};
use klar_base::ids::{KeyHash, PartitionIndex};
use klar_model::{Command, KeyHashChoice, KeyRoute, PartitionBy};
use klar_query::format;
use klar_widgets as widgets;

use super::form::{FieldEncoding, ProduceForm, ProduceMode};
use super::resend::has_placeholders;
use crate::components::key_placement::{self, MissingRoute};
use crate::context::ViewContext;

/// Whether the partition depends on the key's hash.
fn is_placed_by_key(form: &ProduceForm) -> bool {
    form.partition(i32::MAX) == Ok(PartitionBy::Automatic)
        && form.key.as_key().encoding != FieldEncoding::Null
}

fn is_tombstone(form: &ProduceForm) -> bool {
    form.value.encoding == FieldEncoding::Null
}

/// The key's bytes, if they are known before it is sent and short enough to hash in every frame.
fn known_key(form: &ProduceForm) -> Option<Vec<u8>> {
    if form.record_subjects().key.is_some() {
        return form.stored_key().map(Vec::from);
    }

    let expands = form.mode == ProduceMode::AtRate || !form.literal_placeholders;
    if form.key.oversized().is_some()
        || expands && form.key.template_text().is_some_and(has_placeholders)
    {
        return None;
    }
    form.key.bytes("Key").ok()?
}

/// `None` if the key does not decide the partition.
fn route(view: &ViewContext<'_>, form: &ProduceForm) -> Option<Result<KeyRoute, MissingRoute>> {
    is_placed_by_key(form).then(|| {
        key_placement::route(
            view,
            &form.topic,
            known_key(form).as_deref(),
            is_tombstone(form),
        )
    })
}

pub fn request_sample(view: &mut ViewContext<'_>, form: &ProduceForm) {
    if is_placed_by_key(form) {
        key_placement::request_sample(view, &form.topic);
    }
}

/// Whether a send has to wait for the sample of the topic's keys.
pub fn is_sampling(view: &ViewContext<'_>, form: &ProduceForm) -> bool {
    route(view, form) == Some(Err(MissingRoute::Sampling))
}

pub fn blocker(view: &ViewContext<'_>, form: &ProduceForm) -> Option<String> {
    let text = "Partition: the topic's keys do not show where this key belongs; choose a hash or a fixed partition";
    (route(view, form) == Some(Err(MissingRoute::Undecided))).then(|| text.to_owned())
}

/// Makes the form's command write to the partition that the form shows.
pub fn place(
    view: &ViewContext<'_>,
    form: &ProduceForm,
    mut command: Command,
) -> Result<Command, String> {
    let partition = match route(view, form) {
        None => return Ok(command),
        Some(Ok(KeyRoute::Hash(hash))) => return Ok(command.with_key_hash(hash)),
        Some(Ok(KeyRoute::Seen(partition))) => partition,
        Some(Err(_)) => return Err("Partition: not known".to_owned()),
    };

    let records = match &mut command {
        Command::Encode { records, .. } => &mut **records,
        records => records,
    };
    let settings = match records {
        Command::Produce(record) => &mut record.settings,
        Command::StartProducer(plan) => &mut plan.settings,
        Command::StartTransactions(plan) => &mut plan.producer.settings,
        _ => return Err("Partition: cannot be set for this command".to_owned()),
    };
    settings.partition = PartitionBy::Fixed(partition);
    Ok(command)
}

pub fn draw_field(
    ui: &mut Ui,
    view: &ViewContext<'_>,
    form: &mut ProduceForm,
    hash: &mut KeyHashChoice,
) {
    let mut automatic = form.settings.partition == PartitionBy::Automatic;
    if widgets::choices(ui, &mut automatic, &[(true, "auto"), (false, "fixed")]) {
        form.settings.partition = if automatic {
            PartitionBy::Automatic
        } else {
            // The number comes from the field.
            PartitionBy::Fixed(PartitionIndex(0))
        };
    }

    if !automatic {
        widgets::number_input(ui, &mut form.fixed_partition, "Fixed partition");
    } else if let Some(kept) = form.kept_partition() {
        widgets::small_wrapped(
            ui,
            &format!("Stays in partition {kept} unless the key or topic changes."),
        );
    } else if is_placed_by_key(form) {
        key_placement::draw_explanation(
            ui,
            view,
            &form.topic,
            known_key(form).as_deref(),
            is_tombstone(form),
        );
        key_placement::draw_hash_menu(ui, hash);
    } else {
        widgets::small_wrapped(ui, "No key: spread over the partitions.");
    }
}

/// Draws the note on an unusual partition and a copy's headers, whose fields may be out of sight. Returns true if it
/// was clicked.
pub fn draw(ui: &mut Ui, view: &ViewContext<'_>, form: &ProduceForm) -> bool {
    let route = route(view, form);
    let needs_choice = matches!(route, Some(Err(MissingRoute::Undecided)));
    let remark = match route {
        Some(Ok(KeyRoute::Seen(_))) => Some("has this key".to_owned()),
        Some(Ok(KeyRoute::Hash(hash))) => key_placement::placement(view, &form.topic)
            .and_then(|sample| sample.disagreement(hash, known_key(form).as_deref()))
            .map(|_| "keys disagree".to_owned())
            .or((hash != KeyHash::default()).then(|| hash.to_string())),
        Some(Err(_)) | None => None,
    };
    if !form.edits_copy() && !needs_choice && remark.is_none() {
        return false;
    }

    let count = view
        .topic(&form.topic)
        .map_or(0, |topic| topic.partitions.len() as i32);
    let by_key = match route {
        Some(Ok(KeyRoute::Hash(hash))) => {
            known_key(form).and_then(|key| hash.partition(&key, count))
        }
        Some(Ok(KeyRoute::Seen(partition))) => Some(partition),
        Some(Err(_)) | None => None,
    };
    let mut text = match (form.partition(count), by_key) {
        (Err(_), _) => "invalid partition".to_owned(),
        (Ok(PartitionBy::Fixed(index)), _) | (_, Some(index)) => format!("to partition {index}"),
        (_, None) if needs_choice => "choose a partition".to_owned(),
        (_, None) => "auto partition".to_owned(),
    };
    text.extend(remark.map(|remark| format!(" · {remark}")));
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
