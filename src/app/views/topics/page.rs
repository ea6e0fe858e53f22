//! One topic's page: its facts and actions, and the tabs below.

use std::sync::Arc;

use egui::{Align, Layout, Ui};
use klar_inspect::{ClusterSnapshot, Command, TopicSnapshot};

use super::config::ConfigTab;
use super::log::LogTab;
use super::records::RecordsTab;
use super::segments::SegmentsTab;
use super::{seen_by, transactions};
use crate::actions::copying::{SLICE, can_copy};
use crate::actions::transfers::{can_export, can_import};
use crate::format;
use crate::input::dropping::takes_files;
use crate::query::cleaning::{dirtiest, is_compacted, is_deleting, percent};
use crate::query::transactions::settled_in;
use crate::scene::Scene;
use crate::state::{CopyStart, Dialog, Selection, TopicTab};
use crate::theme::{self, Theme, space};
use crate::views::partitions::{self, About};
use crate::widgets::{
    button, danger_button, elided, fitting, key_legend, muted, primary_button, small_wrapped, tabs,
    unless,
};

/// Part of the line beside the tabs that the legend of keys may take.
const LEGEND_SHARE: f32 = 0.6;

/// What each tab keeps from frame to frame.
#[derive(Default)]
pub struct TopicPage {
    shown: Option<String>,
    log: LogTab,
    records: RecordsTab,
    segments: SegmentsTab,
    config: ConfigTab,
}

impl TopicPage {
    /// Draws the page into the rest of the space.
    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>, topic: &Arc<TopicSnapshot>) {
        scene.sight_topic(&topic.name);
        if self.shown.as_deref() != Some(&topic.name) {
            self.close(scene);
            self.shown = Some(topic.name.clone());
        }
        takes_files(ui, ui.available_rect_before_wrap(), &topic.name);
        head(ui, scene, topic);
        let mut choices = scene.state.choices(&topic.name);
        let files = if scene.is_remote() {
            "Partitions"
        } else {
            "Segments"
        };
        let all = [
            (TopicTab::Log, "Log".to_owned()),
            (TopicTab::Records, "Records".to_owned()),
            (TopicTab::Transactions, "Transactions".to_owned()),
            (TopicTab::Segments, files.to_owned()),
            (TopicTab::Config, "Config".to_owned()),
        ];
        let line = ui
            .horizontal(|ui| {
                if tabs(ui, &mut choices.tab, &all) {
                    scene.state.set_choices(&topic.name, choices.clone());
                }
                if choices.tab == TopicTab::Log {
                    let hint = self.log.hint(topic);
                    ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
                        if self.log.has_transactions() {
                            seen_by::draw(ui, scene, &topic.name);
                        }
                        let has_room = ui.available_width() >= theme::lane::KEYS;
                        if !scene.picture.lanes.is_empty() && has_room {
                            let room = ui.available_width() * LEGEND_SHARE;
                            key_legend(ui, &mut scene.state.record_keys, room);
                        }
                        let color = Theme::of(ui).muted;
                        let room = ui.available_width() - space::S;
                        let galley = fitting(ui, &hint, theme::small(), color, room);
                        ui.add(egui::Label::new(galley));
                    });
                }
            })
            .response
            .rect;
        let across = ui.max_rect().x_range();
        ui.painter()
            .hline(across, line.bottom(), Theme::of(ui).hairline());
        ui.add_space(space::XS);
        match choices.tab {
            TopicTab::Log => self.log.draw(ui, scene, topic),
            TopicTab::Records => self.records.draw(ui, scene, topic),
            TopicTab::Transactions => transactions::draw(ui, scene, topic),
            TopicTab::Segments if scene.is_remote() => {
                partitions::draw(ui, scene, About::Logs, topic.partitions.len(), |index| {
                    Some((topic.name.as_str(), topic.partitions.get(index)?))
                })
            }
            TopicTab::Segments => self.segments.draw(ui, scene, topic),
            TopicTab::Config => self.config.draw(ui, scene, topic),
        }
        if choices.tab != TopicTab::Records {
            self.records.leave(scene);
        }
    }

    /// Ends the search while another view is shown.
    pub fn hidden(&mut self, scene: &mut Scene<'_>) {
        self.records.leave(scene);
    }

    /// Forgets the topic shown so far and ends its search.
    pub fn close(&mut self, scene: &mut Scene<'_>) {
        if self.shown.is_none() {
            return;
        }
        self.records.leave(scene);
        *self = TopicPage::default();
    }
}

/// The row to select when the selection moves by `step` among `count` rows (at least one).
pub fn stepped(selected: Option<usize>, step: i32, count: usize) -> usize {
    let last = count.saturating_sub(1);
    match selected {
        None if step < 0 => last,
        None => 0,
        Some(at) => at.saturating_add_signed(step as isize).min(last),
    }
}

/// The facts beside the title, with how many transactions are open.
fn facts(topic: &TopicSnapshot, open: u64) -> String {
    let config = |name: &str| topic.config(name).map(|config| config.value.as_str());
    let mut facts = Vec::new();
    // First, because a narrow window cuts the line's end off.
    if open > 0 {
        facts.push(format!("{} open", format::counted(open, "transaction")));
    }
    facts.push(format::counted(topic.partitions.len() as u64, "partition"));
    facts.push(format!("replication {}", topic.replication_factor));
    if topic.replication_factor > 1
        && let Some(least) = config("min.insync.replicas")
    {
        facts.push(format!("min.insync {least}"));
    }
    let kept = config("retention.ms").filter(|_| is_deleting(topic));
    match kept.and_then(|value| value.parse::<i64>().ok()) {
        Some(ms) if ms >= 0 => facts.push(format!(
            "retention {}",
            format::duration_ms(ms.unsigned_abs())
        )),
        Some(_) => facts.push("kept for ever".to_owned()),
        None => {}
    }
    if let Some(policy) = config("cleanup.policy") {
        facts.push(policy.to_owned());
    }
    if let Some(share) = dirtiest(topic) {
        facts.push(format!("{} dirty", percent(share)));
    }
    facts.join(" · ")
}

fn head(ui: &mut Ui, scene: &mut Scene<'_>, topic: &TopicSnapshot) {
    ui.horizontal(|ui| {
        let color = Theme::of(ui).text;
        let name_room = (ui.available_width() * 0.45).max(theme::size::COLUMN_LEAST);
        let name = elided(ui, &topic.name, theme::title(), color, name_room);
        let cut = name.elided;
        let response = ui.add(egui::Label::new(name));
        if cut {
            response.on_hover_text(&topic.name);
        }
        ui.add_space(space::XS);
        ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
            actions(ui, scene, topic);
            ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
                let open = settled_in(scene.picture, topic, scene.now);
                let text = facts(topic, open);
                let muted_ink = Theme::of(ui).muted;
                let galley = elided(ui, &text, theme::body(), muted_ink, ui.available_width());
                ui.add(egui::Label::new(galley));
            });
        });
    });
    if lies_elsewhere(scene.picture, topic) {
        small_wrapped(ui, ELSEWHERE);
    }
    if scene.is_deleting(&topic.name) {
        ui.horizontal(|ui| {
            muted(ui, "This topic is being deleted.");
            if scene.abilities.undo_delete && button(ui, "Undo").clicked() {
                let name = topic.name.clone();
                scene.send(Command::UndoDelete { name });
            }
        });
    }
}

const ELSEWHERE: &str = "Some keys lie where Java's partitioner (murmur2) would not put them: clients built on librdkafka \
choose by CRC-32 unless partitioner=murmur2_random is set. Partitions added later do the same.";

/// Whether records are in sight whose key the Java client would have sent to another partition.
fn lies_elsewhere(picture: &ClusterSnapshot, topic: &TopicSnapshot) -> bool {
    let count = u32::try_from(topic.partitions.len()).unwrap_or(0).max(1);
    let mut lanes = picture.lanes.iter().filter(|lane| lane.topic == topic.name);
    lanes.any(|lane| {
        let own = u32::try_from(lane.partition.0).unwrap_or(0);
        let mut hashes = lane.cells.iter().filter_map(|cell| cell.key_hash);
        !topic.internal && hashes.any(|hash| (hash & 0x7fff_ffff) % count != own)
    })
}

/// The buttons that change the topic; true when one was clicked.
fn changes(ui: &mut Ui, scene: &mut Scene<'_>, topic: &TopicSnapshot) -> bool {
    let partitions = unless(ui, scene.locked(), button, "Add partitions").clicked();
    if partitions {
        scene.state.dialog = Some(Dialog::AddPartitions(topic.name.clone()));
    }
    let settings = unless(ui, scene.locked(), button, "Settings").clicked();
    if settings {
        scene.state.dialog = Some(Dialog::TopicSettings(topic.name.clone()));
    }
    partitions || settings
}

/// The menu's entries that copy the topic.
fn copies(ui: &mut Ui, scene: &mut Scene<'_>, topic: &str) {
    for (text, start) in [
        (
            "Move to another cluster",
            CopyStart::Move(Some(topic.to_owned())),
        ),
        (SLICE, CopyStart::Slice(topic.to_owned())),
    ] {
        if button(ui, text).clicked() {
            scene.state.dialog = Some(Dialog::Copy(start));
            ui.close();
        }
    }
}

/// The page's buttons, from the right. Where there is little room, some are in the menu.
fn actions(ui: &mut Ui, scene: &mut Scene<'_>, topic: &TopicSnapshot) {
    let has_room = ui.available_width() >= theme::size::TOPIC_ACTIONS;
    if scene.shows_changes() && unless(ui, scene.locked(), primary_button, "Produce").clicked() {
        scene.state.produce_into(&topic.name);
    }
    if scene.shows_changes() && unless(ui, scene.locked(), button, "Consume").clicked() {
        scene.state.consume_from(&topic.name);
    }
    if !scene.shows_changes() {
        return;
    }
    if has_room {
        changes(ui, scene, topic);
    }
    ui.menu_button("More", |ui| {
        if !has_room && changes(ui, scene, topic) {
            ui.close();
        }
        if can_copy(scene) && !topic.internal {
            copies(ui, scene, &topic.name);
        }
        if (can_import(scene) || scene.locked().is_some())
            && !topic.internal
            && unless(ui, scene.locked(), button, "Import records").clicked()
        {
            scene.state.dialog = Some(Dialog::ImportRecords(None, Some(topic.name.clone())));
            ui.close();
        }
        if can_export(scene) && button(ui, "Export records").clicked() {
            scene.state.dialog = Some(Dialog::ExportRecords(topic.name.clone(), None));
            ui.close();
        }
        if !scene.is_remote() && is_compacted(topic) && button(ui, "Compact now").clicked() {
            scene.state.dialog = Some(Dialog::CompactNow(topic.name.clone()));
            ui.close();
        }
        if !scene.is_remote() && is_deleting(topic) && button(ui, "Apply retention").clicked() {
            scene.state.dialog = Some(Dialog::ApplyRetention(topic.name.clone()));
            ui.close();
        }
        if unless(ui, scene.locked(), button, "Empty topic").clicked() {
            scene.state.dialog = Some(Dialog::EmptyTopic(topic.name.clone()));
            ui.close();
        }
        if unless(ui, scene.locked(), danger_button, "Delete topic").clicked() {
            scene.send(Command::DeleteTopic {
                name: topic.name.clone(),
                now: false,
            });
            if !scene.is_asking() {
                scene.state.select(Selection::Nothing);
                scene.state.open_topic = None;
            }
            ui.close();
        }
    });
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{Offset, PartitionIndex};
    use klar_inspect::{Cell, CellKind, Lane, PartitionSnapshot};

    use super::*;

    #[test]
    fn keys_that_another_partitioner_placed_are_noticed() {
        let topic = TopicSnapshot {
            name: "orders".into(),
            partitions: vec![PartitionSnapshot::default(); 10],
            ..TopicSnapshot::default()
        };
        let lane = |partition| Lane {
            transactions: Vec::new(),
            topic: "orders".into(),
            partition: PartitionIndex(partition),
            from: Offset(0),
            to: Offset(1),
            cells: vec![Cell {
                offset: Offset(0),
                key_hash: Some(klar_base::ids::murmur2(b"abc")),
                bytes: 3,
                kind: CellKind::Record,
            }],
            batches: Vec::new(),
            keys: Vec::new(),
        };
        let elsewhere = |partition| {
            let picture = ClusterSnapshot {
                lanes: vec![Arc::new(lane(partition))],
                ..ClusterSnapshot::default()
            };
            lies_elsewhere(&picture, &topic)
        };
        assert!(!elsewhere(7), "where murmur2 puts abc");
        assert!(elsewhere(8), "where CRC-32 does");
    }

    #[test]
    fn open_transactions_come_first_where_a_line_is_cut() {
        let topic = TopicSnapshot::default();
        let shown = facts(&topic, 1);
        assert!(
            shown.starts_with("1 transaction open · 0 partitions"),
            "{shown}"
        );
        let shown = facts(&topic, 0);
        assert!(shown.starts_with("0 partitions · "), "{shown}");
    }

    #[test]
    fn steps_stay_within_the_rows() {
        for (selected, step, count, expected) in [
            (None, 1, 3, 0),
            (None, -1, 3, 2),
            (Some(1), 1, 3, 2),
            (Some(2), 1, 3, 2),
            (Some(0), -1, 3, 0),
            (Some(9), 1, 3, 2),
        ] {
            assert_eq!(stepped(selected, step, count), expected);
        }
    }
}
