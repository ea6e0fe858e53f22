//! A segment of a partition's log: its files and what they hold.

use egui::Ui;
use klar_base::ids::{Offset, PartitionIndex};
use klar_query::format;
use klar_widgets::{self as widgets, header, missing_item_panel};

use crate::context::ViewContext;

pub fn draw(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    topic_name: &str,
    partition: PartitionIndex,
    base: Offset,
) {
    let name = format!("{:020}.log", base.0);
    let topic = view.topic(topic_name);
    let found = topic
        .as_ref()
        .and_then(|topic| topic.partition(partition))
        .and_then(|partition| partition.segments.iter().find(|s| s.base_offset == base));
    let Some(segment) = found else {
        missing_item_panel(ui, &name, "segment", "This segment was deleted.");
        return;
    };
    header(ui, &name, "segment");
    widgets::property_list(ui, |facts| {
        facts.mono("Partition", &format!("{topic_name}-{partition}"));
        facts.mono(
            "Offsets",
            &format!(
                "{} – {}",
                format::signed(segment.base_offset.0),
                format::signed(segment.end_offset.0 - 1)
            ),
        );
        facts.mono("Size", &format::bytes(segment.bytes));
        facts.text("State", if segment.active { "active" } else { "sealed" });
    });
}
