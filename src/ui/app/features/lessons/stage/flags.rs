//! The flags below a partition's records on the stage: committed offsets, lags and positions.

use egui::{Color32, Rect, Ui};
use klar_base::ids::Offset;
use klar_lessons::StageDetail;
use klar_model::PartitionSnapshot;
use klar_widgets::panels::take_top;

use super::canvas::StageCanvas;
use super::record_row::{OffsetColumns, draw_flag};
use crate::features::lessons::stage_measures;

/// A mark at an offset of a partition.
struct OffsetFlag {
    offset: Offset,
    label: String,
    color: Color32,
}

/// The height that a partition's flags need.
pub fn height(canvas: &StageCanvas<'_>, partition: &PartitionSnapshot) -> f32 {
    flags(canvas, partition).len() as f32 * stage_measures::FLAG_LINE
}

/// The committed offsets and positions that the lesson shows in a partition.
fn flags(canvas: &StageCanvas<'_>, partition: &PartitionSnapshot) -> Vec<OffsetFlag> {
    let (theme, name) = (canvas.theme, &canvas.topic.name);
    let mut flags = Vec::new();
    for group in canvas.groups() {
        let known = canvas.snapshot.group(group);
        let committed = known.and_then(|known| known.offset(name, partition.index));
        if let Some(offset) = committed.map(|one| one.committed) {
            if canvas.shows(StageDetail::Lag) {
                let lag = known.and_then(|known| {
                    known
                        .lag_in(canvas.snapshot, name, partition, Some(offset))
                        .lag()
                });
                let is_behind = lag.is_none_or(|lag| lag > 1);
                let color = if is_behind { theme.warning } else { theme.ok };
                let lag = lag.map_or("beyond the end".to_owned(), |lag| format!("lag {lag}"));
                flags.push(OffsetFlag {
                    offset,
                    label: format!("{group}: {lag}"),
                    color,
                });
            } else if canvas.shows(StageDetail::CommittedOffsets) {
                // Beside a crashed consumer's position, the flag stays where the next consumer started.
                let at_crash = canvas.memory.committed_at_crash(group, partition.index);
                let (offset, label) =
                    match at_crash.filter(|_| canvas.shows(StageDetail::Positions)) {
                        Some(offset) => (offset, format!("committed offset {offset} at the crash")),
                        None => (offset, format!("{group}: committed offset {offset}")),
                    };
                flags.push(OffsetFlag {
                    offset,
                    label,
                    color: theme.ok,
                });
            }
        }
        if let Some((from, offset)) = canvas.memory.rewind(group, partition.index) {
            let label = format!("bookmark moved back from {from} to {offset}");
            flags.push(OffsetFlag {
                offset,
                label,
                color: theme.accent,
            });
        }
        if canvas.shows(StageDetail::Positions) {
            flags.extend(position_flag(canvas, partition, group));
        }
    }
    // A pole then never crosses the label of a flag above it: labels point to the middle of the row.
    flags.sort_by_key(|flag| (2 * flag.offset.0 - partition.log_end.0).abs());
    flags
}

/// Where a group's first consumer is, or was when it crashed.
fn position_flag(
    canvas: &StageCanvas<'_>,
    partition: &PartitionSnapshot,
    group: &str,
) -> Option<OffsetFlag> {
    let consumers = canvas.run.consumers(canvas.snapshot, group);
    let first = consumers.first()?;
    let last = first
        .newest
        .iter()
        .find(|record| record.partition == partition.index)?;
    let offset = last.offset + 1;
    let (label, color) = if first.state.is_alive() {
        (
            format!("Consumer A: position {offset}"),
            canvas.theme.accent,
        )
    } else {
        (
            format!("Consumer A crashed at position {offset}"),
            canvas.theme.bad,
        )
    };
    Some(OffsetFlag {
        offset,
        label,
        color,
    })
}

/// Draws each flag on a line of its own at the bottom of `below`.
pub fn draw(
    ui: &Ui,
    canvas: &StageCanvas<'_>,
    partition: &PartitionSnapshot,
    columns: &OffsetColumns,
    top: f32,
    below: Rect,
) {
    let flags = flags(canvas, partition);
    let first = below.bottom() - flags.len() as f32 * stage_measures::FLAG_LINE;
    let mut lines = Rect::from_x_y_ranges(columns.span, first..=below.bottom());
    for flag in flags {
        let line = take_top(&mut lines, stage_measures::FLAG_LINE);
        draw_flag(
            ui,
            columns,
            flag.offset,
            top,
            line,
            (&flag.label, flag.color),
        );
    }
}
