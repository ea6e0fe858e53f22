//! The dialogs that confirm deleting a group, or its committed offset for a partition.

use egui::Ui;
use klar_base::ids::PartitionIndex;
use klar_inspect::Command;

use super::draw_confirm_buttons;
use crate::query::groups::member_names;
use crate::view_context::ViewContext;
use crate::{format, widgets};

/// Asks before a group is deleted with its offsets.
pub fn draw_delete_group(ui: &mut Ui, view: &mut ViewContext<'_>, name: &str) {
    let Some(group) = view.snapshot.group(name).cloned() else {
        widgets::paragraph(ui, &format!("Group {name} no longer exists."));
        return;
    };
    widgets::title(ui, &format!("Delete group {name}"));
    let offsets = group.offsets.len() as u64;
    widgets::paragraph(
        ui,
        &format!(
            "Deletes {}. Consumers that join this group later start according to auto.offset.reset. This cannot be \
             undone.",
            format::pluralize(offsets, "committed offset")
        ),
    );
    if !group.members.is_empty() {
        let names = member_names(&group).join(", ");
        widgets::paragraph(
            ui,
            &format!(
                "It still has members, so the coordinator will refuse. Stop them first: {names}."
            ),
        );
    }
    draw_confirm_buttons(ui, view, "Delete group", true, |view| {
        view.send_from_dialog(Command::DeleteGroup {
            group: name.to_owned(),
        });
    });
}

/// Asks before a group's committed offset for one partition is deleted.
pub fn draw_delete_offset(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    name: &str,
    topic: &str,
    index: PartitionIndex,
) {
    let found = view.snapshot.group(name);
    let committed = found.and_then(|group| group.offset(topic, index));
    let Some(committed) = committed.map(|offset| offset.committed) else {
        widgets::paragraph(
            ui,
            &format!("Group {name} has no committed offset for this partition."),
        );
        return;
    };
    widgets::title(ui, &format!("Delete the offset for {topic}-{index}"));
    widgets::paragraph(
        ui,
        &format!(
            "Deletes the offset that group {name} has committed ({}). The next consumer starts according to auto.offset.reset.",
            format::signed(committed.0)
        ),
    );
    draw_confirm_buttons(ui, view, "Delete offset", true, |view| {
        view.send_from_dialog(Command::DeleteOffsets {
            group: name.to_owned(),
            partitions: vec![(topic.to_owned(), index)],
        });
    });
}
