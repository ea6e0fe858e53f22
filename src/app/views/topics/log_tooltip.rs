//! What lies under the pointer in the log lanes, in a few lines: a record, its batch, its segment; or the
//! partition where there is no record.

use egui::Ui;
use klar_base::ids::Offset;
use klar_inspect::{CellKind, Lane, PartitionSnapshot, TopicSnapshot};

use crate::format;
use crate::query::cleaning::{is_compacted, obsolete};
use crate::query::keys::RecordKey;
use crate::query::replicas::ReplicaRole;
use crate::query::reported;
use crate::widgets::lane::Hit;
use crate::widgets::{heading, small};

/// What lies under the pointer, in a few lines.
pub fn draw(
    ui: &mut Ui,
    topic: &TopicSnapshot,
    partition: &PartitionSnapshot,
    lane: Option<&Lane>,
    hit: Hit,
    record: Option<Offset>,
) {
    let Some(offset) = record else {
        whole(ui, topic, partition);
        return;
    };
    heading(
        ui,
        &format!(
            "{}-{} @ {}",
            topic.name,
            partition.index,
            format::signed(offset.0)
        ),
    );
    if let Some(sentence) = lane.and_then(|lane| cell_sentence(topic, lane, offset)) {
        small(ui, &sentence);
    }
    if lane.is_some_and(|lane| obsolete(partition, lane, offset).contains(&offset)) {
        small(
            ui,
            "≈ the cleaner will remove it: only the last committed record of a key stays",
        );
    }
    if offset >= partition.high_watermark {
        small(ui, "not committed yet: above the high watermark");
    }
    let segment = partition
        .segments
        .iter()
        .rfind(|segment| segment.base_offset <= offset);
    if let Some(segment) = segment {
        let state = if segment.active { "active, " } else { "" };
        small(
            ui,
            &format!(
                "{:020}.log · {state}{}",
                segment.base_offset.0,
                format::bytes(segment.bytes)
            ),
        );
    }
    if hit.segment {
        return;
    }
    let batch = lane.and_then(|lane| {
        lane.batches
            .iter()
            .find(|(first, end)| (*first..*end).contains(&offset))
    });
    if let Some((first, end)) = batch {
        small(
            ui,
            &format!(
                "batch {} – {} ({})",
                format::signed(first.0),
                format::signed(end.0 - 1),
                format::counted((*end - *first).unsigned_abs(), "record")
            ),
        );
    }
}

fn replicas(ui: &mut Ui, partition: &PartitionSnapshot) {
    if partition.replicas.len() < 2 {
        return;
    }
    for replica in &partition.replicas {
        let role = ReplicaRole::of(partition, replica).word();
        let end = reported::log_end(partition, replica.log_end);
        let end = end.map_or_else(String::new, |end| format!(" · log end {end}"));
        small(ui, &format!("broker {} · {role}{end}", replica.broker));
    }
}

/// What one cell is, in words.
fn cell_sentence(topic: &TopicSnapshot, lane: &Lane, offset: Offset) -> Option<String> {
    if offset < lane.from || offset >= lane.to {
        return None;
    }
    let Ok(index) = lane.cells.binary_search_by(|cell| cell.offset.cmp(&offset)) else {
        let why = if is_compacted(topic) {
            "the cleaner removed it, as newer records of a key replace older ones"
        } else {
            "this offset is a gap"
        };
        return Some(format!("no record: {why}"));
    };
    let cell = &lane.cells[index];
    let kind = match cell.kind {
        CellKind::Record => "record",
        CellKind::Tombstone => "tombstone",
        CellKind::Commit => "commit marker",
        CellKind::Abort => "abort marker",
        CellKind::OtherControl => "control record",
    };
    let key = match cell.key_hash {
        Some(hash) => match lane.keys.iter().find(|key| key.hash == hash) {
            Some(start) => format!("key {}", RecordKey::from(start).name),
            None => format!("key murmur2 {hash:08x}"),
        },
        None => "no key".to_owned(),
    };
    Some(format!(
        "{kind} · {} · {key}",
        format::bytes(u64::from(cell.bytes))
    ))
}

/// The facts of a partition, where no record is under the pointer.
fn whole(ui: &mut Ui, topic: &TopicSnapshot, partition: &PartitionSnapshot) {
    heading(ui, &format!("{}-{}", topic.name, partition.index));
    if !partition.reported.is_everything() {
        small(ui, &reported::offsets(partition));
        return replicas(ui, partition);
    }
    small(
        ui,
        &format!(
            "offsets {} – {} · high watermark {} · {} in {}",
            format::signed(partition.log_start.0),
            format::signed(partition.log_end.0),
            format::signed(partition.high_watermark.0),
            format::bytes(partition.bytes),
            format::counted(partition.segments.len() as u64, "segment"),
        ),
    );
    if let Some(trouble) = &partition.trouble {
        small(ui, trouble);
    }
    replicas(ui, partition);
}
