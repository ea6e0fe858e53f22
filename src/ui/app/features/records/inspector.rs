//! The inspector for a record: its contents, who wrote and read it, its batch and position on disk, and its actions.

use egui::{Id, RichText, Ui};
use klar_base::ids::{Offset, PartitionIndex};
use klar_model::{
    CellKind, DecodedPart, FocusedRecordFields, PartitionBy, ProduceOne, ProducerSettings,
    RecordDetail, RecordFocus, RecordFormat, RecordLookup, RecordPart, RecordSubjects, SchemaType,
    SubjectChoice,
};
use klar_query::format::{self, TimestampMs};
use klar_query::key_colours::key_of;
use klar_query::record_fields::{clipboard_text, is_stored_as_text};
use klar_query::share_groups::ShareGroupRecord;
use klar_query::source_profile::SourceProfile;
use klar_widgets::theme::{self, ColorTheme, size, space};
use klar_widgets::{self as widgets, header};

use super::fields::{self, InspectedRecord};
use super::follow_key::follow_record;
use super::written_by;
use crate::context::ViewContext;
use crate::context::state::NavigationTarget;

/// The most groups that are listed under "Read by".
const MAX_LISTED_GROUPS: usize = 5;

/// Requests the record and draws its facts.
pub fn draw(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    topic: &str,
    partition: PartitionIndex,
    offset: Offset,
) {
    view.focus.record = Some(RecordFocus {
        topic: topic.to_owned(),
        partition,
        offset,
    });
    header(
        ui,
        &format!("{topic}-{partition} @ {}", format::signed(offset.0)),
        "record",
    );
    match matching_lookup(view, topic, partition, offset) {
        Some(RecordLookup::Absent { why, .. }) => {
            widgets::paragraph(ui, why);
        }
        Some(RecordLookup::Found(record)) => draw_found(ui, view, record),
        None if !view.recording.appendix().lanes.is_empty() => {
            widgets::paragraph(
                ui,
                "The recording has only the newest records of each partition.",
            );
        }
        None if view.present.is_some() => {
            widgets::paragraph(
                ui,
                "This record was not on screen at the time, so its contents were not recorded.",
            );
        }
        None => {
            widgets::muted(ui, "Loading…");
        }
    }
}

fn draw_found(ui: &mut Ui, view: &mut ViewContext<'_>, detail: &RecordDetail) {
    ui.add_space(-space::XS);
    let what = match detail.kind {
        CellKind::Record => None,
        CellKind::Tombstone => {
            Some("∅ Tombstone: a null value, which deletes this key during compaction.")
        }
        CellKind::Commit => Some("Commit marker: ends a transaction; no consumer receives it."),
        CellKind::Abort => Some("Abort marker: ends a transaction; no consumer receives it."),
        CellKind::OtherControl => Some("Control record: no consumer receives it."),
    };
    if let Some(what) = what {
        widgets::paragraph(ui, what);
    }
    let fields = fields::decoded(ui, view, detail);
    let record = fields
        .as_ref()
        .map(|fields| InspectedRecord { detail, fields });
    match record {
        Some(record) => fields::draw_value(ui, view, record),
        None if what.is_none() => _ = widgets::muted(ui, "Decoding…"),
        None => {}
    }
    if let Some(record) = record {
        section(ui, |ui| fields::draw_key(ui, view, record));
    }
    if !detail.headers.is_empty() {
        section(ui, |ui| fields::draw_headers(ui, view, detail));
    }
    section(ui, |ui| {
        let kind = if detail.batch.log_append_time {
            "Append time"
        } else {
            "Create time"
        };
        widgets::heading(ui, kind);
        let time = RichText::new(format::date_time_with_zone(TimestampMs(
            detail.timestamp_ms,
        )));
        ui.add(egui::Label::new(time.font(theme::mono())).selectable(true));
    });
    if written_by::can_be_traced(view, detail) {
        section(ui, |ui| written_by::draw(ui, view, detail));
    }
    draw_consumer_groups(ui, view, detail);
    let id = Id::unique("batch of the inspected record");
    let is_unfolded = ui.data(|data| data.get_temp(id)).unwrap_or(false);
    // A batch that is damaged must not go unnoticed.
    let is_unfolded = is_unfolded || !detail.batch.crc_ok;
    let name = "Batch and place on disk";
    let text = RichText::new(format!("{} {name}", if is_unfolded { "▾" } else { "▸" }));
    let toggle = egui::Button::new(text.color(ColorTheme::of(ui).muted)).frame(false);
    if ui.add(toggle).accessible_name(name).clicked() {
        ui.data_mut(|data| data.insert_temp(id, !is_unfolded));
    }
    if is_unfolded {
        draw_batch_facts(ui, view, detail);
    }
}

/// Draws a heading with its content close below it.
fn section(ui: &mut Ui, content: impl FnOnce(&mut Ui)) {
    ui.add_space(space::XS);
    ui.scope(|ui| {
        ui.spacing_mut().item_spacing.y = space::XS;
        content(ui);
    });
}

/// Lists the groups that have an offset in the record's partition, with where that is.
fn draw_consumer_groups(ui: &mut Ui, view: &mut ViewContext<'_>, record: &RecordDetail) {
    view.mark_consuming_groups_visible(&record.topic);
    let snapshot = view.snapshot;
    let groups = snapshot.groups.iter().filter_map(|group| {
        let mut offsets = group.offsets.iter();
        let own =
            offsets.find(|one| one.partition == record.partition && one.topic == record.topic);
        Some((
            &group.group,
            committed_position_text(own?.committed, record.offset),
        ))
    });
    let share_groups = snapshot.share_groups.iter().filter_map(|group| {
        let state = group.partition(&record.topic, record.partition)?;
        let start = state.start_offset?;
        let text = match ShareGroupRecord::at(Some(state), record.offset).phase {
            _ if !SourceProfile::of(snapshot).knows_share_locks => {
                format!("has its start offset at {}", format::signed(start.0))
            }
            phase => format!("(share group): {}", phase.label()),
        };
        Some((&group.group, text))
    });
    let groups: Vec<_> = share_groups.chain(groups).collect();
    if groups.is_empty() {
        return;
    }
    section(ui, |ui| {
        widgets::heading(ui, "Read by");
        ui.spacing_mut().interact_size.y = size::LINK_ROW;
        for (group, position) in groups.iter().take(MAX_LISTED_GROUPS) {
            ui.horizontal_wrapped(|ui| {
                ui.spacing_mut().item_spacing = egui::vec2(space::XS, 0.0);
                if widgets::name_link(ui, group).clicked() {
                    view.state.open_group(group);
                }
                widgets::muted(ui, position);
            });
        }
        if groups.len() > MAX_LISTED_GROUPS {
            let more = (groups.len() - MAX_LISTED_GROUPS) as u64;
            widgets::small(ui, &format!("and {} more", format::count(more)));
        }
    });
}

/// Where a group's committed offset is, as the rest of a sentence that begins with the group's name.
fn committed_position_text(committed: Offset, record: Offset) -> String {
    match record - committed {
        ..0 => "has committed past it".to_owned(),
        0 => "reads it next".to_owned(),
        behind => {
            let offsets = format::pluralize(behind.unsigned_abs(), "offset");
            format!("is {offsets} before it")
        }
    }
}

/// The record's buttons, drawn at the foot of the inspector.
pub fn draw_actions(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    topic: &str,
    partition: PartitionIndex,
    offset: Offset,
) {
    let snapshot = view.snapshot.clone();
    let found = match snapshot.record.as_deref() {
        Some(RecordLookup::Found(record))
            if record.topic == topic
                && (record.partition, record.offset) == (partition, offset) =>
        {
            Some(record)
        }
        _ => None,
    };
    ui.horizontal_wrapped(|ui| {
        if let Some(record) = found {
            let fields = fields::decoded(ui, view, record);
            let ordinary = matches!(record.kind, CellKind::Record | CellKind::Tombstone);
            if view.abilities.produce && ordinary {
                // The snapshot contains only the beginning of a long key or value.
                let whole = record.value.as_ref().map_or(0, Vec::len) as u64 == record.value_len
                    && record.key.as_ref().map_or(0, Vec::len) as u64 == record.key_len;
                let why_not = "Too large: only its beginning was loaded.";
                if widgets::button_if(ui, whole, "Edit and send again", why_not).clicked() {
                    let (record, subjects) = editable_copy(record, fields.as_deref());
                    view.state
                        .navigate(NavigationTarget::ResendRecord(Box::new((record, subjects))));
                }
            }
            draw_follow_button(ui, view, record);
            copy_menu(ui, view, record, fields.as_deref());
        }
        let is_open = view.state.location.open_topic.as_deref() == Some(topic)
            && !view.state.location.shows_all_topics;
        if !is_open && widgets::button(ui, "Open log").clicked() {
            view.state.open_log(topic);
        }
    });
}

/// Draws the button that follows this key, or stops following it.
fn draw_follow_button(ui: &mut Ui, view: &mut ViewContext<'_>, record: &RecordDetail) {
    let Some(key) = key_of(record) else {
        return;
    };
    let why = "Shows this key's path in Flow, and highlights its records in every view.";
    if view.state.key_palette.is_followed(&key) {
        if widgets::button(ui, "Stop following").clicked() {
            view.state.stop_following();
        }
    } else if widgets::button(ui, "Follow this key")
        .on_hover_text(why)
        .clicked()
    {
        follow_record(view, record);
    }
}

fn matching_lookup<'a>(
    view: &ViewContext<'a>,
    topic: &str,
    partition: PartitionIndex,
    offset: Offset,
) -> Option<&'a RecordLookup> {
    let saved = view
        .recording
        .record(view.snapshot, topic, partition, offset);
    let lookup = saved.or(view.snapshot.record.as_deref())?;
    let about = match lookup {
        RecordLookup::Found(record) if record.topic != topic => return None,
        RecordLookup::Found(record) => (record.partition, record.offset),
        RecordLookup::Absent {
            partition, offset, ..
        } => (*partition, *offset),
    };
    (about == (partition, offset)).then_some(lookup)
}

/// The initial values of the produce panel: the same key, value, headers and partition. A key or value with
/// a schema becomes JSON that is encoded with the same schema again.
fn editable_copy(
    record: &RecordDetail,
    fields: Option<&FocusedRecordFields>,
) -> (ProduceOne, RecordSubjects) {
    let mut headers = record.headers.clone();
    let mut editable = |part: RecordPart, bytes: &Option<Vec<u8>>| {
        let decoded = fields.and_then(|fields| fields.record.part(part));
        let Some((json, subject)) = decoded.and_then(json_with_subject) else {
            return (bytes.clone(), None);
        };
        // The schema's id will be in the payload, and consumers would prefer a header that names one.
        let id_header = klar_decode::schema_id_header(part);
        headers.retain(|(name, _)| name != id_header.as_bytes());
        (Some(json.into_bytes()), Some(subject))
    };
    let (key, key_subject) = editable(RecordPart::Key, &record.key);
    let (value, value_subject) = editable(RecordPart::Value, &record.value);
    let record = ProduceOne {
        topic: record.topic.clone(),
        key,
        value,
        headers,
        settings: ProducerSettings {
            partition: PartitionBy::Fixed(record.partition),
            ..ProducerSettings::default()
        },
        ..ProduceOne::default()
    };
    let subjects = RecordSubjects {
        key: key_subject,
        value: value_subject,
    };
    (record, subjects)
}

/// `None` unless the key or value has a subject and was decoded completely.
fn json_with_subject(decoded: &DecodedPart) -> Option<(String, SubjectChoice)> {
    let (subject, version) = decoded.subject.as_ref()?;
    let tree = decoded
        .fields
        .as_ref()
        .ok()
        .filter(|tree| !tree.truncated)?;
    let root = tree.nodes.first()?;
    let is_message = decoded.format == RecordFormat::Registry(Some(SchemaType::Protobuf));
    let subject = SubjectChoice {
        subject: subject.to_string(),
        version: Some(*version),
        message: is_message.then(|| root.type_name.to_string()),
    };
    Some((klar_decode::node_json(tree, 0, true), subject))
}

/// A key or value for the clipboard: as it is stored if that is text, and otherwise decoded.
fn text_to_copy(
    record: &RecordDetail,
    fields: Option<&FocusedRecordFields>,
    part: RecordPart,
) -> String {
    let decoded = fields.and_then(|fields| fields.record.part(part));
    let decoded = decoded.filter(|decoded| !is_stored_as_text(decoded));
    let tree = decoded.and_then(|decoded| decoded.fields.as_ref().ok());
    if let Some(tree) = tree.filter(|tree| !tree.nodes.is_empty()) {
        return clipboard_text(tree, 0);
    }
    let bytes = match part {
        RecordPart::Key => &record.key,
        RecordPart::Value => &record.value,
    };
    String::from_utf8_lossy(bytes.as_deref().unwrap_or_default()).into_owned()
}

fn copy_menu(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    record: &RecordDetail,
    fields: Option<&FocusedRecordFields>,
) {
    ui.menu_button("Copy", |ui| {
        for (name, part, bytes) in [
            ("Value", RecordPart::Value, &record.value),
            ("Key", RecordPart::Key, &record.key),
        ] {
            if bytes.is_some() && widgets::button(ui, name).clicked() {
                view.copy(
                    text_to_copy(record, fields, part),
                    &format!("{name} copied"),
                );
                ui.close();
            }
        }
        if widgets::button(ui, "Position").clicked() {
            let position = format!("{}-{}@{}", record.topic, record.partition, record.offset);
            view.copy(position, "Position copied");
            ui.close();
        }
    });
}

fn partition_count(view: &ViewContext<'_>, topic: &str) -> usize {
    view.topic(topic).map_or(0, |topic| topic.partitions.len())
}

/// Describes the partition that the key's hash selects. The flag is false only if the record is in a different one.
fn describe_partitioning(record: &RecordDetail, partitions: usize) -> (String, bool) {
    match record.partition_by_key {
        None => ("no key: chosen by the producer".to_owned(), true),
        Some(by_key) if by_key == record.partition => {
            (format!("murmur2(key) mod {partitions} = {by_key}"), true)
        }
        Some(by_key) => (
            format!(
                "murmur2(key) mod {partitions} = {by_key}, but it is in partition {}: the producer chose that, or \
                 partitions were added later",
                record.partition
            ),
            false,
        ),
    }
}

/// Producer id, epoch and this record's own sequence number.
fn producer_text(record: &RecordDetail) -> String {
    let batch = &record.batch;
    if batch.producer_id.0 < 0 {
        return "not idempotent".to_owned();
    }
    let within = record.offset - batch.base_offset;
    // Sequences wrap from 2^31 − 1 to 0.
    let sequence = (i64::from(batch.base_sequence) + within) & i64::from(i32::MAX);
    format!(
        "pid {} · epoch {} · seq {sequence}",
        batch.producer_id, batch.producer_epoch
    )
}

fn draw_batch_facts(ui: &mut Ui, view: &ViewContext<'_>, record: &RecordDetail) {
    let theme = ColorTheme::of(ui);
    let batch = &record.batch;
    widgets::property_list(ui, |facts| {
        match describe_partitioning(record, partition_count(view, &record.topic)) {
            (text, true) => facts.custom("Partition by", |ui| {
                let small = RichText::new(&text).font(theme::small()).color(theme.text);
                ui.add(egui::Label::new(small).wrap().selectable(true));
            }),
            (text, false) => facts.coloured("Partition by", &text, theme.warning),
        }
        facts.mono("Producer", &producer_text(record));
        facts.mono(
            "Offsets",
            &format!(
                "{} – {}",
                format::signed(batch.base_offset.0),
                format::signed(batch.last_offset.0)
            ),
        );
        facts.mono("Records", &batch.records.to_string());
        facts.mono("Leader epoch", &batch.leader_epoch.to_string());
        if batch.crc_ok {
            facts.coloured("CRC-32C", &format!("{:08x} ok", batch.crc), theme.ok)
        } else {
            facts.coloured(
                "CRC-32C",
                &format!("{:08x} does not match the bytes on disk", batch.crc),
                theme.bad,
            )
        }
        facts.mono("Compression", &compression_text(record));
        facts.mono(
            "Newest",
            &format::moment(view.wall_time(), TimestampMs(batch.max_timestamp_ms)),
        );
        if batch.transactional || batch.control {
            let kind = match (batch.transactional, batch.control) {
                (true, true) => "transactional, control",
                (true, false) => "transactional",
                _ => "control",
            };
            facts.text("Kind", kind);
        }
        // A remote broker does not say where a batch is stored.
        if !batch.segment.is_empty() {
            facts.mono(
                "On disk at",
                &format!(
                    "{} +{}",
                    short_file_name(&batch.segment),
                    format::count(batch.position)
                ),
            );
        }
    });
}

/// Bytes of a batch's header, which is never compressed.
const BATCH_HEADER_BYTES: u32 = 61;

/// The size of the batch's records before and after compression, both without the batch header.
fn compression_text(record: &RecordDetail) -> String {
    let batch = &record.batch;
    let stored = u64::from(batch.bytes.saturating_sub(BATCH_HEADER_BYTES));
    if batch.compression == "none" {
        return format!("none · {}", format::bytes(stored));
    }
    format!(
        "{} · {} → {}",
        batch.compression,
        format::bytes(batch.uncompressed_bytes),
        format::bytes(stored)
    )
}

/// A segment file's name without its leading zeros: `985.log`.
fn short_file_name(name: &str) -> String {
    let short = name.trim_start_matches('0');
    if short.starts_with('.') {
        return format!("0{short}");
    }
    short.to_owned()
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{LeaderEpoch, ProducerEpoch, ProducerId};
    use klar_model::BatchDetail;

    use super::*;

    fn record() -> RecordDetail {
        RecordDetail {
            topic: "orders".into(),
            partition: PartitionIndex(1),
            offset: Offset(971),
            timestamp_ms: 0,
            kind: CellKind::Record,
            key: Some(b"bike-17".to_vec()),
            key_len: 7,
            value: None,
            value_len: 0,
            headers: Vec::new(),
            batch: BatchDetail {
                base_offset: Offset(968),
                last_offset: Offset(973),
                leader_epoch: LeaderEpoch(4),
                crc: 0x9c01_e7d2,
                crc_ok: true,
                compression: "lz4".into(),
                log_append_time: false,
                transactional: false,
                control: false,
                producer_id: ProducerId(4),
                producer_epoch: ProducerEpoch(0),
                base_sequence: 208,
                base_timestamp_ms: 0,
                max_timestamp_ms: 0,
                records: 6,
                bytes: 188,
                uncompressed_bytes: 412,
                segment: "00000000000000000985.log".into(),
                position: 0,
            },
            partition_by_key: Some(PartitionIndex(1)),
        }
    }

    #[test]
    fn a_record_sequence_counts_from_the_base_sequence_and_wraps() {
        let mut one = record();
        assert_eq!(producer_text(&one), "pid 4 · epoch 0 · seq 211");
        one.batch.base_sequence = i32::MAX;
        assert_eq!(producer_text(&one), "pid 4 · epoch 0 · seq 2");
        one.batch.producer_id = ProducerId::NONE;
        assert_eq!(producer_text(&one), "not idempotent");
    }

    #[test]
    fn compression_sizes_exclude_the_batch_header() {
        let mut one = record();
        assert_eq!(compression_text(&one), "lz4 · 412 B → 127 B");
        one.batch.compression = "none".into();
        assert_eq!(compression_text(&one), "none · 127 B");
    }

    #[test]
    fn a_record_outside_its_keys_partition_is_flagged() {
        let mut one = record();
        let (text, there) = describe_partitioning(&one, 3);
        assert!(there && text == "murmur2(key) mod 3 = 1");
        one.partition_by_key = Some(PartitionIndex(2));
        let (text, there) = describe_partitioning(&one, 3);
        assert!(!there && text.starts_with("murmur2(key) mod 3 = 2, but it is in partition 1"));
        one.partition_by_key = None;
        assert!(describe_partitioning(&one, 3).1);
    }

    #[test]
    fn file_names_lose_leading_zeros_but_keep_one_digit() {
        assert_eq!(short_file_name("00000000000000000985.log"), "985.log");
        assert_eq!(short_file_name("00000000000000000000.log"), "0.log");
    }
}
