//! One record with its batch, in full.

use klar_base::ids::PartitionIndex;
use klar_model::{BatchDetail, DETAIL_BYTES, RecordAddress, RecordDetail, RecordLookup};
use klar_protocol::records::{
    BatchError, BatchView, MAX_DECOMPRESSED_BYTES, RecordView, partition_for_key,
};

use super::lane::cell_kind;

/// Headers shown of a record.
const MAX_HEADERS_SHOWN: usize = 1_000;

/// The focused record from the batch that covers its offset, in a topic with so many partitions.
pub fn record_detail(
    batch: &BatchView<'_>,
    focus: &RecordAddress,
    partitions: i32,
) -> RecordLookup {
    match find(batch, focus, partitions) {
        Ok(Some(detail)) => RecordLookup::Found(Box::new(detail)),
        Ok(None) => focus.absent("This record was removed by compaction; its batch remains."),
        Err(why) => focus.absent(format!("Its batch cannot be decompressed: {why}.")),
    }
}

fn find(
    batch: &BatchView<'_>,
    focus: &RecordAddress,
    partitions: i32,
) -> Result<Option<RecordDetail>, BatchError> {
    let whole = batch.body().len();
    let mut records = batch.records(MAX_DECOMPRESSED_BYTES)?;
    let mut found = None;
    while found.is_none()
        && let Some(record) = records.next_record()?
    {
        if record.offset == focus.offset {
            found = Some(detail(&record, focus, batch, partitions));
        }
    }
    while records.next_summary()?.is_some() {}
    let uncompressed = records.uncompressed_bytes(whole);
    Ok(found.map(|mut detail| {
        detail.batch.uncompressed_bytes = uncompressed;
        detail
    }))
}

fn detail(
    record: &RecordView<'_>,
    focus: &RecordAddress,
    batch: &BatchView<'_>,
    partitions: i32,
) -> RecordDetail {
    let control = batch.header().is_control();
    let cut = |part: &[u8]| part[..part.len().min(DETAIL_BYTES)].to_vec();
    let len = |part: Option<&[u8]>| part.map_or(0, |part| part.len() as u64);
    let headers = record.headers().take(MAX_HEADERS_SHOWN);
    RecordDetail {
        topic: focus.topic.clone(),
        partition: focus.partition,
        offset: record.offset,
        timestamp_ms: record.timestamp_ms,
        kind: cell_kind(&record.summary(), control),
        key: record.key.map(cut),
        key_len: len(record.key),
        value: record.value.map(cut),
        value_len: len(record.value),
        headers: headers
            .map(|(key, value)| (cut(key), value.map(cut)))
            .collect(),
        batch: batch_detail(batch, 0),
        partition_by_key: by_key(record.key.filter(|_| !control), partitions),
    }
}

fn by_key(key: Option<&[u8]>, partitions: i32) -> Option<PartitionIndex> {
    key.map(|key| partition_for_key(key, partitions))
}

/// A batch's header for display, without its file position.
pub fn batch_detail(batch: &BatchView<'_>, uncompressed_bytes: u64) -> BatchDetail {
    let header = batch.header();
    BatchDetail {
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        leader_epoch: header.leader_epoch,
        crc: header.crc,
        crc_ok: batch.crc_ok(),
        compression: header
            .codec()
            .map_or_else(|e| e.to_string(), |codec| codec.to_string()),
        log_append_time: header.is_log_append_time(),
        transactional: header.is_transactional(),
        control: header.is_control(),
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        base_timestamp_ms: header.base_timestamp_ms,
        max_timestamp_ms: header.max_timestamp_ms,
        records: header.record_count,
        bytes: u32::try_from(header.total_bytes()).unwrap_or(u32::MAX),
        uncompressed_bytes,
        segment: String::new(),
        position: 0,
    }
}
