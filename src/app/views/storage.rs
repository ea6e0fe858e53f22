//! The Storage view: what each topic's logs take on disk, largest first, and each partition's segments.
//!
//! Only what the brokers report; nothing is read from the disk by the window.

use std::sync::Arc;

use egui::{Align2, CornerRadius, Rect, Role, Sense, Stroke, Ui, WidgetInfo, pos2, vec2};
use klar_inspect::{ClusterSnapshot, Durability, PartitionSnapshot, TopicSnapshot};

use super::View;
use super::log_dirs::{self, LogDirs};
use crate::query::nothing::filtered;
use crate::scene::Scene;
use crate::state::{Dialog, Selection, ViewKey};
use crate::theme::{self, Theme, radius, size, space};
use crate::{format, widgets};

/// Columns right of the bar, points: size, records, segments.
const COLUMNS: [(&str, f32); 3] = [("size", 88.0), ("records", 108.0), ("segments", 76.0)];
/// Width of the name column, points: at most, and at least.
const NAME: f32 = 220.0;
const NAME_LEAST: f32 = 100.0;
/// The name column shrinks to leave the bar this width, points.
const BAR_LEAST: f32 = 96.0;

/// The Storage view's filter.
#[derive(Default)]
pub struct Storage {
    filter: String,
    remote: LogDirs,
}

/// One partition's log.
struct Log<'a> {
    topic: &'a Arc<TopicSnapshot>,
    partition: &'a PartitionSnapshot,
}

impl Log<'_> {
    fn selection(&self) -> Selection {
        Selection::Partition(self.topic.name.clone(), self.partition.index)
    }

    fn is(&self, selection: &Selection) -> bool {
        selection.topic() == Some(&self.topic.name)
            && selection.partition() == Some(self.partition.index)
    }
}

impl View for Storage {
    fn key(&self) -> ViewKey {
        ViewKey::Storage
    }

    fn name(&self) -> &'static str {
        "Storage"
    }

    fn live(&self, scene: &Scene<'_>) -> String {
        if scene.is_remote() {
            // Sizes are read only while this view is open.
            let total = log_dirs::total(scene.picture).filter(|_| scene.state.view == self.key());
            return total.unwrap_or_default();
        }
        format::bytes(total(scene.picture))
    }

    fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let hint = if scene.is_remote() {
            "Filter by topic"
        } else {
            "Filter by partition"
        };
        ui.horizontal(|ui| {
            widgets::title(ui, "Storage");
            ui.add_space(space::S);
            let field = widgets::search_field(ui, &mut self.filter, hint, 240.0);
            if std::mem::take(&mut scene.state.focus_filter) {
                field.request_focus();
            }
        });
        if scene.is_remote() {
            if self.remote.draw(ui, scene, &self.filter) {
                self.filter.clear();
            }
            return;
        }
        where_it_lies(ui, scene);
        ui.add_space(space::S);
        let picture = scene.picture.clone();
        let internal = scene.state.remembered.internal_topics;
        let logs = self.logs(&picture, internal);
        if logs.is_empty() {
            self.nothing(ui, scene);
            return;
        }
        let largest = logs[0].partition.bytes.max(1);
        header(ui);
        let current = logs.iter().position(|log| log.is(&scene.state.selection));
        let keyed = widgets::rows(ui, "logs", logs.len(), size::ROW, current, |ui, index| {
            row(ui, scene, &logs[index], largest);
        });
        if let Some(log) = keyed.moved.map(|index| &logs[index]) {
            scene.state.select(log.selection());
        }
        if let (true, Some(index)) = (keyed.opened, current) {
            scene.state.open_topic(&logs[index].topic.name);
        }
    }
}

impl Storage {
    /// No log is listed: there is none, or none with this in its name that is shown.
    fn nothing(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let wanted = !self.filter.is_empty();
        let hidden = wanted && !self.logs(scene.picture, true).is_empty();
        if hidden {
            let sentence = "Only partitions of internal topics match, and they are not shown.";
            if widgets::empty(ui, sentence, Some("Show internal topics")) {
                scene.state.remembered.internal_topics = true;
            }
        } else if wanted {
            let reason = filtered("partition", &self.filter, "its name");
            if widgets::nothing(ui, &reason, true) {
                self.filter.clear();
            }
        } else {
            let can = scene.abilities.change_topics.then_some("Create a topic");
            let sentence = "No logs yet: a topic's partitions appear here with their sizes.";
            if widgets::empty(ui, sentence, can) {
                scene.state.dialog = Some(Dialog::CreateTopic);
            }
        }
    }

    /// Partitions that match the filter, largest first; those of internal topics only where they are shown.
    fn logs<'a>(&self, picture: &'a ClusterSnapshot, internal: bool) -> Vec<Log<'a>> {
        let wanted = self.filter.to_lowercase();
        let mut logs: Vec<Log<'a>> = picture
            .topics
            .iter()
            .filter(|topic| internal || !topic.internal)
            .flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(move |partition| Log { topic, partition })
            })
            .filter(|log| {
                wanted.is_empty()
                    || format!("{}-{}", log.topic.name, log.partition.index)
                        .to_lowercase()
                        .contains(&wanted)
            })
            .collect();
        // Stable: equals stay in the order of names.
        logs.sort_by_key(|log| std::cmp::Reverse(log.partition.bytes));
        logs
    }
}

fn total(picture: &ClusterSnapshot) -> u64 {
    picture.brokers.iter().map(|broker| broker.log_bytes).sum()
}

fn where_it_lies(ui: &mut Ui, scene: &Scene<'_>) {
    let picture = scene.picture;
    let total = format::bytes(total(picture));
    widgets::paragraph(
        ui,
        &lies(&total, picture.data_dir.as_deref(), picture.durability),
    );
}

/// Where so much lies, and when it gets there.
fn lies(total: &str, dir: Option<&str>, durability: Durability) -> String {
    match (dir, durability) {
        (_, Durability::Memory) => format!("{total} in memory: nothing outlives the program."),
        (None, _) => {
            format!("{total} in a temporary directory, which klar deletes when it ends.")
        }
        (Some(dir), Durability::Os) => {
            format!("{total} in {dir}, written before each ack and synced every second.")
        }
        (Some(dir), Durability::Batch) => {
            format!("{total} in {dir}, synced to the disk before each ack.")
        }
    }
}

/// Where the columns of one row lie.
fn columns(rect: Rect) -> (Rect, [f32; 3]) {
    let mut right = rect.right() - space::S;
    let mut ends = [0.0; 3];
    for (end, (_, width)) in ends.iter_mut().zip(COLUMNS).rev() {
        *end = right;
        right -= width;
    }
    let name = (right - space::M - BAR_LEAST - rect.left()).clamp(NAME_LEAST, NAME);
    let bar = Rect::from_min_max(
        pos2(rect.left() + name, rect.top()),
        pos2(right - space::M, rect.bottom()),
    );
    (bar, ends)
}

fn header(ui: &mut Ui) {
    let theme = Theme::of(ui);
    let (rect, _) = ui.allocate_exact_size(vec2(ui.available_width(), size::ROW), Sense::hover());
    let (bar, ends) = columns(rect);
    let painter = ui.painter();
    let text = |at, align, text: &str| {
        painter.text(at, align, text, theme::small(), theme.muted);
    };
    let y = rect.center().y;
    text(
        pos2(rect.left() + space::S, y),
        Align2::LEFT_CENTER,
        "partition",
    );
    text(pos2(bar.left(), y), Align2::LEFT_CENTER, "segments by size");
    for (end, (name, _)) in ends.into_iter().zip(COLUMNS) {
        text(pos2(end, y), Align2::RIGHT_CENTER, name);
    }
    painter.hline(rect.x_range(), rect.bottom(), theme.hairline());
}

fn row(ui: &mut Ui, scene: &mut Scene<'_>, log: &Log<'_>, largest: u64) {
    let theme = Theme::of(ui);
    let name = format!("{}-{}", log.topic.name, log.partition.index);
    let selected = log.is(&scene.state.selection);
    let (rect, response) =
        ui.allocate_exact_size(vec2(ui.available_width(), size::ROW), Sense::click());
    let bytes = format::bytes(log.partition.bytes);
    response.widget_info(|| {
        WidgetInfo::selected(
            Role::ListBoxOption,
            true,
            selected,
            format!("{name}, {bytes}"),
        )
    });
    let ground = if selected {
        Some(theme.selected)
    } else {
        response.hovered().then_some(theme.hover)
    };
    if let Some(ground) = ground {
        let corner = CornerRadius::same(radius::CONTROL);
        ui.painter().rect_filled(rect, corner, ground);
    }
    widgets::focus_ring(ui, &response, rect);
    let (bar, ends) = columns(rect);
    let room = bar.left() - rect.left() - space::L;
    let galley = widgets::elided(ui, &name, theme::body(), theme.text, room);
    let y = rect.center().y;
    let at = pos2(rect.left() + space::S, y - galley.size().y / 2.0);
    ui.painter().galley(at, galley, theme.text);
    segments(ui, theme, bar, log.partition, largest);
    let offsets = log.partition.log_end - log.partition.log_start;
    let values = [
        bytes,
        format::signed(offsets),
        format::count(log.partition.segments.len() as u64),
    ];
    for (end, value) in ends.into_iter().zip(values) {
        let at = pos2(end, y);
        let font = theme::mono();
        ui.painter()
            .text(at, Align2::RIGHT_CENTER, value, font, theme.text);
    }
    if response.clicked() {
        scene.state.select(log.selection());
    }
    if response.double_clicked() {
        scene.state.open_topic(&log.topic.name);
    }
}

/// The log as a bar of its segments, as long as its share of the largest log.
fn segments(ui: &Ui, theme: &Theme, bar: Rect, partition: &PartitionSnapshot, largest: u64) {
    let bar = bar.shrink2(vec2(0.0, 8.0));
    let scale = bar.width() / largest as f32;
    let mut x = bar.left();
    for segment in &partition.segments {
        let width = segment.bytes as f32 * scale;
        let cell = Rect::from_min_size(
            pos2(x, bar.top()),
            vec2((width - 1.0).max(0.5), bar.height()),
        );
        let corner = CornerRadius::same(2);
        if segment.active {
            let line = Stroke::new(size::LINE, theme.accent);
            let fill = theme.accent.gamma_multiply(0.35);
            ui.painter()
                .rect(cell, corner, fill, line, egui::StrokeKind::Inside);
        } else {
            ui.painter().rect_filled(cell, corner, theme.faint);
        }
        x += width;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ephemeral_cluster_keeps_its_records_in_files() {
        let said = lies("3 KiB", None, Durability::Os);
        assert!(said.contains("temporary directory"), "{said}");
        assert!(lies("3 KiB", None, Durability::Memory).contains("in memory"));
        let dir = Some("/data");
        assert!(lies("3 KiB", dir, Durability::Memory).contains("in memory"));
        assert!(lies("3 KiB", dir, Durability::Batch).contains("/data"));
    }
}
