//! The program that `klar check` runs in these tests: the test binary itself, as a producer or as a consumer that produces.
//!
//! It sends one request at a time and one record in each, so a fault always strikes the same record.

use std::fs::File;

use klar_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use klar_protocol::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use klar_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse,
};
use klar_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use klar_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use klar_protocol::records::BatchBuilder;
use klar_protocol::{ApiKey, ErrorCode, Item};
use serde::{Deserialize, Serialize};

use super::share_consumer::TestShareConsumer;
use crate::client::{Client, produce_request};
use crate::program::eventually;

pub const BEHAVIOUR_VARIABLE: &str = "KLAR_TEST_BEHAVIOUR";
/// The arguments that make the test binary run [`run`] and nothing else.
pub const ARGUMENTS: [&str; 4] = [
    "check::application::run",
    "--exact",
    "--ignored",
    "--nocapture",
];
/// The keys of the input, and those that a producer writes.
pub const KEYS: [&str; 6] = ["o1", "o2", "o3", "o4", "o5", "o6"];
pub const GROUP: &str = "billing";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProgramBehaviour {
    /// A producer without idempotence, which sends a record again if it gets no response.
    Retries,
    /// A producer that waits for ever if it gets no response.
    Hangs,
    /// A producer whose keys contain the number of its start.
    ChangesKeys,
    CommitsAfterWriting,
    CommitsBeforeWriting,
    /// A consumer that commits one record at its first start, and none at any other.
    CommitsOnlyOnce,
    /// These two are share consumers.
    AcceptsAfterWriting,
    AcceptsBeforeWriting,
}

#[test]
#[ignore = "this is the program that the tests of `klar check` start"]
fn run() {
    let Ok(behaviour) = std::env::var(BEHAVIOUR_VARIABLE) else {
        return;
    };
    let behaviour = serde_json::from_str(&behaviour).unwrap();
    // Each start leaves a file in the working directory, which klar does not clear between runs.
    let is_new = |number: &u32| File::create_new(format!("start-{number}")).is_ok();
    let start = (1..100).find(is_new).unwrap();
    let output = &mut connect_to_leader("invoices");
    match behaviour {
        ProgramBehaviour::Retries | ProgramBehaviour::Hangs => {
            for key in KEYS {
                write(output, key, behaviour);
            }
        }
        ProgramBehaviour::ChangesKeys => {
            for key in KEYS {
                write(output, &format!("{key}-{start}"), behaviour);
            }
        }
        ProgramBehaviour::AcceptsAfterWriting | ProgramBehaviour::AcceptsBeforeWriting => {
            let mut consumer = TestShareConsumer::join(format!("member-{start}"));
            loop {
                let (key, offset) = consumer.next_record();
                // The last acceptance always follows its write, like the last commit.
                let is_early =
                    behaviour == ProgramBehaviour::AcceptsBeforeWriting && key != KEYS[5];
                if is_early {
                    consumer.accept(offset);
                }
                write(output, &key, behaviour);
                if !is_early {
                    consumer.accept(offset);
                }
            }
        }
        _ => while consume(output, behaviour, start).is_none() {},
    }
}

/// Processes the input from the committed offset on. Returns `None` if the consumer was removed from its group.
fn consume(output: &mut Client, behaviour: ProgramBehaviour, start: u32) -> Option<()> {
    let mut member = GroupMembership::join(format!("member-{start}"));
    let (from, mut input) = (member.committed_offset(), Vec::new());
    let read = connect_to_leader("orders").read("orders", 0, from, |record| {
        let key = String::from_utf8(record.key.unwrap().to_vec()).unwrap();
        input.push((key, record.offset.0 + 1));
    });
    read.unwrap();
    for (key, next) in input {
        // The last commit always follows its write, or a slow write could come after klar has ended the run.
        let is_early = behaviour == ProgramBehaviour::CommitsBeforeWriting && key != KEYS[5];
        let is_skipped = behaviour == ProgramBehaviour::CommitsOnlyOnce && (start, next) != (1, 1);
        if is_early {
            member.commit(next)?;
        }
        write(output, &key, behaviour);
        if !is_early && !is_skipped {
            member.commit(next)?;
        }
    }
    Some(())
}

fn write(output: &mut Client, key: &str, behaviour: ProgramBehaviour) {
    let request = keyed_request(key);
    let response: ProduceResponse = loop {
        if let Some(response) = call(output, ApiKey::Produce, 9, &request) {
            break response;
        }
        eprintln!("no response for {key}");
        if behaviour == ProgramBehaviour::Hangs {
            loop {
                std::thread::park();
            }
        }
        *output = connect_to_leader("invoices");
    };
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    println!("wrote {key}");
}

fn keyed_request(key: &str) -> ProduceRequest {
    let mut batch = BatchBuilder::new();
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    batch.push(now as i64, Some(key.as_bytes()), Some(b"paid"), &[]);
    let mut request = produce_request("invoices", b"");
    request.topic_data[0].partition_data[0].records = Some(batch.build().unwrap().into());
    request
}

/// Returns `None` if the connection closes instead of the response.
pub fn call<T: Item>(
    client: &mut Client,
    api: ApiKey,
    version: i16,
    request: &impl Item,
) -> Option<T> {
    let response = client.call(api, version, |writer| {
        request.encode(writer, version).unwrap();
    });
    Some(T::decode(&mut response.ok()?, version).unwrap())
}

pub fn connect_to_any_broker() -> Client {
    let bootstrap = std::env::var("KAFKA_BOOTSTRAP_SERVERS").unwrap();
    Client::connect(bootstrap.split(',').next().unwrap()).unwrap()
}

/// Waits until the leader serves the topic, because a rejected write would move the fault to another record.
fn connect_to_leader(topic: &str) -> Client {
    eventually("a leader serves the topic", || {
        let mut leader = Client::connect(&connect_to_any_broker().try_leader(topic)?).unwrap();
        leader.try_read_all(topic).map(|_| leader)
    })
}

pub fn connect_to_coordinator() -> Option<Client> {
    let find = FindCoordinatorRequest {
        key: GROUP.into(),
        ..FindCoordinatorRequest::default()
    };
    let mut any = connect_to_any_broker();
    let found: FindCoordinatorResponse = call(&mut any, ApiKey::FindCoordinator, 3, &find)?;
    let address = (found.error_code == 0).then(|| format!("{}:{}", found.host, found.port));
    Some(Client::connect(&address?).unwrap())
}

/// The only member of its group, which therefore needs no assignment.
struct GroupMembership {
    coordinator: Client,
    id: String,
    epoch: i32,
}

impl GroupMembership {
    fn join(id: String) -> GroupMembership {
        let join = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: id.clone(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec!["orders".into()]),
            topic_partitions: Some(Vec::new()),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        eventually("the consumer joins its group", || {
            let mut coordinator = connect_to_coordinator()?;
            let joined: ConsumerGroupHeartbeatResponse =
                call(&mut coordinator, ApiKey::ConsumerGroupHeartbeat, 1, &join)?;
            (joined.error_code == 0).then(|| GroupMembership {
                coordinator,
                id: id.clone(),
                epoch: joined.member_epoch,
            })
        })
    }

    fn committed_offset(&mut self) -> i64 {
        let request = OffsetFetchRequest {
            group_id: GROUP.into(),
            topics: None,
            ..OffsetFetchRequest::default()
        };
        let response = eventually("the coordinator has the offsets", || {
            let response = call(&mut self.coordinator, ApiKey::OffsetFetch, 7, &request);
            response.filter(|response: &OffsetFetchResponse| response.error_code == 0)
        });
        let topic = response.topics.first();
        topic.map_or(0, |topic| topic.partitions[0].committed_offset)
    }

    /// Returns `None` if the member is no longer in the group.
    fn commit(&mut self, offset: i64) -> Option<()> {
        let request = OffsetCommitRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            generation_id_or_member_epoch: self.epoch,
            topics: vec![OffsetCommitRequestTopic {
                name: "orders".into(),
                partitions: vec![OffsetCommitRequestPartition {
                    committed_offset: offset,
                    ..OffsetCommitRequestPartition::default()
                }],
                ..OffsetCommitRequestTopic::default()
            }],
            ..OffsetCommitRequest::default()
        };
        eventually("the commit is accepted or refused", || {
            let response: OffsetCommitResponse =
                call(&mut self.coordinator, ApiKey::OffsetCommit, 9, &request)?;
            match response.topics[0].partitions[0].error_code {
                0 => Some(Some(())),
                code => {
                    let error = ErrorCode::from_code_or_unknown(code).name();
                    eprintln!("the commit failed with {error}");
                    (error == "UNKNOWN_MEMBER_ID").then_some(None)
                }
            }
        })
    }
}
