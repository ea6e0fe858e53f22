//! C6: the state of every record for every group agrees with the frames that the group was sent, or is unknown.
//!
//! The checker feeds a [`DeliveryLedger`] as a cluster does: each broker reports at moments of its own. At a few points
//! and at the end, all brokers report at once, and the ledger is compared with `fetch_sniffer` and the leaders' files.
//! It adds no events and has its own random stream, so it does not change a run.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use klar_base::ids::{
    BrokerId, ConnectionId, LeaderEpoch, Offset, PartitionIndex, ProducerId, Time, TopicId,
};
use klar_broker::{Broker, BrokerStateSnapshot};
use klar_deliveries::{DeliveryLedger, LedgerView};
use klar_model::{
    DeliveryState, GroupSnapshot, Isolation, PartitionDeliveries, PartitionSnapshot, SkipReason,
    SnapshotFocus, TopicSnapshot,
};
use klar_protocol::records::batches;
use rand::RngExt as _;
use rand::rngs::SmallRng;

use crate::checkers::fetch_sniffer::{FetchSniffer, GroupPartitionId, LogRecordId};
use crate::checkers::invariants::{ClusterInvariants, RECORD_BYTES, log_dir, segments};
use crate::checkers::txn_invariants::marker_is_commit;
use crate::report::SimCounters;
use crate::rng::stream;
use crate::schedule::SimSchedule;
use crate::world::START;
use crate::world::node::SimNodes;

const PURPOSE: u64 = 910;
const MAX_REPORT_INTERVAL_MS: i64 = 600;
const MAX_CHECK_INTERVAL_MS: i64 = 6_000;
/// The share of knowable records that may end as unknown in a run that lost neither facts nor records.
const MAX_UNKNOWN_PERCENT: u64 = 5;

/// The records and markers of a log, each with whether it counts: markers and aborted records do not.
type LogRecords = BTreeMap<LogRecordId, bool>;

type SparseResponse = (Option<LeaderEpoch>, Range<Offset>);

pub(crate) struct DeliveryChecker {
    pub sniffer: FetchSniffer,
    ledger: DeliveryLedger,
    /// What each broker reported last, with whether it still runs.
    snapshots: BTreeMap<BrokerId, (bool, BrokerStateSnapshot)>,
    next_reports: BTreeMap<BrokerId, Time>,
    next_check: Time,
    rng: SmallRng,
    has_lost_facts: bool,
    /// The groups with a member that seeks to the end.
    seeking_groups: BTreeSet<String>,
    has_shared_ids: bool,
    /// The responses that lacked compacted records, each with the epoch in which its sender led.
    sparse_responses: BTreeMap<(TopicId, PartitionIndex), Vec<SparseResponse>>,
}

impl DeliveryChecker {
    /// `None` for a run without groups.
    pub fn new(schedule: &SimSchedule) -> Option<DeliveryChecker> {
        let sniffer = FetchSniffer::new(schedule);
        let seeking = schedule.members.iter().filter(|plan| plan.starts_at_end);
        (!sniffer.groups.is_empty()).then(|| DeliveryChecker {
            sniffer,
            ledger: DeliveryLedger::default(),
            snapshots: BTreeMap::new(),
            next_reports: BTreeMap::new(),
            next_check: START.plus_ms(MAX_CHECK_INTERVAL_MS / 2),
            rng: stream(schedule.seed, PURPOSE),
            has_lost_facts: false,
            seeking_groups: seeking
                .map(|plan| format!("group-{}", plan.group))
                .collect(),
            has_shared_ids: schedule.members.iter().any(|plan| plan.client_id.is_some()),
            sparse_responses: BTreeMap::new(),
        })
    }

    /// Call this when a broker writes a response to a connection. `topics` gives that broker's topics at this moment.
    pub fn on_sent(
        &mut self,
        now: Time,
        from: BrokerId,
        to: ConnectionId,
        frame: &Bytes,
        topics: impl FnOnce() -> Option<Arc<Vec<Arc<TopicSnapshot>>>>,
    ) {
        let sparse = self.sniffer.on_sent(now, from, to, frame);
        if sparse.is_empty() {
            return;
        }

        let topics = topics().unwrap_or_default();
        for (id, index, offsets) in sparse {
            let topic = topics.iter().find(|topic| topic.id == id);
            let partition = topic.and_then(|topic| topic.partition(index));
            // The input that completed the response may also have deposed its sender.
            let led = partition.filter(|partition| partition.leader == Some(from));
            let responses = self.sparse_responses.entry((id, index)).or_default();
            responses.push((led.map(|partition| partition.leader_epoch), offsets));
        }
    }

    /// Takes the reports that are due. Returns whether a check is due, and then all brokers have reported.
    pub fn take_reports(&mut self, nodes: &mut SimNodes, now: Time, is_end: bool) -> bool {
        let is_check_due = is_end || now >= self.next_check;
        if is_check_due {
            self.next_check = now.plus_ms(self.rng.random_range(1..MAX_CHECK_INTERVAL_MS));
        }

        let mut has_reported = false;
        for (id, node) in nodes {
            let next = self.next_reports.entry(*id).or_insert(now);
            if let Some(broker) = &mut node.broker
                && (is_check_due || now >= *next || broker.is_delivery_report_due())
            {
                *next = now.plus_ms(self.rng.random_range(1..MAX_REPORT_INTERVAL_MS));
                self.ledger.on_report(*id, broker.take_delivery_report(now));
                let snapshot = broker.build_snapshot(now, &SnapshotFocus::default());
                self.snapshots.insert(*id, (true, snapshot));
                has_reported = true;
            }
        }

        if has_reported {
            let (topics, groups) = (self.merge_topics(), self.merge_groups());
            let (topics, groups) = (&topics, &groups);
            self.ledger.refresh(&LedgerView {
                now,
                topics,
                groups,
            });
        }
        is_check_due && has_reported
    }

    /// A killed broker hands over a last report. Without `killed`, its unreported facts are lost.
    pub fn on_broker_down(&mut self, id: BrokerId, killed: Option<Broker>, now: Time) {
        let has_lost_facts = killed.is_none();
        if let Some(mut broker) = killed {
            self.ledger.on_report(id, broker.take_delivery_report(now));
        }
        self.ledger.on_broker_down(id, now, has_lost_facts);
        self.has_lost_facts |= has_lost_facts;
        if let Some((is_running, _)) = self.snapshots.get_mut(&id) {
            *is_running = false;
        }
    }

    /// The topics of the newest metadata. A partition comes from its leader, or else from the furthest replica.
    fn merge_topics(&self) -> Vec<Arc<TopicSnapshot>> {
        let snapshots = self.snapshots.values();
        let newest = snapshots.max_by_key(|(is_running, snapshot)| (*is_running, snapshot.applied));
        let merge = |topic: &TopicSnapshot, base: &PartitionSnapshot| {
            let reported = self
                .snapshots
                .iter()
                .filter_map(|(id, (is_running, snapshot))| {
                    let same = snapshot.topics.iter().find(|other| other.id == topic.id)?;
                    Some((
                        base.leader == Some(*id),
                        *is_running,
                        same.partition(base.index)?,
                    ))
                });
            let best = reported.max_by_key(|(leads, _, own)| (*leads, own.high_watermark));
            let (leads, is_running, own) = best.expect("the base has reported it");
            PartitionSnapshot {
                leader: base.leader.filter(|_| leads && is_running),
                ..own.clone()
            }
        };

        let topics = newest.iter().flat_map(|(_, base)| base.topics.iter());
        let topics = topics.map(|topic| TopicSnapshot {
            partitions: topic.partitions.iter().map(|p| merge(topic, p)).collect(),
            ..TopicSnapshot::clone(topic)
        });
        topics.map(Arc::new).collect()
    }

    /// Each group comes from a running coordinator, or else from a dead one.
    fn merge_groups(&self) -> Vec<Arc<GroupSnapshot>> {
        let mut snapshots: Vec<_> = self.snapshots.values().collect();
        snapshots.sort_by_key(|(is_running, _)| *is_running);
        let groups = snapshots.iter().flat_map(|(_, own)| own.groups.iter());
        let by_name: BTreeMap<_, _> = groups.map(|group| (&group.group, group)).collect();
        by_name.into_values().cloned().collect()
    }

    /// Checks every partition that has a running leader with an intact log.
    pub fn check(
        &self,
        nodes: &SimNodes,
        invariants: &ClusterInvariants,
        counters: &mut SimCounters,
        is_end: bool,
    ) -> Result<(), String> {
        self.ledger.check()?;

        let groups = self.merge_groups();
        let (mut records, mut unknown) = (0, 0);
        for topic in self.merge_topics().iter().filter(|topic| !topic.internal) {
            for partition in &topic.partitions {
                let Some((log, aborted)) =
                    self.read_leader_log(nodes, invariants, topic, partition)
                else {
                    continue;
                };
                let in_log = log.values().filter(|counts| **counts).count() as u64;

                for group in groups.iter().map(|group| &group.group) {
                    let (name, index) = (&topic.name, partition.index);
                    let key = (group.clone(), topic.id, index);
                    let sent = self.sniffer.deliveries.get(&key);
                    let stated = self.ledger.snapshot().partition(group, name, index);
                    if is_end && (stated.is_some() || sent.is_some()) {
                        for (offset, _) in self.knowable_records(&key, partition, &log) {
                            let state = stated.and_then(|stated| stated.state_at(offset));
                            records += 1;
                            unknown +=
                                u64::from(matches!(state, None | Some(DeliveryState::Unknown)));
                        }
                    }
                    let Some(stated) = stated else {
                        continue;
                    };

                    check_ranges(stated, partition, &log, &aborted)
                        .and_then(|()| self.check_records(&key, stated, &log, counters))
                        .map_err(|what| format!("{what}; {}", describe(group, stated)))?;
                    let counts = stated.counts();
                    counters.add("deliveries checked", in_log);
                    counters.add("deliveries seen as skipped", counts.skipped);
                    counters.add("deliveries seen as fetched again", counts.fetched_again);
                    counters.add("deliveries seen as unknown", counts.unknown);
                }
            }
        }

        if is_end {
            return self.check_unknown_share(records, unknown, counters);
        }
        Ok(())
    }

    /// Each record's state agrees with the frames.
    fn check_records(
        &self,
        key: &GroupPartitionId,
        stated: &PartitionDeliveries,
        log: &LogRecords,
        counters: &mut SimCounters,
    ) -> Result<(), String> {
        let sent = self.sniffer.deliveries.get(key);
        let (exposed, hidden) = self.sniffer.outsiders.sent(key);
        let (has_hidden_outsider, hidden) = (hidden.is_some(), hidden.unwrap_or_default());
        let sent_before = stated
            .events
            .iter()
            .filter_map(|event| event.sent_before.as_ref());
        counters.add(
            "deliveries seen as skipped after fetching ahead",
            sent_before.clone().map(|part| part.records).sum(),
        );
        counters.add(
            "deliveries to outsiders checked",
            exposed.difference(&hidden).count() as u64,
        );

        // A group that only reads on from its commits never drops a record.
        let may_drop = |reason| {
            matches!(reason, SkipReason::Retention | SkipReason::OutOfRange)
                || self.sniffer.reset.contains(&key.0)
                || has_hidden_outsider
                || self.seeking_groups.contains(&key.0)
        };

        for (id @ (offset, _), counts) in log {
            let truth = sent
                .and_then(|sent| sent.get(id))
                .copied()
                .unwrap_or_default();
            let (state, is_decidable) = (stated.state_at(*offset), *counts && !hidden.contains(id));
            let is_wrong = match state {
                Some(DeliveryState::Skipped(reason)) if may_drop(reason) => {
                    let is_named = sent_before
                        .clone()
                        .any(|part| part.offsets.contains(offset));
                    *counts && truth.is_received && !is_named
                }
                Some(DeliveryState::Skipped(_) | DeliveryState::Waiting) => truth.is_received,
                Some(DeliveryState::Fetched | DeliveryState::Committed) => {
                    is_decidable && truth.times_sent == 0
                }
                Some(DeliveryState::Unknown) | None => false,
            };
            if is_wrong {
                return Err(format!("offset {offset} is {state:?}, but {truth:?}"));
            }

            let mut again = stated.fetched_again.iter();
            if is_decidable
                && truth.times_sent < 2
                && again.any(|range| range.offsets.contains(offset))
            {
                return Err(format!("offset {offset} is fetched again, but {truth:?}"));
            }
        }
        Ok(())
    }

    /// The records of a log whose state for a group follows from what the brokers report.
    fn knowable_records(
        &self,
        key: &GroupPartitionId,
        partition: &PartitionSnapshot,
        log: &LogRecords,
    ) -> Vec<LogRecordId> {
        let sent_to_others = self.sniffer.sent_to_possible_members(key);

        // A removed member may fetch on a new connection, which nothing ties to its group.
        let sent = self.sniffer.deliveries.get(key);
        let is_sent_only_to_removed = |id: &LogRecordId| {
            let delivery = sent.and_then(|sent| sent.get(id));
            delivery.is_some_and(|delivery| delivery.times_sent == delivery.times_sent_to_removed)
        };

        // Each replica is compacted by itself, so this leader may have records that a former one left out.
        let sparse = self
            .sparse_responses
            .get(&(key.1, key.2))
            .into_iter()
            .flatten();
        let former = sparse.filter(|(epoch, _)| *epoch < Some(partition.leader_epoch));
        let may_be_left_out =
            |id: &LogRecordId| former.clone().any(|(_, offsets)| offsets.contains(&id.0));

        let records = log.iter().filter(|(_, counts)| **counts).map(|(id, _)| *id);
        records
            .filter(|id| !sent_to_others.contains(&id.0))
            .filter(|id| !is_sent_only_to_removed(id) && !may_be_left_out(id))
            .collect()
    }

    /// Keeps a ledger that calls everything unknown from passing.
    fn check_unknown_share(
        &self,
        records: u64,
        unknown: u64,
        counters: &mut SimCounters,
    ) -> Result<(), String> {
        let losses = ["fault: power loss", "leader elected uncleanly"];
        let has_losses = self.has_lost_facts || losses.iter().any(|name| counters.get(name) > 0);
        let runs = if has_losses { "with" } else { "without" };
        let name = format!("deliveries at the end of runs {runs} losses");
        counters.add(&name, records);
        counters.add(&format!("{name}, unknown"), unknown);

        if !has_losses && !self.has_shared_ids && unknown * 100 > records * MAX_UNKNOWN_PERCENT {
            let mut parts = vec![format!("{unknown} of {records} records are unknown")];
            for group in &self.ledger.snapshot().groups {
                let partitions = group.partitions.iter();
                let doubtful = partitions.filter(|stated| stated.unknown_reason.is_some());
                parts.extend(doubtful.map(|stated| describe(&group.group, stated)));
            }
            return Err(parts.join("; "));
        }
        Ok(())
    }

    /// Also returns the offsets of the aborted records.
    fn read_leader_log(
        &self,
        nodes: &SimNodes,
        invariants: &ClusterInvariants,
        topic: &TopicSnapshot,
        partition: &PartitionSnapshot,
    ) -> Option<(LogRecords, BTreeSet<Offset>)> {
        let leader = partition.leader.filter(|_| partition.has_live_leader())?;
        let replica = (leader, (topic.name.clone(), partition.index));
        if partition.trouble.is_some() || invariants.corrupted.contains(&replica) {
            return None;
        }

        let (mut log, mut open) = (LogRecords::new(), BTreeMap::<ProducerId, Vec<_>>::new());
        let mut aborted = BTreeSet::new();
        for (_, file) in segments(&nodes[&leader].disk, Some(&log_dir(leader, &replica.1))) {
            for batch in batches(&file).map_while(Result::ok) {
                let header = batch.header();
                let mut records = batch.records(RECORD_BYTES).ok()?;
                while let Some(record) = records.next_record().ok()? {
                    let id = (record.offset, header.leader_epoch);
                    log.insert(id, !header.is_control());
                    if header.is_transactional() {
                        open.entry(header.producer_id).or_default().push(id);
                    }
                }
                if let Some(is_commit) = marker_is_commit(&batch) {
                    let ended = open.remove(&header.producer_id).filter(|_| !is_commit);
                    for id in ended.into_iter().flatten() {
                        let is_record = log.insert(id, false) == Some(true);
                        aborted.extend(is_record.then_some(id.0));
                    }
                }
            }
        }

        log.retain(|(offset, _), _| {
            (partition.log_start..partition.high_watermark).contains(offset)
        });
        Some((log, aborted))
    }
}

/// A group's states in one partition, as one line.
fn describe(group: &str, stated: &PartitionDeliveries) -> String {
    let mut parts = Vec::new();
    for range in &stated.ranges {
        let Range { start, end } = range.offsets;
        parts.push(format!("{start}..{end} {:?}", range.state));
    }
    parts.extend(stated.committed.map(|offset| format!("commit {offset}")));
    parts.extend(stated.position.map(|offset| format!("position {offset}")));
    parts.extend(stated.unknown_reason.map(|reason| format!("{reason:?}")));

    let parts = parts.join(", ");
    format!("{group} in {}-{}: {parts}", stated.topic, stated.partition)
}

/// The ranges cover the log without gaps, and exact counts are those of the log.
fn check_ranges(
    stated: &PartitionDeliveries,
    partition: &PartitionSnapshot,
    log: &LogRecords,
    aborted: &BTreeSet<Offset>,
) -> Result<(), String> {
    let (mut next, end) = (partition.log_start, partition.high_watermark);
    for range in &stated.ranges {
        if range.offsets.start != next || range.offsets.is_empty() {
            return Err(format!("no range begins at {next}"));
        }
        next = range.offsets.end;

        let counted = log
            .iter()
            .filter(|(id, counts)| **counts && range.offsets.contains(&id.0));
        let mut counted = counted.count() as u64;
        if stated.isolation != Some(Isolation::ReadCommitted) {
            counted += aborted.range(range.offsets.clone()).count() as u64;
        }
        if range.records < counted || stated.is_exact && range.records != counted {
            return Err(format!("{:?} has {counted} records", range.offsets));
        }
    }

    if next < end || next > end.max(partition.log_start) {
        return Err(format!("the ranges end at {next}, and the log at {end}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use klar_client::LinkId;
    use klar_protocol::messages::fetch::{
        FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchableTopicResponse,
        PartitionData,
    };
    use klar_protocol::records::BatchBuilder;
    use klar_protocol::request::RequestHeader;
    use klar_protocol::{ApiKey, WireWriter, response};

    use super::*;
    use crate::world::connections::ConnectionOwner;

    const VERSION: i16 = 13;
    const SENDER: BrokerId = BrokerId(1);
    const MEMBER: usize = 1;
    const OTHER_GROUPS_MEMBER: usize = 2;
    const GROUPLESS: usize = 3;

    fn new_checker() -> DeliveryChecker {
        let profile = crate::PROFILES
            .iter()
            .find(|profile| profile.name == "resets");
        let mut schedule = crate::plan(1, profile.unwrap());
        let compact = ("cleanup.policy".to_owned(), "compact".to_owned());
        schedule.topics[0].configs.push(compact);

        let mut checker = DeliveryChecker::new(&schedule).unwrap();
        let groups = [
            (MEMBER, "g".to_owned()),
            (OTHER_GROUPS_MEMBER, "h".to_owned()),
        ];
        checker.sniffer.groups = groups.into();
        checker
    }

    fn led_by(leader: BrokerId, epoch: i32) -> PartitionSnapshot {
        PartitionSnapshot {
            leader: Some(leader),
            leader_epoch: LeaderEpoch(epoch),
            ..PartitionSnapshot::default()
        }
    }

    /// A client fetches from `from` and receives the one record at `offset`, while the sender has this partition.
    fn fetch(
        checker: &mut DeliveryChecker,
        number: usize,
        (from, offset): (i64, i64),
        partition: PartitionSnapshot,
    ) {
        let header = RequestHeader {
            api_key: ApiKey::Fetch,
            api_version: VERSION,
            correlation_id: 0,
            client_id: None,
        };
        let request = FetchRequest {
            topics: vec![FetchTopic {
                partitions: vec![FetchPartition {
                    fetch_offset: from,
                    ..FetchPartition::default()
                }],
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        let mut writer = WireWriter::new();
        header.encode(&mut writer).unwrap();
        request.encode(&mut writer, VERSION).unwrap();
        let (id, link) = (ConnectionId(1), LinkId(0));
        let caller = ConnectionOwner::Client { number, link };
        checker
            .sniffer
            .on_request(id, caller, &writer.finish_value());

        let mut batch = BatchBuilder::new().base(Offset(offset), LeaderEpoch(0));
        batch.push(0, None, None, &[]);
        let fetched = FetchResponse {
            responses: vec![FetchableTopicResponse {
                partitions: vec![PartitionData {
                    records: Some(Bytes::from(batch.build().unwrap()).into()),
                    ..PartitionData::default()
                }],
                ..FetchableTopicResponse::default()
            }],
            ..FetchResponse::default()
        };
        let mut writer = WireWriter::new();
        response::encode_header(&mut writer, ApiKey::Fetch, VERSION, 0);
        fetched.encode(&mut writer, VERSION).unwrap();
        let frame = writer.finish_value();

        let topic = TopicSnapshot {
            partitions: vec![partition],
            ..TopicSnapshot::default()
        };
        checker.on_sent(START, SENDER, id, &frame, || {
            Some(Arc::new(vec![Arc::new(topic)]))
        });
        checker.sniffer.on_received(id, &frame);
    }

    /// Which of the offsets 0 to 3 count for the limit of the group `g`, in leader epoch 2.
    fn knowable(checker: &DeliveryChecker) -> Vec<i64> {
        let log = (0..4).map(|offset| ((Offset(offset), LeaderEpoch(0)), true));
        let key = ("g".to_owned(), TopicId::ZERO, PartitionIndex(0));
        let records = checker.knowable_records(&key, &led_by(SENDER, 2), &log.collect());
        records.iter().map(|(offset, _)| offset.0).collect()
    }

    #[test]
    fn a_reset_group_that_has_not_fetched_is_exempt_only_from_what_others_were_sent() {
        let mut checker = new_checker();
        fetch(&mut checker, GROUPLESS, (0, 0), led_by(SENDER, 2));
        fetch(&mut checker, OTHER_GROUPS_MEMBER, (2, 2), led_by(SENDER, 2));
        assert_eq!(knowable(&checker), [0, 1, 2, 3]);

        checker.sniffer.on_live_reset("g", false);
        assert_eq!(knowable(&checker), [1, 3]);

        fetch(&mut checker, MEMBER, (0, 0), led_by(SENDER, 2));
        assert_eq!(knowable(&checker), [0, 1, 2, 3]);
    }

    #[test]
    fn a_response_with_a_gap_is_exempt_unless_its_sender_led_in_the_present_epoch() {
        for (when_sent, expected) in [
            (led_by(SENDER, 2), &[0, 1, 2, 3][..]),
            (led_by(SENDER, 1), &[0, 3]),
            (led_by(BrokerId(2), 2), &[0, 3]),
        ] {
            let mut checker = new_checker();
            fetch(&mut checker, GROUPLESS, (1, 2), when_sent);
            assert_eq!(knowable(&checker), expected);
        }
    }
}
