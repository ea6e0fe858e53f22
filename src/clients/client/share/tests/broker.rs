//! Mock brokers for one share group. They check session epochs and the order of acknowledgements as Kafka does, never
//! wait for records, and have locks that expire only when a test says so.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use klar_base::ids::TopicId;
use klar_protocol::messages::*;
use klar_protocol::{ApiKey, ErrorCode, WireReader, WireWriter};

use crate::tests::MockCluster;

/// The partition, the first and last offset, and the type's code.
pub type SeenAcknowledgement = (i32, i64, i64, i8);

#[derive(Default)]
pub struct MockShareGroup {
    /// The next epoch and the partitions of each broker's session.
    pub sessions: BTreeMap<i32, (i32, BTreeSet<i32>)>,
    /// The broker that has locked each partition and offset.
    pub locks: BTreeMap<(i32, i64), i32>,
    completed: BTreeSet<(i32, i64)>,
    delivery_counts: BTreeMap<(i32, i64), i16>,
    /// Errors for the partitions of the next acknowledgements.
    pub acknowledge_errors: VecDeque<ErrorCode>,
    pub acknowledged: Vec<SeenAcknowledgement>,
    /// The broker, the session epoch and, for a fetch, the wait of each request.
    pub requests: Vec<(i32, i32, Option<i32>)>,
    /// The member epoch of each heartbeat, and whether it had the subscription.
    pub heartbeats: Vec<(i32, bool)>,
    pub configs: Vec<incremental_alter_configs::AlterConfigsResource>,
    pub start_offsets: BTreeMap<(String, i32), i64>,
}

impl MockShareGroup {
    fn advance_session(&mut self, me: i32, epoch: i32, wait_ms: Option<i32>) -> ErrorCode {
        self.requests.push((me, epoch, wait_ms));
        if epoch == 0 && wait_ms.is_some() {
            self.sessions.insert(me, (0, BTreeSet::new()));
        }
        match self.sessions.get_mut(&me) {
            None => ErrorCode::ShareSessionNotFound,
            Some((next, _)) if epoch != -1 && epoch != *next => ErrorCode::InvalidShareSessionEpoch,
            Some((next, _)) => {
                *next += 1;
                ErrorCode::None
            }
        }
    }

    fn acknowledge(&mut self, me: i32, ranges: Vec<SeenAcknowledgement>) -> i16 {
        assert!(ranges.windows(2).all(|pair| pair[0].2 < pair[1].1));
        let mut error = ErrorCode::None;
        for (partition, first, last, code) in ranges {
            self.acknowledged.push((partition, first, last, code));
            if let Some(error) = self.acknowledge_errors.pop_front() {
                return error.code();
            }
            for key in (first..=last).take(1_000).map(|offset| (partition, offset)) {
                if self.locks.get(&key) != Some(&me) {
                    error = ErrorCode::InvalidRecordState;
                } else if code != 4 {
                    self.locks.remove(&key);
                    self.completed.extend((code != 2).then_some(key));
                }
            }
        }
        error.code()
    }
}

impl MockCluster {
    /// Handles a request of a share group, whose topic is the cluster's first.
    pub fn handle_share(
        &mut self,
        me: i32,
        (key, version): (ApiKey, i16),
        r: &mut WireReader,
        w: &mut WireWriter,
    ) {
        let scripted = self
            .group
            .errors
            .get_mut(&key)
            .and_then(VecDeque::pop_front);
        let written = match key {
            ApiKey::ShareGroupHeartbeat => self
                .share_heartbeat(me, r, version, scripted)
                .encode(w, version),
            ApiKey::ShareFetch => self
                .share_fetch(me, r, version, scripted)
                .encode(w, version),
            ApiKey::ShareAcknowledge => self.share_acknowledge(me, r, version).encode(w, version),
            ApiKey::AlterShareGroupOffsets => {
                self.alter_share_offsets(r, scripted).encode(w, version)
            }
            ApiKey::DeleteShareGroupOffsets => self.delete_share_offsets(r).encode(w, version),
            ApiKey::IncrementalAlterConfigs => {
                self.alter_configs(r, version, scripted).encode(w, version)
            }
            other => panic!("{other:?} is not scripted"),
        };
        written.unwrap();
    }

    fn share_topic(&self) -> (TopicId, &Vec<Vec<Vec<u8>>>, &str) {
        let (name, logs) = self.topics.first_key_value().unwrap();
        (MockCluster::id_of(name), logs, name)
    }

    fn share_heartbeat(
        &mut self,
        me: i32,
        r: &mut WireReader,
        version: i16,
        scripted: Option<ErrorCode>,
    ) -> share_group_heartbeat::ShareGroupHeartbeatResponse {
        use share_group_heartbeat::*;
        let request = ShareGroupHeartbeatRequest::decode(r, version).unwrap();
        let is_full = request.subscribed_topic_names.is_some();
        self.share.heartbeats.push((request.member_epoch, is_full));
        let elsewhere = (me != self.group.broker).then_some(ErrorCode::NotCoordinator);
        let (topic_id, logs, _) = self.share_topic();
        let partitions = (0..logs.len() as i32).collect();
        ShareGroupHeartbeatResponse {
            error_code: scripted.or(elsewhere).map_or(0, ErrorCode::code),
            member_epoch: if request.member_epoch < 0 { -1 } else { 7 },
            heartbeat_interval_ms: 5_000,
            assignment: is_full.then(|| Assignment {
                topic_partitions: vec![TopicPartitions {
                    topic_id,
                    partitions,
                }],
            }),
            ..Default::default()
        }
    }

    fn share_fetch(
        &mut self,
        me: i32,
        r: &mut WireReader,
        version: i16,
        scripted: Option<ErrorCode>,
    ) -> share_fetch::ShareFetchResponse {
        use share_fetch::*;
        let request = ShareFetchRequest::decode(r, version).unwrap();
        let epoch = request.share_session_epoch;
        let error = self
            .share
            .advance_session(me, epoch, Some(request.max_wait_ms));
        let mut response = ShareFetchResponse {
            error_code: scripted.unwrap_or(error).code(),
            acquisition_lock_timeout_ms: 30_000,
            ..Default::default()
        };
        if response.error_code != 0 {
            return response;
        }
        let mut acknowledged = BTreeMap::new();
        for named in request
            .topics
            .into_iter()
            .flat_map(|topic| topic.partitions)
        {
            assert!(epoch > 0 || named.acknowledgement_batches.is_empty());
            let index = named.partition_index;
            let ranges = named.acknowledgement_batches.iter();
            let ranges =
                ranges.map(|b| (index, b.first_offset, b.last_offset, b.acknowledge_types[0]));
            acknowledged.insert(index, self.share.acknowledge(me, ranges.collect()));
        }
        let (_, session) = self.share.sessions.get_mut(&me).unwrap();
        session.extend(acknowledged.keys());
        for forgotten in request.forgotten_topics_data {
            session.retain(|index| !forgotten.partitions.contains(index));
        }
        let mut room = request.max_records as usize;
        let partitions = session.clone().into_iter().map(|index| PartitionData {
            acknowledge_error_code: acknowledged.get(&index).copied().unwrap_or(0),
            ..self.acquire(me, index, &mut room)
        });
        let partitions = partitions.collect();
        let topic_id = self.share_topic().0;
        response.responses = vec![ShareFetchableTopicResponse {
            topic_id,
            partitions,
        }];
        response
    }

    /// Responds with the whole log, and acquires the first available offsets.
    fn acquire(&mut self, me: i32, index: i32, room: &mut usize) -> share_fetch::PartitionData {
        let mut data = share_fetch::PartitionData {
            partition_index: index,
            ..Default::default()
        };
        let (_, logs, name) = self.share_topic();
        let Some(log) = logs
            .get(index as usize)
            .filter(|_| self.leader(index) == me)
        else {
            data.error_code = ErrorCode::NotLeaderOrFollower.code();
            return data;
        };
        data.records = Bytes::from(log.concat()).into();
        let end = self.log_end(name, index);
        let share = &mut self.share;
        for key in (0..end).map(|offset| (index, offset)) {
            if *room > 0 && !share.completed.contains(&key) && !share.locks.contains_key(&key) {
                *room -= 1;
                share.locks.insert(key, me);
                let count = share.delivery_counts.entry(key).or_default();
                *count += 1;
                data.acquired_records.push(share_fetch::AcquiredRecords {
                    first_offset: key.1,
                    last_offset: key.1,
                    delivery_count: *count,
                });
            }
        }
        data
    }

    fn share_acknowledge(
        &mut self,
        me: i32,
        r: &mut WireReader,
        version: i16,
    ) -> share_acknowledge::ShareAcknowledgeResponse {
        use share_acknowledge::*;
        let request = ShareAcknowledgeRequest::decode(r, version).unwrap();
        let epoch = request.share_session_epoch;
        let mut response = ShareAcknowledgeResponse {
            error_code: self.share.advance_session(me, epoch, None).code(),
            ..Default::default()
        };
        if response.error_code != 0 {
            return response;
        }
        for topic in request.topics {
            let partitions = topic.partitions.iter().map(|named| {
                let index = named.partition_index;
                let ranges = named.acknowledgement_batches.iter();
                let ranges: Vec<_> = ranges
                    .map(|b| (index, b.first_offset, b.last_offset, b.acknowledge_types[0]))
                    .collect();
                assert!(request.is_renew_ack || ranges.iter().all(|range| range.3 != 4));
                PartitionData {
                    partition_index: index,
                    error_code: self.share.acknowledge(me, ranges),
                    ..Default::default()
                }
            });
            response.responses.push(ShareAcknowledgeTopicResponse {
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            });
        }
        if epoch == -1 {
            self.share.sessions.remove(&me);
            self.share.locks.retain(|_, broker| *broker != me);
        }
        response
    }

    fn alter_share_offsets(
        &mut self,
        r: &mut WireReader,
        scripted: Option<ErrorCode>,
    ) -> alter_share_group_offsets::AlterShareGroupOffsetsResponse {
        use alter_share_group_offsets::*;
        let mut response = AlterShareGroupOffsetsResponse {
            error_code: scripted.map_or(0, ErrorCode::code),
            ..Default::default()
        };
        for topic in AlterShareGroupOffsetsRequest::decode(r, 0).unwrap().topics {
            let partitions = topic.partitions.iter().map(|named| {
                let key = (topic.topic_name.clone(), named.partition_index);
                let is_known = self.knows(&key.0, key.1);
                let is_stored = is_known && scripted.is_none();
                self.share
                    .start_offsets
                    .extend(is_stored.then_some((key, named.start_offset)));
                AlterShareGroupOffsetsResponsePartition {
                    partition_index: named.partition_index,
                    error_code: if is_known { 0 } else { 3 },
                    error_message: None,
                }
            });
            response
                .responses
                .push(AlterShareGroupOffsetsResponseTopic {
                    partitions: partitions.collect(),
                    topic_name: topic.topic_name,
                    topic_id: TopicId::ZERO,
                });
        }
        response
    }

    fn delete_share_offsets(
        &mut self,
        r: &mut WireReader,
    ) -> delete_share_group_offsets::DeleteShareGroupOffsetsResponse {
        use delete_share_group_offsets::*;
        let mut response = DeleteShareGroupOffsetsResponse::default();
        for topic in DeleteShareGroupOffsetsRequest::decode(r, 0).unwrap().topics {
            let offsets = &mut self.share.start_offsets;
            let before = offsets.len();
            offsets.retain(|(name, _), _| *name != topic.topic_name);
            let is_missing = offsets.len() == before;
            response
                .responses
                .push(DeleteShareGroupOffsetsResponseTopic {
                    topic_name: topic.topic_name,
                    topic_id: TopicId::ZERO,
                    error_code: if is_missing { 3 } else { 0 },
                    error_message: is_missing.then(|| "There is no offset to delete.".to_owned()),
                });
        }
        response
    }

    fn alter_configs(
        &mut self,
        r: &mut WireReader,
        version: i16,
        scripted: Option<ErrorCode>,
    ) -> incremental_alter_configs::IncrementalAlterConfigsResponse {
        use incremental_alter_configs::*;
        self.share.configs = IncrementalAlterConfigsRequest::decode(r, version)
            .unwrap()
            .resources;
        IncrementalAlterConfigsResponse {
            throttle_time_ms: 0,
            responses: vec![AlterConfigsResourceResponse {
                error_code: scripted.map_or(0, ErrorCode::code),
                error_message: scripted.map(|_| "The value is too small.".to_owned()),
                ..Default::default()
            }],
        }
    }
}
