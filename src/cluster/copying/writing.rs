//! Writes one topic's records in rounds: at most one batch for each partition, first to the journal, then to the target.
//!
//! A resumed copy looks for each pending batch on the target, by its producer id. One that is not there may still be on its
//! way, so it is sent again with the same records and sequence, and the broker keeps only one of the two (KIP-98).

use std::collections::BTreeMap;
use std::time::Duration;

use klar_base::ids::{Offset, PartitionIndex, ProducerId};
use klar_client::{
    CallError, Codec, Producer, ProducerConfig, ProducerRecord, Stamp, record_bytes,
};
use klar_formats::{FieldRules, FileRecord};
use klar_inspect::{
    Acks, Compression, CopyProgress, CopyState, Failure, Isolation, ProducerSettings,
};
use klar_wire::ErrorCode;
use klar_wire::records::{BatchBuilder, BatchHeader};
use tokio::time::{Instant, sleep_until};

use super::journal::{Journal, JournalFile, Lane, Position, Topic};
use super::session::{CLIENT_ID, Session};
use super::settings::{MAX_MESSAGE_BYTES, number};
use super::slicing::unreadable;
use super::{Job, failure};
use crate::transfers::reading::{Spans, length};
use crate::way::Driver;

/// Records of one round, bytes before compression. A larger record is a round by itself.
const ROUND_BYTES: usize = 8 * 1024 * 1024;
/// The same for one batch; also assumed for a target that hides its `max.message.bytes`.
const BATCH_BYTES: usize = 1_000_000;
/// Rounds a second under a rate limit.
const PACED_ROUNDS: u32 = 4;

pub async fn write_topic(
    job: &mut Job<'_>,
    journal: &mut Journal,
    file: &JournalFile,
    index: usize,
) -> Result<(), Failure> {
    let topic = &mut journal.topics[index];
    find_pending(&job.target, topic, journal.producer.0).await?;
    let limit = number(&job.target.settings(topic.to()).await?, MAX_MESSAGE_BYTES);
    let limit = limit.and_then(|bytes| usize::try_from(bytes).ok());
    let pending = topic.spans(|lane| Some((lane.done.next, lane.pending?.next)));
    let driver = job.target.driver();
    let settings = ProducerSettings {
        compression: job.order.compression.unwrap_or(Compression::Lz4),
        acks: Acks::All,
        idempotence: true,
        ..ProducerSettings::default()
    };
    let config = ProducerConfig::new(driver.links(CLIENT_ID), &settings);
    let config = config.expect("acks=all allows idempotence");
    let mut writer = Writer {
        job,
        rules: FieldRules::new(&journal.plan.rules, &journal.secret),
        journal,
        file,
        index,
        driver,
        codec: config.codec,
        producer: Producer::new(config),
        max_message_bytes: limit.unwrap_or(BATCH_BYTES),
        records_per_s: None,
        not_before: Instant::now(),
        round: Round::default(),
    };
    // Without the rate limit, which would cut these batches differently.
    writer.write(pending).await?;
    writer.records_per_s = job.order.max_records_per_s.map(u32::from);
    let rest = writer
        .topic()
        .spans(|lane| Some((lane.done.next, lane.span.1)));
    writer.write(rest).await?;
    file.save(journal)
}

/// Confirms the pending batches that the target has. Repeating them would not do: brokers forget a producer after a while.
async fn find_pending(
    target: &Session,
    topic: &mut Topic,
    producer: ProducerId,
) -> Result<(), Failure> {
    if topic.lanes.values().all(|lane| lane.pending.is_none()) {
        return Ok(());
    }
    let mut tails = Spans::new();
    for (partition, (_, end)) in target.logs(topic.to()).await? {
        let lane = topic
            .lanes
            .get(&partition)
            .filter(|lane| lane.pending.is_some());
        tails.extend(lane.map(|lane| (partition, (lane.written.1, end))));
    }
    let tails = target.read(topic.to(), tails, "", Isolation::ReadUncommitted);
    let mut tails = tails.of_producer(producer);
    while target.wait(&mut tails, |_| {}).await? {
        while tails.next().is_some() {}
    }
    let name = &topic.forecast.topic.to;
    for (partition, lane) in &mut topic.lanes {
        let Some((after, (base, end))) = lane.pending.zip(tails.producers_span(*partition)) else {
            continue;
        };
        if length(base, end) != after.records - lane.done.records {
            let what = format!(
                "{name}-{partition} has records of this copy that its journal does not know"
            );
            return Err(failure(
                "JOURNAL_UNUSABLE",
                what,
                "Delete the copied topics, and start over",
            ));
        }
        lane.confirm(base);
    }
    Ok(())
}

struct Writer<'a> {
    job: &'a Job<'a>,
    journal: &'a mut Journal,
    file: &'a JournalFile,
    /// Of the topic in the journal.
    index: usize,
    rules: FieldRules,
    driver: Driver,
    producer: Producer,
    codec: Codec,
    max_message_bytes: usize,
    records_per_s: Option<u32>,
    /// When the rate limit allows the next round.
    not_before: Instant,
    round: Round,
}

#[derive(Default)]
struct Round {
    batches: BTreeMap<PartitionIndex, Batch>,
    bytes: usize,
    records: u32,
}

#[derive(Default)]
struct Batch {
    records: Vec<ProducerRecord>,
    /// Of the records, on the source.
    offsets: Vec<Offset>,
    bytes: usize,
    after: Position,
}

impl Writer<'_> {
    fn topic(&mut self) -> &mut Topic {
        &mut self.journal.topics[self.index]
    }

    fn lane(&mut self, partition: PartitionIndex) -> &mut Lane {
        let lane = self.topic().lanes.get_mut(&partition);
        lane.expect("only the journal's partitions are read")
    }

    async fn write(&mut self, spans: Spans) -> Result<(), Failure> {
        let job = self.job;
        let mut records = job.read_slice(self.topic().from(), spans.clone());
        let before = self.journal.progress().done;
        loop {
            let progress = self.journal.progress();
            // A filter may read for a long time before it has anything to write.
            let show = |passed| {
                if !job.order.plan.slice.find.is_empty() {
                    (job.show)(CopyState::Copying(CopyProgress {
                        done: before + passed,
                        ..progress
                    }));
                }
            };
            let has_more = job.source.wait(&mut records, show).await?;
            self.topic().lost_records |= records.deleted() > 0;
            if !has_more {
                break;
            }
            while let Some((offset, record)) = records.next() {
                self.take(offset, record).await?;
            }
        }
        self.send_round().await?;
        for (partition, (_, end)) in spans {
            let lane = self.lane(partition);
            (lane.done.next, lane.pending) = (end, None);
        }
        Ok(())
    }

    async fn take(&mut self, offset: Offset, record: FileRecord) -> Result<(), Failure> {
        let partition = record.partition.unwrap_or_default();
        let mut after = match self.round.batches.get(&partition) {
            Some(batch) => batch.after,
            None => self.lane(partition).done,
        };
        after.next = offset + 1;
        match self.rules.apply(record) {
            Ok(record) => {
                after.records += 1;
                after.digest.add(&record);
                self.add(partition, offset, record).await?;
            }
            Err(_) if self.journal.plan.skip_unreadable => after.skipped += 1,
            Err(why) => return Err(unreadable(self.topic().from(), partition, offset, &why)),
        }
        self.round.batches.entry(partition).or_default().after = after;
        Ok(())
    }

    /// Adds a record to this round, or sends the round and begins the next one with it.
    async fn add(
        &mut self,
        partition: PartitionIndex,
        offset: Offset,
        record: FileRecord,
    ) -> Result<(), Failure> {
        let record = ProducerRecord {
            key: record.key,
            value: record.value,
            headers: record.headers,
            timestamp_ms: record.timestamp_ms,
            ..ProducerRecord::default()
        };
        let (bytes, round) = (record_bytes(&record), &self.round);
        let filled = round.batches.get(&partition).map_or(0, |batch| batch.bytes);
        let most = self
            .records_per_s
            .unwrap_or(u32::MAX)
            .div_ceil(PACED_ROUNDS);
        let is_full = (filled > 0 && filled + bytes > self.batch_bytes())
            || round.bytes + bytes > ROUND_BYTES
            || round.records >= most;
        if is_full {
            self.send_round().await?;
        }
        self.round.bytes += bytes;
        self.round.records += 1;
        let batch = self.round.batches.entry(partition).or_default();
        batch.bytes += bytes;
        batch.records.push(record);
        batch.offsets.push(offset);
        Ok(())
    }

    /// Leaves room for the header, and for what a codec adds to bytes that it cannot compress. It is the same for every
    /// codec, because a resumed copy must cut its pending batches as before.
    fn batch_bytes(&self) -> usize {
        (self.max_message_bytes.min(BATCH_BYTES) / 100 * 99).saturating_sub(2 * BatchHeader::BYTES)
    }

    /// A record above the limit fitted on the source only because it was compressed. It gets the strongest codec, unless
    /// the user has chosen one that is enough.
    fn codec(&self, batch: &Batch) -> Codec {
        match batch.bytes {
            bytes if bytes <= self.batch_bytes() => self.codec,
            bytes if bytes + BatchHeader::BYTES <= self.max_message_bytes => Codec::None,
            _ if self.job.order.compression.is_some() && self.fits(batch) => self.codec,
            _ => Codec::Zstd,
        }
    }

    /// Compresses a batch on trial. Only a record that is a batch by itself comes here, so its timestamp takes no room.
    fn fits(&self, batch: &Batch) -> bool {
        let mut builder = BatchBuilder::new().codec(self.codec);
        for record in &batch.records {
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            let headers: Vec<_> = record
                .headers
                .iter()
                .map(|(name, value)| (name.as_slice(), value.as_deref()))
                .collect();
            builder.push(0, key, value, &headers);
        }
        let built = builder.build();
        built.is_ok_and(|bytes| bytes.len() <= self.max_message_bytes)
    }

    async fn send_round(&mut self) -> Result<(), Failure> {
        let mut round = std::mem::take(&mut self.round);
        for (partition, batch) in &round.batches {
            if batch.records.is_empty() {
                self.lane(*partition).done = batch.after
            } else {
                self.lane(*partition).announce(batch.after, &batch.offsets)
            }
        }
        round.batches.retain(|_, batch| !batch.records.is_empty());
        if round.batches.is_empty() {
            return Ok(());
        }
        if let Some(rate) = self.records_per_s {
            sleep_until(self.not_before).await;
            self.not_before = Instant::now() + Duration::from_secs(round.records.into()) / rate;
        }
        self.file.save(self.journal)?;
        self.deliver(&round).await?;
        (self.job.show)(CopyState::Copying(self.journal.progress()));
        Ok(())
    }

    async fn deliver(&mut self, round: &Round) -> Result<(), Failure> {
        let (name, (id, epoch)) = (self.topic().to().to_owned(), self.journal.producer);
        for (partition, batch) in &round.batches {
            // Sequences wrap at 2³¹.
            let sequence = self.lane(*partition).done.records as i32 & i32::MAX;
            let stamp = Stamp {
                id,
                epoch,
                sequence,
            };
            let (now, codec) = (self.driver.now(), self.codec(batch));
            self.producer
                .send_stamped(now, (&name, *partition), stamp, codec, &batch.records);
        }
        for _ in 0..round.batches.len() {
            let delivery = self
                .driver
                .until(&mut self.producer, Producer::poll_delivery)
                .await;
            let partition = delivery.partition.unwrap_or_default();
            let error = match delivery.outcome {
                Ok(base) if base >= Offset::ZERO => {
                    self.lane(partition).confirm(base);
                    continue;
                }
                Ok(_) => CallError::Malformed("the broker named no offset for the batch".into()),
                Err(error) => error,
            };
            let at_fault = delivery.at_fault.map_or(0, |id| id.0 as usize);
            let offset = round.batches[&partition].offsets[at_fault];
            let subject = format!("writing source offset {offset} to {name}-{partition}");
            let mut refusal = self.job.target.failed(&subject, &error);
            if matches!(error, CallError::Broker { code, .. } if code == ErrorCode::MessageTooLarge.code())
            {
                // A copy already sends as little at once as it can.
                refusal.what_to_do =
                    format!("Raise {MAX_MESSAGE_BYTES} of the topic on the target.");
            }
            return Err(refusal);
        }
        Ok(())
    }
}
