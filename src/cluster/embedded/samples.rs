//! Keeps a topic's sample between the library's writes, which would otherwise each read the topic.
//!
//! As in the window, the sender takes the sample and passes it with its write. The library shows it to nobody, so it is used again
//! only while a fresh snapshot shows that the topic has gained nothing but own records that confirm it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use klar_base::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use klar_files::{PlainSample, RecordPreparer};
use klar_model::{
    ClusterSnapshot, Command, ConfigValue, KeyPlacement, ProduceOne, RecordPart, RegistryStatus,
    SampleCoverage, WriteChoice, WriteRequest,
};
use tokio::sync::watch;

use super::ClusterError;
use crate::Cluster;
use crate::blocking::wait_until;
use crate::link::ClusterRequest;

/// A full cache forgets all its samples.
const MAX_KEPT_SAMPLES: usize = 32;
/// A write may not need the broker that is late, so it goes on without a kept sample.
const BASIS_TIMEOUT: Duration = Duration::from_millis(100);

/// The kept samples by their topic's name, as a snapshot that all writing threads share.
#[derive(Debug, Default)]
pub struct WriteSampleCache(watch::Sender<BTreeMap<String, (WriteSampleBasis, Arc<PlainSample>)>>);

impl WriteSampleCache {
    fn get(&self, topic: &str, basis: &WriteSampleBasis) -> Option<Arc<PlainSample>> {
        let samples = self.0.borrow();
        let (known, sample) = samples.get(topic)?;
        (known == basis).then(|| Arc::clone(sample))
    }

    fn keep(&self, topic: String, basis: WriteSampleBasis, sample: Arc<PlainSample>) {
        self.0.send_modify(|samples| {
            if samples.len() >= MAX_KEPT_SAMPLES {
                samples.clear();
            }
            samples.insert(topic, (basis, sample));
        });
    }
}

/// A change in any of these fields outdates a sample.
#[derive(Debug, PartialEq)]
struct WriteSampleBasis {
    topic: TopicId,
    configs: Arc<Vec<ConfigValue>>,
    /// By partition. A new leader may have other records at the same offsets.
    logs: Vec<(LeaderEpoch, Range<Offset>)>,
}

impl WriteSampleBasis {
    /// `None` if a sample may depend on more than this: on a schema, a chosen format, or records that cannot be read yet.
    fn of(snapshot: &ClusterSnapshot, name: &str) -> Option<WriteSampleBasis> {
        let topic = snapshot.topic(name)?;
        let may_have_subject = snapshot.registry.as_ref().is_some_and(|registry| {
            let has_subject = |part: RecordPart| registry.subject(&part.subject_of(name)).is_some();
            registry.status != RegistryStatus::Ready
                || has_subject(RecordPart::Key)
                || has_subject(RecordPart::Value)
        });
        if may_have_subject || snapshot.topic_formats.contains_key(name) {
            return None;
        }

        let mut logs = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            if !partition.has_live_leader() || partition.high_watermark != partition.log_end {
                return None;
            }
            logs.push((
                partition.leader_epoch,
                partition.log_start..partition.log_end,
            ));
        }
        Some(WriteSampleBasis {
            topic: topic.id,
            configs: Arc::clone(&topic.configs),
            logs,
        })
    }

    /// If another client has written too, the log is longer than this, and the next snapshot shows it.
    fn add_own_record(&mut self, partition: PartitionIndex) {
        if let Some((_, offsets)) = self.logs.get_mut(partition.0 as usize) {
            offsets.end = Offset(offsets.end.0 + 1);
        }
    }
}

impl Cluster {
    /// Writes a record that has a key and a value, and no headers.
    pub(super) fn write_sampled(&self, record: ProduceOne) -> Result<(), ClusterError> {
        let deadline = self.deadline();
        let topic = record.topic.clone();
        let is_confirmed = |plain: &Arc<PlainSample>| {
            let key = record.key.as_deref().unwrap_or_default();
            plain.is_confirmed_by(key, record.value.as_deref().unwrap_or_default())
        };

        // The basis comes before a new sample, so that a record which arrives between the two outdates the sample.
        let basis = self.sample_basis(&topic);
        let kept = basis
            .as_ref()
            .and_then(|basis| self.samples.get(&topic, basis));
        let (sample, plain) = match kept.filter(is_confirmed) {
            Some(plain) => (Some(Arc::clone(plain.sample())), Some(plain)),
            None if basis.is_some() => {
                let sample = self.take_sample(deadline, &topic);
                let plain = sample.as_ref().and_then(PlainSample::of).map(Arc::new);
                (sample, plain.filter(is_confirmed))
            }
            None => (None, None),
        };

        // Without a sample, the write takes its own.
        let mut request = WriteRequest::from(record);
        request.sample = sample;
        let action = format!("write to topic {topic}");
        let done = self.run_with_deadline(deadline, &action, Command::write(request))?;

        if let (Some(mut basis), Some(plain), Some((_, partition, _))) =
            (basis, plain, done.produced)
        {
            basis.add_own_record(partition);
            self.samples.keep(topic, basis, plain);
        }
        Ok(())
    }

    fn sample_basis(&self, topic: &str) -> Option<WriteSampleBasis> {
        let soon = Instant::now().checked_add(BASIS_TIMEOUT);
        let fresh = wait_until(soon, self.link.call(ClusterRequest::Snapshot)).flatten()?;
        if fresh.late_broker.is_some() {
            return None;
        }
        WriteSampleBasis::of(&fresh.snapshot, topic)
    }

    /// `None` if a partition could not be read. The write decides whether to wait for it.
    fn take_sample(&self, deadline: Option<Instant>, topic: &str) -> Option<Arc<KeyPlacement>> {
        let command = RecordPreparer::sample_command(topic, &WriteChoice::default(), &[], true)?;
        let run = |reply| ClusterRequest::RunStep(command, reply);
        let finished = wait_until(deadline, self.link.call(run)).flatten()?;

        let sample = finished.result.ok()?.key_placement?;
        (sample.coverage != SampleCoverage::Interrupted).then_some(sample)
    }
}
