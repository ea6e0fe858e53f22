//! Transactions in the log lanes: what is drawn of them, what a click selects, and what is said under the pointer.

use egui::{Response, Ui};
use klar_base::ids::{Offset, PartitionIndex, ProducerId};
use klar_inspect::{
    ClusterSnapshot, Isolation, Lane, PartitionSnapshot, TopicSnapshot, TransactionOutcome,
    TransactionSpan,
};

use crate::format;
use crate::query::isolation::{self, Given, Kept, Reader};
use crate::query::transactions::{self, Producers, holder, outcome_word, records};
use crate::scene::Scene;
use crate::state::Selection;
use crate::widgets::lane::Extra;
use crate::widgets::lane_spans::{READERS, Transactions};
use crate::widgets::{heading, small, small_wrapped};

/// What the lanes of a topic show of transactions.
pub fn shown<'a>(scene: &Scene<'_>, picture: &'a ClusterSnapshot, topic: &str) -> Transactions<'a> {
    let chosen = match &scene.state.selection {
        Selection::Transaction(id) => picture.transaction(id).map(|one| one.producer_id),
        Selection::Stray(producer) => Some(*producer),
        _ => None,
    };
    Transactions {
        producers: Producers::of(picture),
        now: scene.now,
        seen_by: scene.state.choices(topic).seen_by,
        readers: isolation::readers(picture, topic, READERS),
        chosen,
    }
}

/// What readers of committed records wait for, as sentences.
pub fn describe(topic: &TopicSnapshot, shown: &Transactions<'_>) -> String {
    let mut text = String::new();
    for partition in &topic.partitions {
        if let Some(holder) = holder(partition) {
            text.push_str(&format!(
                " Partition {}: last stable offset {} waits for {}.",
                partition.index,
                format::signed(partition.last_stable.0),
                shown.producers.name(holder.producer_id)
            ));
        }
    }
    text
}

/// Selects what was clicked, or says what it is.
pub fn answer(
    scene: &mut Scene<'_>,
    topic: &TopicSnapshot,
    response: &Response,
    (index, extra): (PartitionIndex, Extra),
    shown: &Transactions<'_>,
) {
    let Some(partition) = topic.partition(index) else {
        return;
    };
    response.ctx.set_cursor_icon(egui::CursorIcon::PointingHand);
    if response.clicked() {
        let selection = match extra {
            Extra::Transaction(producer, first) => {
                selection(scene, topic, (index, first), producer, shown)
            }
            Extra::Reader(nth) => shown.readers.get(nth).map_or(Selection::Nothing, |reader| {
                Selection::Group(reader.group.to_owned())
            }),
            Extra::Stable => match holder(partition) {
                Some(open) => selection(scene, topic, (index, open.first), open.producer_id, shown),
                None => Selection::Partition(topic.name.clone(), index),
            },
        };
        scene.state.select(selection);
    }
    let lane = scene.picture.lane(&topic.name, index);
    response.clone().on_hover_ui_at_pointer(|ui| match extra {
        Extra::Transaction(producer, first) => {
            transaction(ui, partition, lane, (producer, first), shown);
        }
        Extra::Reader(nth) => {
            if let Some(reader) = shown.readers.get(nth) {
                given(ui, topic, partition, lane, reader);
            }
        }
        Extra::Stable => stable(ui, partition, shown),
    });
}

/// What leads to a transaction: its id, what nobody knows any more, or else its first record.
fn selection(
    scene: &Scene<'_>,
    topic: &TopicSnapshot,
    (index, first): (PartitionIndex, Offset),
    producer: ProducerId,
    shown: &Transactions<'_>,
) -> Selection {
    let open = transactions::open(scene.picture, scene.now);
    let is_stray = |one: &transactions::Open<'_>| {
        let here =
            |place: &transactions::Place<'_>| place.topic == topic.name && place.partition == index;
        one.producer_id == producer && one.is_stray() && one.places.iter().any(here)
    };
    match shown.producers.get(producer) {
        _ if open.iter().any(is_stray) => Selection::Stray(producer),
        Some(known) => Selection::Transaction(known.id.clone()),
        None => Selection::Record(topic.name.clone(), index, first),
    }
}

fn transaction(
    ui: &mut Ui,
    partition: &PartitionSnapshot,
    lane: Option<&Lane>,
    (producer, first): (ProducerId, Offset),
    shown: &Transactions<'_>,
) {
    let name = shown.producers.name(producer);
    let begins = |span: &&TransactionSpan| {
        let begun = span.batches.first().map(|(from, _)| *from);
        span.producer_id == producer && begun == Some(first)
    };
    let mut spans = lane.into_iter().flat_map(|lane| &lane.transactions);
    let (Some(span), Some(lane)) = (spans.find(begins), lane) else {
        heading(ui, &format!("{name}, open"));
        let from = format::signed(first.0);
        small(ui, &format!("producer {producer} · from offset {from} on"));
        return;
    };
    heading(ui, &format!("{name}, {}", outcome_word(span.outcome)));
    small(
        ui,
        &format!("producer {producer} · epoch {}", span.producer_epoch),
    );
    let count = format::counted(records(lane, span), "record");
    let from = format::signed(first.0);
    let ends = match span.marker {
        Some(marker) => format!("marker at {}", format::signed(marker.0)),
        None => "no marker yet".to_owned(),
    };
    small(ui, &format!("{count} here, from offset {from} on · {ends}"));
    if span.outcome == TransactionOutcome::Open
        && holder(partition).is_some_and(|open| open.producer_id == producer)
    {
        small(ui, "Readers of committed records wait for it here.");
    }
}

/// What a group was given of the records in the lane, and why not of the others.
fn given(
    ui: &mut Ui,
    topic: &TopicSnapshot,
    partition: &PartitionSnapshot,
    lane: Option<&Lane>,
    reader: &Reader<'_>,
) {
    heading(ui, &format!("Group {}", reader.group));
    let level = match reader.level {
        Some(level) => format!("isolation.level={}", level.name()),
        None => "nobody reads for it now, so its isolation level is not known".to_owned(),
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
    let kept = Kept::from(partition, Some(lane), level);
    let given = Given::of(lane, lane.from..lane.to, *committed, &kept);
    let all = format::counted(given.all(), "record");
    small(
        ui,
        &format!("given {} of the newest {all}", format::count(given.given)),
    );
    for (number, why) in [
        (given.aborted, "kept from it: aborted"),
        (
            given.waiting,
            "wait for an open transaction or for replicas",
        ),
        (given.to_come, "to come"),
    ] {
        if number > 0 {
            small(ui, &format!("{} {why}", format::count(number)));
        }
    }
}

fn stable(ui: &mut Ui, partition: &PartitionSnapshot, shown: &Transactions<'_>) {
    let at = format::signed(partition.last_stable.0);
    heading(ui, &format!("Last stable offset {at}"));
    let holder = holder(partition);
    let who = holder.map_or_else(
        || "a transaction".to_owned(),
        |open| shown.producers.name(open.producer_id),
    );
    let behind = partition.high_watermark - partition.last_stable;
    small_wrapped(
        ui,
        &format!(
            "Consumers that read committed records only are given nothing from here on until {who} has ended: {} wait.",
            format::counted(behind.unsigned_abs(), "offset")
        ),
    );
}
