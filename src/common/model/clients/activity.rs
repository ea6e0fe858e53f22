//! What a client has done on one connection: the topics that it wrote and read, and the names that tie it to its other
//! connections. `klar-diagnosis` joins connections into applications from these.

use std::ops::Range;
use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex, ProducerId, Time};
use serde::{Deserialize, Serialize};

use super::reads::MAX_REPORTED_READS;
use super::refusals::{MAX_CONNECTION_REFUSALS, RequestRefusal};

/// The most topics that a connection lists as produced, and as fetched. Later ones are not listed.
pub const MAX_CONNECTION_TOPICS: usize = 256;

/// The most entries of each other list of a connection. A new one replaces the oldest.
pub const MAX_CONNECTION_NAMES: usize = 16;

/// The time over which rates are averaged, in microseconds.
const RATE_WINDOW_US: u64 = 5_000_000;

/// What the requests on one connection were about.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientActivity {
    /// By topic, from the first append on. With acks=all, a record counts only once it is acknowledged.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub produced: Vec<TopicActivity>,
    /// By topic, including those whose fetches returned nothing. A record counts each time that it is sent.
    /// Markers do not count, and neither do the aborted records that a `read_committed` consumer leaves out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fetched: Vec<TopicActivity>,
    /// The topics that did not exist when Metadata was asked for them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_topics: Vec<String>,
    /// The groups that it joined, sent heartbeats to or committed offsets for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// The groups whose coordinator it looked up. librdkafka does no more than that while its topics are missing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub looked_up_groups: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub transactional_ids: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub producer_ids: Vec<ProducerId>,
    /// The topics that had a partition without a leader when Metadata was asked for them by name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub leaderless_topics: Vec<String>,
    /// The latest is last.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refusals: Vec<RequestRefusal>,
}

impl ClientActivity {
    pub fn is_empty(&self) -> bool {
        *self == ClientActivity::default()
    }

    pub fn on_produced(&mut self, now: Time, topic: &Arc<str>, records: u64, producer: ProducerId) {
        count_records(&mut self.produced, now, topic, records);
        if producer != ProducerId::NONE {
            remember(&mut self.producer_ids, &producer);
        }
    }

    pub fn on_fetched(&mut self, now: Time, topic: &Arc<str>, records: u64) {
        count_records(&mut self.fetched, now, topic, records);
    }

    /// Call after [`ClientActivity::on_fetched`], with the offsets that were sent, even if there were none.
    pub fn on_sent(&mut self, topic: &str, partition: PartitionIndex, offsets: Range<Offset>) {
        let Ok(index) = self
            .fetched
            .binary_search_by(|known| (*known.topic).cmp(topic))
        else {
            return;
        };

        let sent = &mut self.fetched[index].sent;
        match sent.binary_search_by_key(&partition, |(known, _)| *known) {
            Ok(index) => sent[index].1 = sent[index].1.start.min(offsets.start)..offsets.end,
            Err(_) if sent.len() == MAX_REPORTED_READS => {}
            Err(index) => sent.insert(index, (partition, offsets)),
        }
    }

    pub fn on_missing_topic(&mut self, topic: &str) {
        remember_name(&mut self.missing_topics, topic);
    }

    pub fn on_leaderless_topic(&mut self, topic: &str) {
        remember_name(&mut self.leaderless_topics, topic);
    }

    pub fn on_refused(&mut self, mut refusal: RequestRefusal) {
        match self
            .refusals
            .iter()
            .position(|known| known.is_like(&refusal))
        {
            Some(index) => refusal.continue_from(&self.refusals.remove(index)),
            None if self.refusals.len() == MAX_CONNECTION_REFUSALS => drop(self.refusals.remove(0)),
            None => {}
        }
        self.refusals.push(refusal);
    }

    /// The topics to which a write was refused. They may repeat, and need not exist.
    pub fn refused_writes(&self) -> impl Iterator<Item = &str> {
        let writes = self.refusals.iter().filter(|refusal| refusal.is_write());
        writes.filter_map(|refusal| refusal.topic.as_deref())
    }

    pub fn refused_reads(&self) -> impl Iterator<Item = &str> {
        let reads = self.refusals.iter().filter(|refusal| refusal.is_read());
        reads.filter_map(|refusal| refusal.topic.as_deref())
    }

    pub fn on_group_request(&mut self, group: &str) {
        remember_name(&mut self.groups, group);
    }

    pub fn on_group_lookup(&mut self, group: &str) {
        remember_name(&mut self.looked_up_groups, group);
    }

    pub fn on_transactional_request(&mut self, transactional_id: &str) {
        remember_name(&mut self.transactional_ids, transactional_id);
    }

    /// Adds the counts, groups, transactional ids, missing topics and refusals of another connection. Returns false if a
    /// topic did not fit.
    pub(super) fn merge(&mut self, other: &ClientActivity) -> bool {
        let mut has_room = true;
        for (sums, added) in [
            (&mut self.produced, &other.produced),
            (&mut self.fetched, &other.fetched),
        ] {
            for added in added {
                let Some(sum) = topic_entry(sums, &added.topic) else {
                    has_room = false;
                    continue;
                };
                sum.records = sum.records.saturating_add(added.records);
                sum.last_record = sum.last_record.max(added.last_record);
            }
        }

        for (names, added) in [
            (&mut self.missing_topics, &other.missing_topics),
            (&mut self.groups, &other.groups),
            (&mut self.looked_up_groups, &other.looked_up_groups),
            (&mut self.transactional_ids, &other.transactional_ids),
        ] {
            added.iter().for_each(|name| remember_name(names, name));
        }

        for added in &other.refusals {
            match self.refusals.iter_mut().find(|known| known.is_like(added)) {
                Some(known) if known.last > added.last => known.continue_from(added),
                _ => self.on_refused(added.clone()),
            }
        }
        has_room
    }
}

fn count_records(topics: &mut Vec<TopicActivity>, now: Time, topic: &Arc<str>, records: u64) {
    if let Some(entry) = topic_entry(topics, topic) {
        entry.add(now, records);
    }
}

fn topic_entry<'a>(
    topics: &'a mut Vec<TopicActivity>,
    topic: &Arc<str>,
) -> Option<&'a mut TopicActivity> {
    let index = match topics.binary_search_by(|known| known.topic.cmp(topic)) {
        Ok(index) => index,
        Err(_) if topics.len() >= MAX_CONNECTION_TOPICS => return None,
        Err(index) => {
            topics.insert(index, TopicActivity::new(Arc::clone(topic)));
            index
        }
    };
    topics.get_mut(index)
}

/// Names of more than this many bytes are not remembered. A shortened name would be that of another group.
pub(super) const MAX_NAME_BYTES: usize = 512;

/// Adds a name to a list of at most [`MAX_CONNECTION_NAMES`], unless it is there already.
pub fn remember_name(names: &mut Vec<String>, name: &str) {
    if (1..=MAX_NAME_BYTES).contains(&name.len()) {
        remember(names, name);
    }
}

fn remember<T: ToOwned + ?Sized>(list: &mut Vec<T::Owned>, item: &T)
where
    T::Owned: PartialEq<T>,
{
    if !list.iter().any(|known| known == item) {
        if list.len() == MAX_CONNECTION_NAMES {
            list.remove(0);
        }
        list.push(item.to_owned());
    }
}

/// The records of one topic that have passed one connection in one direction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicActivity {
    pub topic: Arc<str>,
    pub records: u64,
    pub last_record: Option<Time>,
    window_start: Time,
    in_window: u64,
    in_previous_window: u64,
    /// From the lowest fetch offset to the end of the latest response, for at most [`MAX_REPORTED_READS`] partitions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    sent: Vec<(PartitionIndex, Range<Offset>)>,
}

impl TopicActivity {
    pub fn new(topic: Arc<str>) -> TopicActivity {
        TopicActivity {
            topic,
            records: 0,
            last_record: None,
            window_start: Time(0),
            in_window: 0,
            in_previous_window: 0,
            sent: Vec::new(),
        }
    }

    pub fn sent_offsets(&self, partition: PartitionIndex) -> Option<Range<Offset>> {
        let found = self.sent.iter().find(|(known, _)| *known == partition);
        found.map(|(_, offsets)| offsets.clone())
    }

    pub fn add(&mut self, now: Time, records: u64) {
        if records == 0 {
            return;
        }
        let windows = now.since_us(self.window_start) / RATE_WINDOW_US;
        if self.last_record.is_none() || windows > 1 {
            (self.window_start, self.in_window, self.in_previous_window) = (now, 0, 0);
        } else if windows == 1 {
            self.window_start = self.window_start.plus_us(RATE_WINDOW_US);
            self.in_previous_window = std::mem::take(&mut self.in_window);
        }
        self.records = self.records.saturating_add(records);
        self.in_window = self.in_window.saturating_add(records);
        self.last_record = Some(now);
    }

    /// Records per second in the five seconds before `now`. A window that lies partly in them counts in proportion.
    pub fn rate(&self, now: Time) -> f64 {
        let age = now.since_us(self.window_start) as f64 / RATE_WINDOW_US as f64;
        let records = self.in_window as f64 * (2.0 - age).clamp(0.0, 1.0)
            + self.in_previous_window as f64 * (1.0 - age).clamp(0.0, 1.0);
        records * 1e6 / RATE_WINDOW_US as f64
    }
}

/// The process on this machine that has opened a connection.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ClientProcess {
    pub id: u32,
    /// The name of its script, main class or executable, such as `shop.py`. No other argument is kept.
    pub program: String,
    /// The language of its interpreter; empty for a compiled program.
    pub language: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_rate_is_measured_and_falls_to_zero_after_the_last_record() {
        let mut activity = TopicActivity::new("orders".into());
        for ms in (0..23_000).step_by(100) {
            activity.add(Time::from_ms(ms), 2);
        }
        let rate = |ms| activity.rate(Time::from_ms(ms)).round();
        assert_eq!([rate(23_000), rate(27_500), rate(30_000)], [20.0, 6.0, 0.0]);
        assert_eq!(activity.records, 460);
        assert_eq!(activity.last_record, Some(Time::from_ms(22_900)));
    }

    #[test]
    fn every_list_is_bounded() {
        let mut activity = ClientActivity::default();
        for number in 0..1_000 {
            let name = format!("name-{number}");
            activity.on_produced(Time(0), &name.as_str().into(), 1, ProducerId(number));
            activity.on_group_request(&name);
            activity.on_group_request(&name);
            activity.on_refused(RequestRefusal {
                topic: Some(name),
                ..RequestRefusal::at(Time(0))
            });
        }
        assert_eq!(activity.refusals.len(), MAX_CONNECTION_REFUSALS);
        activity.on_group_request(&"g".repeat(MAX_NAME_BYTES + 1));
        assert_eq!(activity.produced.len(), MAX_CONNECTION_TOPICS);
        assert_eq!(activity.producer_ids.len(), MAX_CONNECTION_NAMES);
        assert_eq!(activity.groups.len(), MAX_CONNECTION_NAMES);
        assert_eq!(
            activity.groups[MAX_CONNECTION_NAMES - 2..],
            ["name-998", "name-999"]
        );
    }
}
