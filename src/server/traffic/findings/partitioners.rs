//! The findings about one key in different partitions of a topic: from two producers, or from one.
//!
//! Keys are sampled. Two producers that choose partitions by hand may disagree on purpose, so one of the two must follow a
//! known hash with all its keys.

use std::sync::Arc;

use klar_base::ids::{KeyHash, PartitionIndex};
use klar_model::amounts::pluralize;
use klar_model::{ClientProcess, TraceId, one_line};
use klar_protocol::messages::metadata::MetadataResponse;

use super::kinds::{ClientLibrary, KEY_IN_MANY_PARTITIONS, PARTITIONER_MISMATCH};
use super::list::{FindingList, FindingReport};
use super::observed::{MAX_TRACKED_CLIENTS, ObservedRequest};
use super::producers::ObservedBatch;
use super::recent_map::{RecentMap, hash_of};
use super::{METADATA_AGE_US, SECOND_US};

const MAX_TRACKED_TOPICS: usize = 2_048;
const MAX_SAMPLED_KEYS: usize = 16_384;
const MAX_KEYS_PER_BATCH: usize = 32;
/// Longer keys are not sampled.
const MAX_KEY_BYTES: usize = 256;
/// Longer keys are not quoted in the evidence.
const MAX_QUOTED_KEY_BYTES: usize = 40;
/// At most this much of a batch is decompressed.
const MAX_EXPANDED_BYTES: usize = 256 * 1024;
const MAX_BATCHES_PER_SECOND: u32 = 64;
const MAX_PRODUCER_BATCHES_PER_SECOND: u32 = 16;
/// So many keys must differ unless both producers follow murmur2 or CRC-32.
const MIN_DIFFERING_KEYS: u64 = 3;

#[derive(Debug, Default)]
struct TopicLayout {
    partitions: i32,
    changed_us: Option<u64>,
}

#[derive(Debug, Default)]
struct SamplingBudget {
    second: u64,
    batches: u32,
}

impl SamplingBudget {
    fn take(&mut self, now_us: u64, limit: u32) -> bool {
        if now_us / SECOND_US > self.second {
            self.second = now_us / SECOND_US;
            self.batches = 0;
        }
        self.batches = self.batches.saturating_add(1);
        self.batches <= limit
    }
}

/// One client's writes to one topic.
#[derive(Debug, Default)]
struct TopicProducer {
    client_id: String,
    process: Option<Arc<ClientProcess>>,
    library: ClientLibrary,
    budget: SamplingBudget,
    /// In the order of [`KeyHash::ALL`], which begins with the most usual.
    contradicts: [bool; KeyHash::ALL.len()],
}

impl TopicProducer {
    fn key_hash(&self) -> Option<KeyHash> {
        KeyHash::ALL
            .into_iter()
            .find(|hash| !self.contradicts[*hash as usize])
    }

    fn description(&self) -> String {
        let partitioner = match self.key_hash() {
            Some(hash @ KeyHash::Fnv1aReference) => hash.to_string(),
            Some(hash) => format!("{hash}, {}'s default", hash.clients()),
            None => "no hash that klar knows".to_owned(),
        };
        format!("{} ({partitioner})", self.client_id)
    }
}

/// Where a producer put a key.
#[derive(Debug, Clone, Copy)]
struct ObservedPlacement {
    producer: u64,
    partition: PartitionIndex,
    request: TraceId,
}

#[derive(Debug, Default)]
struct ComparedKey {
    first: Option<ObservedPlacement>,
    is_counted: bool,
}

#[derive(Debug, Default)]
pub(super) struct PartitionerDetector {
    topics: RecentMap<TopicLayout, MAX_TRACKED_TOPICS>,
    producers: RecentMap<TopicProducer, MAX_TRACKED_CLIENTS>,
    keys: RecentMap<ComparedKey, MAX_SAMPLED_KEYS>,
    /// Where each producer has last put each key.
    own_keys: RecentMap<ObservedPlacement, MAX_SAMPLED_KEYS>,
    /// For each pair of producers, the number of keys on which they differ.
    differing_keys: RecentMap<u64, MAX_TRACKED_CLIENTS>,
    budget: SamplingBudget,
}

impl PartitionerDetector {
    pub fn without_evidence(self) -> PartitionerDetector {
        PartitionerDetector {
            topics: self.topics,
            ..PartitionerDetector::default()
        }
    }

    pub fn on_metadata(&mut self, request: &ObservedRequest<'_>, response: &MetadataResponse) {
        for topic in &response.topics {
            if let (Some(name), Ok(partitions @ 1..)) =
                (&topic.name, i32::try_from(topic.partitions.len()))
            {
                let layout = self.topics.entry(hash_of(name));
                if layout.partitions != 0 && layout.partitions != partitions {
                    layout.changed_us = Some(request.ended_us());
                }
                layout.partitions = partitions;
            }
        }
    }

    pub fn on_create_partitions(&mut self, request: &ObservedRequest<'_>) {
        for topic in &request.summary.topics {
            self.topics.entry(hash_of(topic)).changed_us = Some(request.ended_us());
        }
    }

    pub fn on_produce(
        &mut self,
        request: &ObservedRequest<'_>,
        batches: &[ObservedBatch<'_>],
        list: &mut FindingList,
    ) {
        if request.has_succeeded() {
            for batch in batches {
                self.sample_batch(request, batch, list);
            }
        }
    }

    fn sample_batch(
        &mut self,
        request: &ObservedRequest<'_>,
        batch: &ObservedBatch<'_>,
        list: &mut FindingList,
    ) -> Option<()> {
        let now_us = request.arrived_us();
        let layout = self.topics.get_mut(hash_of(&batch.topic))?;
        let partitions = layout.partitions;
        if batch.partition.0 >= partitions {
            layout.changed_us = Some(now_us);
        }
        // Clients use the old partition count until they refresh their metadata.
        let is_recent = |changed_us: u64| now_us.saturating_sub(changed_us) < METADATA_AGE_US;
        if layout.changed_us.is_some_and(is_recent) {
            return None;
        }
        // What was sampled before the partition count changed is never compared with what comes after.
        let topic = hash_of((&batch.topic, layout.changed_us));
        let placement = ObservedPlacement {
            producer: hash_of((topic, request.program)),
            partition: batch.partition,
            request: request.summary.id,
        };
        let producer = self.producers.entry(placement.producer);
        if !producer
            .budget
            .take(now_us, MAX_PRODUCER_BATCHES_PER_SECOND)
            || !self.budget.take(now_us, MAX_BATCHES_PER_SECOND)
        {
            return None;
        }
        producer.client_id.clone_from(&request.summary.client_id);
        producer.process.clone_from(&request.captured.process);
        producer.library = request.library;
        let keys = first_keys(batch);
        for key in &keys {
            for (hash, contradicts) in KeyHash::ALL.iter().zip(&mut producer.contradicts) {
                *contradicts |= hash.partition(key, partitions) != Some(batch.partition);
            }
        }
        for key in &keys {
            if self.is_resolved(topic, key, placement) {
                list.on_correct(request, &PARTITIONER_MISMATCH, topic);
            }
            if let Some(report) = self.compare(topic, key, placement) {
                let topic = Some(batch.topic.as_str());
                list.report(request, FindingReport { topic, ..report });
            }
            if let Some(report) = self.compare_with_own(&batch.topic, key, placement) {
                list.report(request, report);
            }
        }
        Some(())
    }

    /// Whether two producers now agree on a key on which they have differed.
    fn is_resolved(&self, topic: u64, key: &[u8], this: ObservedPlacement) -> bool {
        let sampled = self.keys.get(hash_of((topic, key)));
        let first = sampled.and_then(|sampled| sampled.first.filter(|_| sampled.is_counted));
        first.is_some_and(|first| {
            first.partition == this.partition && first.producer != this.producer
        })
    }

    /// Compares a key's partition with the one that the same producer chose last.
    fn compare_with_own<'a>(
        &'a mut self,
        topic: &'a str,
        key: &[u8],
        this: ObservedPlacement,
    ) -> Option<FindingReport<'a>> {
        let first = self.own_keys.insert(hash_of((this.producer, key)), this)?;
        let producer = self.producers.get(this.producer)?;
        (first.partition != this.partition).then(|| FindingReport {
            kind: &KEY_IN_MANY_PARTITIONS,
            subject: this.producer,
            client_id: &producer.client_id,
            process: producer.process.clone(),
            library: producer.library,
            topic: Some(topic),
            group: None,
            evidence: format!(
                "It wrote {} to partition {} and to partition {}. Records with one key keep their order only within one \
                 partition.",
                key_text(key),
                first.partition,
                this.partition
            ),
            examples: vec![first.request, this.request],
        })
    }

    /// Compares a key's partition with the one that it was first seen in.
    fn compare(
        &mut self,
        topic: u64,
        key: &[u8],
        this: ObservedPlacement,
    ) -> Option<FindingReport<'_>> {
        let sampled = self.keys.entry(hash_of((topic, key)));
        let first = *sampled.first.get_or_insert(this);
        if first.producer == this.producer {
            // Its partitioner may have been corrected.
            sampled.first = Some(this);
        }
        if first.partition == this.partition || first.producer == this.producer {
            return None;
        }
        let pair = first.producer ^ this.producer;
        let differing = self.differing_keys.entry(pair);
        *differing += u64::from(!std::mem::replace(&mut sampled.is_counted, true));
        let mut sides = [
            (self.producers.get(first.producer)?, first.partition),
            (self.producers.get(this.producer)?, this.partition),
        ];
        sides.sort_by_key(|(producer, _)| {
            producer.key_hash().map_or(usize::MAX, |hash| hash as usize)
        });
        let [(usual, usual_partition), (unusual, unusual_partition)] = sides;
        let needed = match (usual.key_hash(), unusual.key_hash()) {
            (None, _) => return None,
            (_, Some(KeyHash::Murmur2 | KeyHash::Crc32)) => 1,
            _ => MIN_DIFFERING_KEYS,
        };
        (*differing >= needed).then(|| FindingReport {
            kind: &PARTITIONER_MISMATCH,
            subject: topic,
            client_id: &unusual.client_id,
            process: unusual.process.clone(),
            library: unusual.library,
            topic: None,
            group: None,
            evidence: format!(
                "{} wrote {} to partition {unusual_partition}, and {} to partition {usual_partition}. They differ on {} \
                 so far. Records with one key keep their order only within one partition.",
                unusual.description(),
                key_text(key),
                usual.description(),
                pluralize(*differing, "sampled key")
            ),
            examples: vec![first.request, this.request],
        })
    }
}

/// The keys of a batch's first records. Empty keys are left out, because librdkafka spreads them at random.
fn first_keys(batch: &ObservedBatch<'_>) -> Vec<Vec<u8>> {
    let mut keys = Vec::new();
    if let Ok(mut records) = batch.view.records(MAX_EXPANDED_BYTES) {
        for _ in 0..MAX_KEYS_PER_BATCH {
            let Ok(Some(record)) = records.next_summary() else {
                break;
            };
            let key = record
                .key
                .filter(|key| (1..=MAX_KEY_BYTES).contains(&key.len()));
            keys.extend(key.map(<[u8]>::to_vec));
        }
    }
    keys
}

fn key_text(key: &[u8]) -> String {
    match std::str::from_utf8(key) {
        Ok(text) if text.len() <= MAX_QUOTED_KEY_BYTES => {
            // This comes first, because `one_line` adds backslashes of its own.
            let quoted = text.replace('\\', r"\\").replace('"', r#"\""#);
            format!("the key \"{}\"", one_line(&quoted))
        }
        _ => format!("a key of {}", pluralize(key.len() as u64, "byte")),
    }
}
