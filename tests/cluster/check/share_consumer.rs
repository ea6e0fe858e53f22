//! The share consumer of the checked program. It holds one record at a time, so a fault always strikes the same record.

use klar_base::ids::TopicId;
use klar_protocol::ApiKey;
use klar_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse,
};
use klar_protocol::messages::share_fetch::{
    FetchPartition, FetchTopic, ShareFetchRequest, ShareFetchResponse,
};
use klar_protocol::messages::share_group_describe::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use klar_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};

use super::application::{GROUP, KEYS, call, connect_to_any_broker, connect_to_coordinator};
use crate::client::Client;
use crate::program::eventually;

const RECORD_LIMIT: i8 = 1;
const ACCEPT: i8 = 1;

pub struct TestShareConsumer {
    id: String,
    topic_id: TopicId,
    leader: Client,
    /// The epoch of the next request in the share session.
    epoch: i32,
}

/// This reads nothing, because klar would take the program for a consumer that has read all its input.
fn connect_to_input() -> Client {
    let address = eventually("the input has a leader", || {
        connect_to_any_broker().try_leader("orders")
    });
    Client::connect(&address).unwrap()
}

impl TestShareConsumer {
    pub fn join(id: String) -> TestShareConsumer {
        let join = ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: id.clone(),
            subscribed_topic_names: Some(vec!["orders".into()]),
            ..ShareGroupHeartbeatRequest::default()
        };
        let describe = ShareGroupDescribeRequest {
            group_ids: vec![GROUP.into()],
            ..ShareGroupDescribeRequest::default()
        };
        let topic_id = eventually("the share consumer is assigned the input", || {
            let coordinator = &mut connect_to_coordinator(GROUP)?;
            let joined: ShareGroupHeartbeatResponse =
                call(coordinator, ApiKey::ShareGroupHeartbeat, 1, &join)?;
            let described: ShareGroupDescribeResponse =
                call(coordinator, ApiKey::ShareGroupDescribe, 1, &describe)?;
            let members = &described.groups[0].members;
            assert!(members.len() <= 1, "klar left a dead member: {members:?}");
            Some(joined.assignment?.topic_partitions.first()?.topic_id)
        });
        TestShareConsumer {
            id,
            topic_id,
            leader: connect_to_input(),
            epoch: 0,
        }
    }

    /// Waits for a record, and returns its key and offset.
    pub fn next_record(&mut self) -> (String, i64) {
        loop {
            let request = ShareFetchRequest {
                group_id: Some(GROUP.into()),
                member_id: Some(self.id.clone()),
                share_session_epoch: self.epoch,
                max_wait_ms: 500,
                min_bytes: 1,
                max_records: 1,
                batch_size: 1,
                share_acquire_mode: RECORD_LIMIT,
                topics: vec![FetchTopic {
                    topic_id: self.topic_id,
                    partitions: vec![FetchPartition::default()],
                }],
                ..ShareFetchRequest::default()
            };
            let response: Option<ShareFetchResponse> =
                call(&mut self.leader, ApiKey::ShareFetch, 2, &request);
            self.advance_session(response.as_ref().map(|response| response.error_code));
            let topics = response.iter().flat_map(|response| &response.responses);
            let partitions = topics.flat_map(|topic| &topic.partitions);
            if let Some(acquired) = partitions.flat_map(|data| &data.acquired_records).next() {
                let offset = acquired.first_offset;
                return (KEYS[offset as usize].to_owned(), offset);
            }
        }
    }

    /// Tries once. If that fails, the record is delivered again.
    pub fn accept(&mut self, offset: i64) {
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.epoch,
            topics: vec![AcknowledgeTopic {
                topic_id: self.topic_id,
                partitions: vec![AcknowledgePartition {
                    partition_index: 0,
                    acknowledgement_batches: vec![AcknowledgementBatch {
                        first_offset: offset,
                        last_offset: offset,
                        acknowledge_types: vec![ACCEPT],
                    }],
                }],
            }],
            ..ShareAcknowledgeRequest::default()
        };
        let response: Option<ShareAcknowledgeResponse> =
            call(&mut self.leader, ApiKey::ShareAcknowledge, 2, &request);
        self.advance_session(response.map(|response| response.error_code));
    }

    fn advance_session(&mut self, error_code: Option<i16>) {
        if error_code == Some(0) {
            self.epoch += 1;
        } else {
            (self.leader, self.epoch) = (connect_to_input(), 0);
        }
    }
}
