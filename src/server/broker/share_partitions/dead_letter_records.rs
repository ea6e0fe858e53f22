//! Builds dead letters: records with Apache Kafka's `__dlq.errors.*` headers (KIP-1191).
//!
//! With `errors.deadletterqueue.copy.record.enable`, a dead letter has the key and value of its record. It goes without them
//! if they are deleted, unreadable or too large for the dead-letter topic.

use std::collections::BTreeMap;

use klar_base::ids::Offset;
use klar_base::wall_clock::WallTime;
use klar_model::ArchiveCause;
use klar_protocol::records::{
    BatchBuilder, BatchError, BatchHeader, BatchView, MAX_DECOMPRESSED_BYTES,
};
use klar_state::share_partition::ArchivingRecord;
use klar_storage::{Disk, Log};

use super::partition::LeaderSharePartition;

pub(super) const MAX_DEAD_LETTERS_PER_BATCH: usize = 500;
/// A batch with several dead letters is no larger than this, whatever the topic allows.
const MAX_BATCH_BYTES: usize = 1024 * 1024;
/// A batch of dead letters ends once this much was read for its copies.
const MAX_SOURCE_BYTES: usize = 8 * 1024 * 1024;

type KeyAndValue = (Option<Vec<u8>>, Option<Vec<u8>>);

/// The keys and values of archiving records, read one batch at a time.
#[derive(Default)]
struct OriginalRecords {
    by_offset: BTreeMap<Offset, KeyAndValue>,
    /// Every wanted record below it is in `by_offset`, or cannot be read.
    read_below: Offset,
    bytes_read: usize,
}

impl OriginalRecords {
    /// Reads the batch of the first wanted record, and keeps the wanted records in it.
    fn read_batch(
        &mut self,
        disk: &mut dyn Disk,
        log: &mut Log,
        wanted: &[ArchivingRecord],
    ) -> Option<()> {
        let pieces = log
            .read(disk, wanted.first()?.offset, log.log_end(), 0, true)
            .ok()?;
        let batch = BatchView::first(pieces.first()?).ok()?;
        self.read_below = batch.header().next_offset();
        self.bytes_read += batch.bytes().len();
        if batch.header().is_control() {
            return None;
        }
        let (mut records, mut kept_bytes) = (batch.records(MAX_DECOMPRESSED_BYTES).ok()?, 0);
        while let Some(record) = records.next_record().ok()? {
            self.bytes_read += record.bytes;
            if wanted
                .binary_search_by_key(&record.offset, |one| one.offset)
                .is_ok()
            {
                let copy = (
                    record.key.map(<[u8]>::to_vec),
                    record.value.map(<[u8]>::to_vec),
                );
                self.by_offset.insert(record.offset, copy);
                kept_bytes += record.bytes;
            }
            if kept_bytes >= MAX_BATCH_BYTES {
                self.read_below = record.offset + 1;
                break;
            }
        }
        Some(())
    }
}

fn header_values(
    share: &LeaderSharePartition,
    record: &ArchivingRecord,
) -> [(&'static str, String); 6] {
    // The cause is not stored, so a new leader infers it from the delivery count.
    let is_exhausted = record.delivery_count >= share.settings.delivery_count_limit;
    let message = if record
        .cause
        .map_or(is_exhausted, |cause| cause == ArchiveCause::DeliveryLimit)
    {
        "Offset delivery count exceeded the threshold."
    } else {
        "Offset rejected by client."
    };
    [
        ("__dlq.errors.topic", share.topic.to_string()),
        ("__dlq.errors.partition", share.partition.1.to_string()),
        ("__dlq.errors.offset", record.offset.0.to_string()),
        ("__dlq.errors.group", share.group.to_string()),
        (
            "__dlq.errors.delivery.count",
            record.delivery_count.to_string(),
        ),
        ("__dlq.errors.message", message.to_owned()),
    ]
}

/// Builds one batch of dead letters, and truncates `records` to those in it, at least one. `max_bytes` is the dead-letter
/// topic's `max.message.bytes`.
pub(super) fn build_dead_letters(
    (disk, mut log): (&mut (dyn Disk + 'static), Option<&mut Log>),
    share: &LeaderSharePartition,
    now: WallTime,
    records: &mut Vec<ArchivingRecord>,
    max_bytes: usize,
) -> Result<Vec<u8>, BatchError> {
    let (mut builder, mut originals) = (BatchBuilder::new(), OriginalRecords::default());
    let mut count = 0;
    for record in records.iter() {
        if let Some(log) = &mut log
            && share.settings.copies_dead_letters
            && record.offset >= originals.read_below
        {
            if originals.bytes_read >= MAX_SOURCE_BYTES {
                break;
            }
            originals.read_batch(disk, log, &records[count..]);
        }
        let values = header_values(share, record);
        let headers =
            (values.each_ref()).map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
        let size = |(key, value): &KeyAndValue| {
            BatchBuilder::record_bytes(key.as_deref(), value.as_deref(), &headers)
        };
        let copy = originals.by_offset.remove(&record.offset);
        let copy = copy.filter(|copy| BatchHeader::BYTES + size(copy) <= max_bytes);
        let copy = copy.unwrap_or_default();
        if count > 0 && builder.bytes() + size(&copy) > max_bytes.min(MAX_BATCH_BYTES) {
            break;
        }
        builder.push(now.as_ms(), copy.0.as_deref(), copy.1.as_deref(), &headers);
        count += 1;
    }
    records.truncate(count);
    builder.build()
}
