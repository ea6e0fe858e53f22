//! The stage's `replicas` layout: one partition as each broker has it, with the same offset in the same column.

use std::ops::Range;

use egui::{Align2, Color32, Rangef, Rect, Stroke, Ui, Vec2, pos2, vec2};
use klar_base::ids::Offset;
use klar_lessons::{ButtonPlace, StageDetail};
use klar_model::{BrokerSnapshot, BrokerState, PartitionSnapshot, ReplicaSnapshot};
use klar_query::replicas::epoch_at;
use klar_query::replicas::{ReplicaDisplayRole, broker_state_label, is_up};
use klar_query::requests::waiting_records;
use klar_widgets::input::focus_group::FocusGroup;
use klar_widgets::marks;
use klar_widgets::panels::{PanelEdge, draw_arrow, draw_panel, draw_phrases, draw_text, take_top};
use klar_widgets::record_card::CardStyle;
use klar_widgets::theme::{self, overview, size, space};

use super::canvas::StageCanvas;
use super::record_row::{OffsetColumns, draw_bracket, draw_offset};
use super::{failover_times, producers};
use crate::features::lessons::stage_measures;

/// The most brokers on the stage. Those with a replica come first.
const MAX_BROKERS: usize = 5;
/// The details that need a line above the cards.
const BRACKET_DETAILS: [StageDetail; 3] = [
    StageDetail::Acks,
    StageDetail::Synced,
    StageDetail::Takeover,
];

pub fn draw(ui: &mut Ui, canvas: &mut StageCanvas<'_>, mut area: Rect) {
    let Some(partition) = canvas.partitions().first() else {
        return;
    };
    if canvas.shows(StageDetail::FailoverTimes) {
        let (rest, times) = area.split_top_bottom_at_y(area.bottom() - failover_times::HEIGHT);
        failover_times::draw(ui, canvas, times);
        area = rest;
    }
    let wire_start = producers::draw_strip(ui, canvas, &mut area);
    area.min.x += if wire_start.is_some() {
        stage_measures::GUTTER
    } else {
        0.0
    };
    let caption = take_top(&mut area, stage_measures::CAPTION_LINE);
    canvas.draw_caption(ui, caption, "Topic", &canvas.topic.name, "");
    if canvas.shows(StageDetail::MinInsyncReplicas) {
        draw_isr_count(ui, canvas, partition, caption);
    }
    let brokers = shown_brokers(canvas, partition);
    let above = if BRACKET_DETAILS.iter().any(|detail| canvas.shows(*detail)) {
        stage_measures::BRACKET_LINE
    } else {
        0.0
    };
    let frame = 2.0 * stage_measures::ROW_PADDING
        + stage_measures::TITLE_LINE
        + above
        + stage_measures::NOTE_LINE;
    let card_height = area.height() / brokers.len().max(1) as f32 - frame - space::S;
    let card_height = card_height
        .clamp(stage_measures::CARD_MIN_HEIGHT, stage_measures::CARD_MAX[1])
        .floor();
    let lost = lost_offsets(canvas, partition);
    let ends = partition.replicas.iter().map(|replica| replica.log_end.0);
    let end = ends.chain([lost.end]).max().unwrap_or(0);
    let columns = OffsetColumns::new(area.x_range().shrink(space::M), end);
    for broker in brokers {
        let panel = take_top(&mut area, frame + card_height);
        take_top(&mut area, space::S);
        let is_leader = partition.leader == Some(broker.id) && partition.has_live_leader();
        if let Some(start) = wire_start.filter(|_| is_leader) {
            let (corner, color) = (pos2(start.x, panel.center().y), canvas.theme.accent);
            ui.painter()
                .line_segment([start, corner], Stroke::new(size::LINE_STRONG, color));
            draw_arrow(ui, corner, panel.left_center(), color);
        }
        let mut inside = draw_broker(ui, canvas, broker, partition, panel);
        take_top(&mut inside, above);
        let cards = take_top(&mut inside, card_height).y_range();
        if let Some(replica) = partition.replica(broker.id) {
            let row = ReplicaRow {
                partition,
                replica,
                columns,
                cards,
                lost: lost.clone(),
            };
            row.draw_records(ui, canvas);
            row.draw_brackets(ui, canvas);
            if is_leader {
                row.draw_takeover(ui, canvas);
                row.draw_rejected(ui, canvas);
            }
        }
    }
}

/// The brokers in the order of their ids. Where replicas are counted, those without one are left out.
fn shown_brokers<'a>(
    canvas: &StageCanvas<'a>,
    partition: &PartitionSnapshot,
) -> Vec<&'a BrokerSnapshot> {
    let has_replica = |broker: &&BrokerSnapshot| partition.replica(broker.id).is_some();
    let (mut brokers, others): (Vec<_>, Vec<_>) =
        canvas.snapshot.brokers.iter().partition(has_replica);
    if !canvas.shows(StageDetail::MinInsyncReplicas) {
        // The newest come first, because a lesson may have added one.
        brokers.extend(others.into_iter().rev());
    }
    brokers.truncate(MAX_BROKERS);
    brokers.sort_by_key(|broker| broker.id);
    brokers
}

/// Draws the number of in-sync replicas against `min.insync.replicas`.
fn draw_isr_count(ui: &Ui, canvas: &StageCanvas<'_>, partition: &PartitionSnapshot, line: Rect) {
    let (in_sync, required) = (partition.isr.len(), canvas.topic.min_insync_replicas());
    let (verdict, color) = if in_sync >= required {
        ("enough", canvas.theme.ok)
    } else {
        ("too few", canvas.theme.bad)
    };
    let text = format!("{in_sync} in sync, {required} required: {verdict}");
    draw_text(
        ui,
        line.right_center(),
        Align2::RIGHT_CENTER,
        &text,
        (theme::headline(), color),
        line.width() / 2.0,
    );
}

/// A broker's role for the partition in a few words, their colour, and the edge of its panel.
fn broker_status(
    canvas: &StageCanvas<'_>,
    broker: &BrokerSnapshot,
    partition: &PartitionSnapshot,
) -> (String, Color32, PanelEdge) {
    let (theme, memory) = (canvas.theme, canvas.memory);
    if !is_up(&broker.state) {
        let was = if memory.leaders.contains(&broker.id) {
            ", was the leader"
        } else {
            ""
        };
        return (
            format!("{}{was}", broker_state_label(&broker.state)),
            theme.bad,
            PanelEdge::Dead,
        );
    }
    let is_original = memory.first_replicas.contains(&broker.id);
    let Some(replica) = partition.replica(broker.id) else {
        let status = if is_original {
            "its replica was moved to another broker"
        } else {
            "has no replica of this partition"
        };
        return (status.to_owned(), theme.muted, PanelEdge::Inactive);
    };
    let (status, color) = match ReplicaDisplayRole::of(partition, replica) {
        ReplicaDisplayRole::Leader => {
            let status = canvas.dead_leader().map_or("leader", |_| "new leader");
            return (status.to_owned(), theme.accent, PanelEdge::Highlighted);
        }
        ReplicaDisplayRole::Adding => {
            let behind = (partition.log_end - replica.log_end.max(Offset(0))).max(0);
            return (
                format!("new replica, copying: {behind} behind"),
                theme.warning,
                PanelEdge::Plain,
            );
        }
        ReplicaDisplayRole::InSync if partition.removing.contains(&broker.id) => {
            ("follower, until the new replica has caught up", theme.muted)
        }
        ReplicaDisplayRole::InSync if !is_original => ("new replica, caught up", theme.ok),
        ReplicaDisplayRole::InSync => ("follower", theme.muted),
        _ => ("follower, not in sync", theme.warning),
    };
    (status.to_owned(), color, PanelEdge::Plain)
}

/// Draws a broker's panel and title, and returns the space below the title.
fn draw_broker(
    ui: &mut Ui,
    canvas: &mut StageCanvas<'_>,
    broker: &BrokerSnapshot,
    partition: &PartitionSnapshot,
    panel: Rect,
) -> Rect {
    let theme = canvas.theme;
    let (status, color, edge) = broker_status(canvas, broker, partition);
    draw_panel(ui, panel, edge);
    let mut inside = panel.shrink2(vec2(space::M, stage_measures::ROW_PADDING));
    let mut title = take_top(&mut inside, stage_measures::TITLE_LINE);
    if let Some(replica) = partition.replica(broker.id) {
        let role = ReplicaDisplayRole::of(partition, replica);
        let letter = if role == ReplicaDisplayRole::Leader {
            "L"
        } else {
            "F"
        };
        let square =
            Align2::LEFT_CENTER.anchor_size(title.left_center(), Vec2::splat(overview::REPLICA));
        marks::paint_replica(ui, square, role, letter);
        title.min.x = square.right() + space::S;
    }
    let name = format!("Broker {}", broker.id);
    draw_phrases(
        ui,
        title,
        [
            (name.as_str(), theme::heading(), theme.text),
            (status.as_str(), theme::heading(), color),
        ],
    );
    let place = match broker.state {
        BrokerState::Running => Some(ButtonPlace::RunningBroker),
        BrokerState::Killed | BrokerState::Stopped | BrokerState::Crashed { .. } => {
            Some(ButtonPlace::StoppedBroker)
        }
        BrokerState::Starting | BrokerState::Stopping | BrokerState::Paused => None,
    };
    if let Some(place) = place {
        let at = pos2(panel.right() - space::S, panel.top() + space::L + space::XS);
        canvas.draw_button(ui, at, place, broker.id.0.into(), &name.to_lowercase());
    }
    inside
}

/// The offsets after the log's end whose records were lost in this step. Until the step is answered, a producer may
/// still send them again, so none counts as lost.
fn lost_offsets(canvas: &StageCanvas<'_>, partition: &PartitionSnapshot) -> Range<i64> {
    let producers = canvas.run.producers(canvas.snapshot);
    let will_retry = producers
        .iter()
        .any(|one| one.running && waiting_records(one) > 0);
    let is_settled = canvas.memory.answered_at.is_some() && !will_retry;
    let is_lost = |offset: &i64| {
        let removed = canvas
            .memory
            .removed_record(partition.index, Offset(*offset));
        is_settled
            && removed.is_some_and(|record| record.gone_in_step == Some(canvas.run.step_index()))
    };
    let start = partition.log_end.0;
    start
        ..(start..)
            .take_while(is_lost)
            .last()
            .map_or(start, |last| last + 1)
}

/// One broker's copy of the partition.
struct ReplicaRow<'a> {
    partition: &'a PartitionSnapshot,
    replica: &'a ReplicaSnapshot,
    columns: OffsetColumns,
    cards: Rangef,
    lost: Range<i64>,
}

impl ReplicaRow<'_> {
    fn is_down(&self) -> bool {
        ReplicaDisplayRole::of(self.partition, self.replica) == ReplicaDisplayRole::Offline
    }

    fn draw_records(&self, ui: &Ui, canvas: &mut StageCanvas<'_>) {
        let (memory, index, replica) = (canvas.memory, self.partition.index, self.replica);
        let place = format!("Broker {}", replica.broker);
        let tab_stop = FocusGroup::begin(ui);
        let end = replica.log_end.max(Offset(self.lost.end));
        for offset in self.columns.offsets_below(end) {
            let rect = self.columns.card(offset.0, self.cards);
            if (replica.log_start..replica.log_end).contains(&offset) {
                // The epoch proves which record a replica has at an offset.
                let epoch = epoch_at(&replica.epochs, offset);
                let Some(record) = memory.record_of_epoch(index, offset, epoch) else {
                    continue;
                };
                let mut card = canvas.card(record);
                if self.is_down() {
                    card = card.with_style(CardStyle::Faded);
                }
                canvas.draw_record(ui, rect, &card, (index, offset), &place);
            } else if let Some(record) = memory
                .removed_record(index, offset)
                .filter(|_| self.lost.contains(&offset.0))
            {
                canvas
                    .card(record)
                    .with_style(CardStyle::Lost)
                    .paint(ui, rect);
            } else if (replica.log_end..self.partition.high_watermark).contains(&offset) {
                // A record beyond the high watermark may just be on its way.
                marks::paint_missing_slot(ui, rect, false);
            } else {
                continue;
            }
            draw_offset(ui, &self.columns, offset, self.cards);
        }
        tab_stop.end(ui);
    }

    /// Marks what this leader had when the old one died, and what it has taken since.
    fn draw_takeover(&self, ui: &Ui, canvas: &StageCanvas<'_>) {
        let dead = canvas
            .dead_leader()
            .and_then(|id| self.partition.replica(id));
        let Some(dead) = dead.filter(|_| canvas.shows(StageDetail::Takeover)) else {
            return;
        };
        let end = self.replica.log_end.0;
        let mut epochs = self.replica.epochs.iter();
        let own = epochs.find(|(epoch, _)| dead.epochs.iter().all(|(known, _)| epoch > known));
        let start = own.map_or(end, |(_, start)| start.0);
        for (offsets, label) in [
            (0..start, ("before the failover", canvas.theme.muted)),
            (start..end, ("after it", canvas.theme.ok)),
        ] {
            if let Some(extent) = self.columns.extent(offsets) {
                draw_bracket(ui, extent, self.cards.min, label, extent.max);
            }
        }
    }

    /// Draws the record that this leader rejects, in the place where it would have been stored.
    fn draw_rejected(&self, ui: &Ui, canvas: &StageCanvas<'_>) {
        let end = self.replica.log_end.0;
        let is_shown = canvas.shows(StageDetail::MinInsyncReplicas)
            && self.partition.isr.len() < canvas.topic.min_insync_replicas()
            && self.columns.offsets().contains(&end);
        let Some(card) = producers::rejected_record(canvas).filter(|_| is_shown) else {
            return;
        };
        let (rect, theme) = (self.columns.card(end, self.cards), canvas.theme);
        card.paint(ui, rect);
        let beside = Rangef::new(rect.right() + space::M, self.columns.span.max);
        let middle = self.cards.center();
        let mut lines = Rect::from_x_y_ranges(
            beside,
            middle - stage_measures::TITLE_LINE..=middle + stage_measures::TITLE_LINE,
        );
        let first = take_top(&mut lines, stage_measures::TITLE_LINE);
        draw_phrases(
            ui,
            first,
            [("Rejected, not stored", theme::headline(), theme.bad)],
        );
        draw_phrases(
            ui,
            lines,
            [("too few replicas are in sync", theme::body(), theme.muted)],
        );
    }

    /// The newest offsets whose records were lost with a leader in this step, and then written again.
    fn resent_offsets(&self, canvas: &StageCanvas<'_>) -> Range<i64> {
        let (memory, index, end) = (canvas.memory, self.partition.index, self.replica.log_end.0);
        let is_resent = |offset: &i64| {
            let lost = memory.removed_record(index, Offset(*offset));
            let lost = lost.filter(|lost| lost.gone_in_step == Some(canvas.run.step_index()));
            let both = lost.zip(memory.record(index, Offset(*offset)));
            !self.is_down() && both.is_some_and(|(lost, now)| lost.card == now.card)
        };
        (0..end).rev().take_while(is_resent).last().unwrap_or(end)..end
    }

    fn draw_brackets(&self, ui: &Ui, canvas: &StageCanvas<'_>) {
        let (replica, theme) = (self.replica, canvas.theme);
        let bracket = |offsets: Range<i64>, label: &str, color: Color32| {
            if let Some(extent) = self.columns.extent(offsets) {
                draw_bracket(
                    ui,
                    extent,
                    self.cards.min,
                    (label, color),
                    self.columns.span.max,
                );
            }
        };
        let end = replica.log_end.0;
        if canvas.shows(StageDetail::Synced)
            && let Some(synced) = canvas
                .memory
                .synced(replica.broker)
                .filter(|_| !self.is_down())
        {
            bracket(replica.log_start.0..synced.0.min(end), "on disk", theme.ok);
            bracket(synced.0..end, "only in memory", theme.warning);
        } else if canvas.shows(StageDetail::Acks) && !canvas.awaits_first_guess() {
            let others = self
                .partition
                .replicas
                .iter()
                .filter(|other| other.broker != replica.broker);
            let copied = others.map(|other| other.log_end.0).max().unwrap_or(end);
            bracket(copied.max(0)..end, "only on this broker", theme.warning);
            bracket(
                self.resent_offsets(canvas),
                "sent again by the producer",
                theme.ok,
            );
        }
        if canvas.shows(StageDetail::Acks) || canvas.shows(StageDetail::Synced) {
            bracket(
                self.lost.start.max(end)..self.lost.end,
                "acknowledged, but lost",
                theme.bad,
            );
        }
    }
}
