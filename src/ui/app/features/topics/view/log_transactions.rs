//! Transactions in the log lanes: what is drawn, what a click selects, and their tooltips.

use egui::{Response, Ui};
use klar_base::ids::{Offset, PartitionIndex, ProducerId};
use klar_model::{
    ClusterSnapshot, Isolation, PartitionSnapshot, RecordLane, TopicSnapshot, TransactionOutcome,
    TransactionSpan,
};
use klar_query::format;
use klar_query::isolation::{self, ConsumingGroup, DeliveryCounts, IsolationFilter};
use klar_query::transactions::{
    self, TransactionsByProducer, blocking_transaction, outcome_label, span_record_count,
};
use klar_widgets::lane::LaneHotspot;
use klar_widgets::lane::parts::MAX_GROUP_BARS;
use klar_widgets::lane::transactions::TransactionOverlay;
use klar_widgets::{heading, small, small_wrapped};

use crate::context::ViewContext;
use crate::context::state::SelectedItem;

/// The transaction data that a topic's lanes show.
pub fn lane_transactions<'a>(
    view: &ViewContext<'_>,
    snapshot: &'a ClusterSnapshot,
    topic: &str,
) -> TransactionOverlay<'a> {
    let selected_producer = match &view.state.location.selection {
        SelectedItem::Transaction(id) => snapshot.transaction(id).map(|one| one.producer_id),
        SelectedItem::OrphanedTransaction(producer) => Some(*producer),
        _ => None,
    };
    TransactionOverlay {
        producers: TransactionsByProducer::new(snapshot),
        now: view.now,
        seen_by: view.state.topic_options(topic).seen_by,
        groups: isolation::consuming_groups(snapshot, topic, MAX_GROUP_BARS),
        selected: selected_producer,
    }
}

/// Describes, for each partition, the transaction that `read_committed` consumers are waiting for.
pub fn describe(topic: &TopicSnapshot, txns: &TransactionOverlay<'_>) -> String {
    let mut text = String::new();
    for partition in &topic.partitions {
        if let Some(holder) = blocking_transaction(partition) {
            text.push_str(&format!(
                " Partition {}: last stable offset {} waits for {}.",
                partition.index,
                format::signed(partition.last_stable.0),
                txns.producers.name(holder.producer_id)
            ));
        }
    }
    text
}

/// Selects what was clicked, and shows a tooltip for it.
pub fn handle_click_and_hover(
    view: &mut ViewContext<'_>,
    topic: &TopicSnapshot,
    response: &Response,
    (index, extra): (PartitionIndex, LaneHotspot),
    txns: &TransactionOverlay<'_>,
) {
    let Some(partition) = topic.partition(index) else {
        return;
    };
    response.ctx.set_cursor_icon(egui::CursorIcon::PointingHand);
    if response.clicked() {
        let selection = match extra {
            LaneHotspot::Transaction(producer, first) => {
                transaction_selection(view, topic, (index, first), producer, txns)
            }
            LaneHotspot::GroupBar(nth) => txns
                .groups
                .get(nth)
                .map_or(SelectedItem::Nothing, |reader| {
                    SelectedItem::Group(reader.group.to_owned())
                }),
            LaneHotspot::LastStableOffset => match blocking_transaction(partition) {
                Some(open) => {
                    transaction_selection(view, topic, (index, open.first), open.producer_id, txns)
                }
                None => SelectedItem::Partition(topic.name.clone(), index),
            },
        };
        view.state.select(selection);
    }
    let lane = view.snapshot.lane(&topic.name, index);
    response.clone().on_hover_ui_at_pointer(|ui| match extra {
        LaneHotspot::Transaction(producer, first) => {
            draw_transaction_tooltip(ui, partition, lane, (producer, first), txns);
        }
        LaneHotspot::GroupBar(nth) => {
            if let Some(reader) = txns.groups.get(nth) {
                draw_group_tooltip(ui, topic, partition, lane, reader);
            }
        }
        LaneHotspot::LastStableOffset => draw_lso_tooltip(ui, partition, txns),
    });
}

/// The selection for a transaction: its transactional id, its producer if no coordinator knows it any more, or else its
/// first record.
fn transaction_selection(
    view: &ViewContext<'_>,
    topic: &TopicSnapshot,
    (index, first): (PartitionIndex, Offset),
    producer: ProducerId,
    txns: &TransactionOverlay<'_>,
) -> SelectedItem {
    let open = transactions::open_transactions(view.snapshot, view.now);
    let is_stray = |one: &transactions::OpenTransactionInfo<'_>| {
        let here = |place: &transactions::TransactionPartitionRef<'_>| {
            place.topic == topic.name && place.partition == index
        };
        one.producer_id == producer && one.is_orphaned() && one.partitions.iter().any(here)
    };
    match txns.producers.get(producer) {
        _ if open.iter().any(is_stray) => SelectedItem::OrphanedTransaction(producer),
        Some(known) => SelectedItem::Transaction(known.id.clone()),
        None => SelectedItem::Record(topic.name.clone(), index, first),
    }
}

fn draw_transaction_tooltip(
    ui: &mut Ui,
    partition: &PartitionSnapshot,
    lane: Option<&RecordLane>,
    (producer, first): (ProducerId, Offset),
    txns: &TransactionOverlay<'_>,
) {
    let name = txns.producers.name(producer);
    let begins = |span: &&TransactionSpan| {
        let begun = span.batches.first().map(|(from, _)| *from);
        span.producer_id == producer && begun == Some(first)
    };
    let mut spans = lane.into_iter().flat_map(|lane| &lane.transactions);
    let (Some(span), Some(lane)) = (spans.find(begins), lane) else {
        heading(ui, &format!("{name}, open"));
        let from = format::signed(first.0);
        small(ui, &format!("producer {producer} · from offset {from}"));
        return;
    };
    heading(ui, &format!("{name}, {}", outcome_label(span.outcome)));
    small(
        ui,
        &format!("producer {producer} · epoch {}", span.producer_epoch),
    );
    let count = format::pluralize(span_record_count(lane, span), "record");
    let from = format::signed(first.0);
    let ends = match span.marker {
        Some(marker) => format!("marker at {}", format::signed(marker.0)),
        None => "no marker yet".to_owned(),
    };
    small(ui, &format!("{count} here, from offset {from} · {ends}"));
    if span.outcome == TransactionOutcome::Open
        && blocking_transaction(partition).is_some_and(|open| open.producer_id == producer)
    {
        small(ui, "read_committed consumers are waiting for it.");
    }
}

/// Shows how many of the lane's records a group has received, and why it has not received the others.
fn draw_group_tooltip(
    ui: &mut Ui,
    topic: &TopicSnapshot,
    partition: &PartitionSnapshot,
    lane: Option<&RecordLane>,
    reader: &ConsumingGroup<'_>,
) {
    heading(ui, &format!("Group {}", reader.group));
    let level = match reader.level {
        Some(level) => format!("isolation.level={}", level.name()),
        None => "no member is connected, so its isolation level is unknown".to_owned(),
    };
    small(ui, &level);
    let Some(committed) = reader.committed.get(&partition.index) else {
        return;
    };
    let name = format!("{}-{}", topic.name, partition.index);
    small(
        ui,
        &format!("{name}: committed up to {}", format::signed(committed.0)),
    );
    let Some(lane) = lane else {
        return;
    };
    let level = reader.level.unwrap_or(Isolation::ReadUncommitted);
    let kept = IsolationFilter::new(partition, Some(lane), level);
    let given = DeliveryCounts::count(lane, lane.from..lane.to, *committed, &kept);
    let all = format::pluralize(given.total(), "record");
    small(
        ui,
        &format!(
            "received {} of the newest {all}",
            format::count(given.delivered)
        ),
    );
    for (number, why) in [
        (given.aborted, "skipped (aborted)"),
        (
            given.unreadable,
            "held back by an open transaction or by replication",
        ),
        (given.pending, "not read yet"),
    ] {
        if number > 0 {
            small(ui, &format!("{} {why}", format::count(number)));
        }
    }
}

fn draw_lso_tooltip(ui: &mut Ui, partition: &PartitionSnapshot, txns: &TransactionOverlay<'_>) {
    let at = format::signed(partition.last_stable.0);
    heading(ui, &format!("Last stable offset {at}"));
    let holder = blocking_transaction(partition);
    let who = holder.map_or_else(
        || "a transaction".to_owned(),
        |open| txns.producers.name(open.producer_id),
    );
    let behind = partition.high_watermark - partition.last_stable;
    small_wrapped(
        ui,
        &format!(
            "read_committed consumers stop here until {who} ends. That holds back {}.",
            format::pluralize(behind.unsigned_abs(), "offset")
        ),
    );
}
