//! Transactions on whole brokers: who coordinates them, the responses to clients of each version, and what another
//! coordinator finishes.

use klar_base::ids::{BrokerId, ProducerEpoch, ProducerId};
use klar_model::{ClusterSnapshot, Durability, EventKind, TransactionState};
use klar_protocol::ErrorCode;
use klar_protocol::messages::add_offsets_to_txn::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse,
};
use klar_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
};
use klar_protocol::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TransactionState as Described,
};
use klar_protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use klar_protocol::messages::fetch::{FetchRequest, FetchResponse};
use klar_protocol::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use klar_protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use klar_protocol::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse,
};
use klar_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use klar_protocol::records::BatchBuilder;

use super::ask;
use super::cluster::{Client, TestCluster};
use super::rig::{fetch_request, produce_request};
use super::wall_clock::{HOUR_MS, OFFSETS_MS};

const TRANSACTION: i8 = 1;
const TIMEOUT_MS: i32 = 60_000;
/// The newest AddPartitionsToTxn version that clients send. Partition leaders send `LEADER_VERSION`.
pub const CLIENT_VERSION: i16 = 3;
const LEADER_VERSION: i16 = 5;

/// Producer id and epoch.
pub type Producer = (i64, i16);

impl TestCluster {
    pub fn transaction_coordinator(&mut self, at: BrokerId) -> BrokerId {
        let (error, found) = self.look_for_coordinator(at);
        assert_eq!(error, 0);
        found
    }

    /// Error, and who coordinates.
    pub fn look_for_coordinator(&mut self, at: BrokerId) -> (i16, BrokerId) {
        let client = self.connect(at);
        let request = FindCoordinatorRequest {
            key_type: TRANSACTION,
            coordinator_keys: vec!["x".to_owned()],
            ..FindCoordinatorRequest::default()
        };
        let answer: FindCoordinatorResponse = ask!(
            self,
            client,
            FindCoordinator,
            6,
            request,
            FindCoordinatorResponse
        );
        let found = &answer.coordinators[0];
        (found.error_code, BrokerId(found.node_id))
    }

    /// The state of the transaction, as whoever coordinates it now says.
    fn state_seen_from(&mut self, at: BrokerId) -> String {
        let (error, coordinator) = self.look_for_coordinator(at);
        if error != 0 {
            return String::new();
        }
        let client = self.connect(coordinator);
        self.described(client).transaction_state
    }

    /// Writes a record in the transaction; the error.
    pub fn write_in_transaction(&mut self, by: Producer, topic: &str) -> i16 {
        let leader = self.leader(BrokerId(1), topic).unwrap();
        self.write_in_transaction_at(leader, by, topic)
    }

    pub fn write_in_transaction_at(&mut self, leader: BrokerId, by: Producer, topic: &str) -> i16 {
        let client = self.connect(leader);
        let producer = (ProducerId(by.0), ProducerEpoch(by.1));
        let batch = BatchBuilder::new().transactional();
        let mut batch = batch.producer(producer.0, producer.1, 0);
        batch.push(self.now.as_ms(), None, Some(b"paid"), &[]);
        let records = batch.build().unwrap().into();
        let request = ProduceRequest {
            transactional_id: Some("x".to_owned()),
            ..produce_request(topic, 0, Some(records), -1)
        };
        let answer: ProduceResponse = ask!(self, client, Produce, 9, request, ProduceResponse);
        answer.responses[0].partition_responses[0].error_code
    }

    /// What a reader of committed records gets of a topic, and its last stable offset.
    fn read_committed(&mut self, topic: &str) -> (usize, i64) {
        let leader = self.leader(BrokerId(1), topic).unwrap();
        let client = self.connect(leader);
        let request = FetchRequest {
            isolation_level: 1,
            ..fetch_request(topic, 0, 0)
        };
        let answer: FetchResponse = ask!(self, client, Fetch, 12, request, FetchResponse);
        let partition = &answer.responses[0].partitions[0];
        let bytes = partition
            .records
            .as_ref()
            .map_or(0, |records| records.len());
        (bytes, partition.last_stable_offset)
    }

    pub fn begin(&mut self, client: Client, was: Producer) -> (i16, Producer) {
        let request = InitProducerIdRequest {
            transactional_id: Some("x".to_owned()),
            transaction_timeout_ms: TIMEOUT_MS,
            producer_id: was.0,
            producer_epoch: was.1,
            ..InitProducerIdRequest::default()
        };
        let answer: InitProducerIdResponse = ask!(
            self,
            client,
            InitProducerId,
            5,
            request,
            InitProducerIdResponse
        );
        let producer = (answer.producer_id, answer.producer_epoch);
        (answer.error_code, producer)
    }

    pub fn add_partition(
        &mut self,
        client: Client,
        by: Producer,
        topic: &str,
        version: i16,
    ) -> i16 {
        let topics = vec![AddPartitionsToTxnTopic {
            name: topic.to_owned(),
            partitions: vec![0],
        }];
        let request = if version > CLIENT_VERSION {
            verify(by, topics, false)
        } else {
            AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: "x".to_owned(),
                v3_and_below_producer_id: by.0,
                v3_and_below_producer_epoch: by.1,
                v3_and_below_topics: topics,
                ..AddPartitionsToTxnRequest::default()
            }
        };
        let answer: AddPartitionsToTxnResponse = ask!(
            self,
            client,
            AddPartitionsToTxn,
            version,
            request,
            AddPartitionsToTxnResponse
        );
        let batched = answer.results_by_transaction.into_iter();
        let mut results = batched.flat_map(|result| result.topic_results);
        let result = results.next();
        let result = result.or_else(|| answer.results_by_topic_v3_and_below.into_iter().next());
        result.unwrap().results_by_partition[0].partition_error_code
    }

    pub fn end_transaction(
        &mut self,
        client: Client,
        by: Producer,
        commits: bool,
    ) -> (i16, Producer) {
        let request = EndTxnRequest {
            transactional_id: "x".to_owned(),
            producer_id: by.0,
            producer_epoch: by.1,
            committed: commits,
        };
        let answer: EndTxnResponse = ask!(self, client, EndTxn, 5, request, EndTxnResponse);
        let producer = (answer.producer_id, answer.producer_epoch);
        (answer.error_code, producer)
    }

    pub fn described(&mut self, client: Client) -> Described {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec!["x".to_owned()],
        };
        let mut answer: DescribeTransactionsResponse = ask!(
            self,
            client,
            DescribeTransactions,
            0,
            request,
            DescribeTransactionsResponse
        );
        answer.transaction_states.remove(0)
    }

    fn listed(&mut self, client: Client, request: ListTransactionsRequest) -> Vec<String> {
        let answer: ListTransactionsResponse = ask!(
            self,
            client,
            ListTransactions,
            2,
            request,
            ListTransactionsResponse
        );
        assert_eq!(answer.error_code, 0);
        let states = answer.transaction_states.into_iter();
        states.map(|state| state.transactional_id).collect()
    }
}

fn verify(
    by: Producer,
    topics: Vec<AddPartitionsToTxnTopic>,
    verify_only: bool,
) -> AddPartitionsToTxnRequest {
    AddPartitionsToTxnRequest {
        transactions: vec![AddPartitionsToTxnTransaction {
            transactional_id: "x".to_owned(),
            producer_id: by.0,
            producer_epoch: by.1,
            verify_only,
            topics,
        }],
        ..AddPartitionsToTxnRequest::default()
    }
}

/// A standalone broker with a topic, and a client of it.
fn standalone() -> (TestCluster, Client) {
    let mut cluster = TestCluster::standalone();
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "orders", 1);
    assert_eq!(cluster.transaction_coordinator(BrokerId(1)), BrokerId(1));
    let client = cluster.connect(BrokerId(1));
    (cluster, client)
}

pub const NO_PRODUCER: Producer = (-1, -1);

#[test]
fn the_first_request_creates_the_topic_and_every_broker_names_the_same_coordinator() {
    let mut cluster = TestCluster::new(3, Durability::Os);
    cluster.wait_until_all_live();
    let found: Vec<BrokerId> = (1..=3)
        .map(|at| cluster.transaction_coordinator(BrokerId(at)))
        .collect();
    assert!(found.iter().all(|id| *id == found[0]));
    let topic = cluster.partition(BrokerId(1), "__transaction_state");
    assert_eq!(topic.unwrap().replica_nodes.len(), 3);
    let other = (1..=3).map(BrokerId).find(|id| *id != found[0]).unwrap();
    let client = cluster.connect(other);
    let not_here = ErrorCode::NotCoordinator.code();
    assert_eq!(cluster.begin(client, NO_PRODUCER), (not_here, NO_PRODUCER));
}

/// What coordinators write is not held to the limit of clients.
#[test]
fn transactions_begin_however_small_a_clients_batches_must_be() {
    let mut cluster = TestCluster::with_settings(&[("message.max.bytes", "100")]);
    cluster.wait_until_all_live();
    let coordinator = cluster.transaction_coordinator(BrokerId(1));
    let client = cluster.connect(coordinator);
    cluster.wait_for("a producer id", |cluster| {
        cluster.begin(client, NO_PRODUCER).0 == 0
    });
}

#[test]
fn a_transaction_is_described_listed_and_shown_while_it_is_open() {
    let (mut cluster, client) = standalone();
    let (code, by) = cluster.begin(client, NO_PRODUCER);
    assert_eq!((code, by.1), (0, 0));
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(
        cluster.add_partition(client, by, "none", CLIENT_VERSION),
        unknown
    );
    assert_eq!(
        cluster.add_partition(client, by, "orders", CLIENT_VERSION),
        0
    );
    let described = cluster.described(client);
    assert_eq!(described.transaction_state, "Ongoing");
    assert_eq!((described.producer_id, described.producer_epoch), by);
    assert_eq!(described.topics[0].topic, "orders");
    let filters = |state: &str, pattern: &str, duration| ListTransactionsRequest {
        state_filters: vec![state.to_owned()],
        transactional_id_pattern: Some(pattern.to_owned()),
        duration_filter: duration,
        ..ListTransactionsRequest::default()
    };
    for (state, pattern, duration_ms, listed) in [
        ("Ongoing", "x|y", -1, 1),
        ("Empty", "x", -1, 0),
        ("Ongoing", "y", -1, 0),
        ("Ongoing", "", 10_000, 0),
    ] {
        let found = cluster.listed(client, filters(state, pattern, duration_ms));
        assert_eq!(found.len(), listed, "{state} {pattern} {duration_ms}");
    }
    let shown = cluster.snapshot(BrokerId(1)).transactions;
    assert_eq!(shown.len(), 1);
    assert_eq!(shown[0].1.state, TransactionState::Ongoing);
    assert_eq!(shown[0].1.client_id, "test");
    assert_eq!(shown[0].1.partition_count, 1);
}

#[test]
fn leaders_add_a_partition_or_only_verify_that_it_belongs_to_the_transaction() {
    let (mut cluster, client) = standalone();
    cluster.create(BrokerId(1), "other", 1);
    let (_, by) = cluster.begin(client, NO_PRODUCER);
    assert_eq!(
        cluster.add_partition(client, by, "orders", LEADER_VERSION),
        0
    );
    let topics = ["orders", "other"].map(|name| AddPartitionsToTxnTopic {
        name: name.to_owned(),
        partitions: vec![0],
    });
    let request = verify(by, topics.to_vec(), true);
    let answer: AddPartitionsToTxnResponse = ask!(
        cluster,
        client,
        AddPartitionsToTxn,
        LEADER_VERSION,
        request,
        AddPartitionsToTxnResponse
    );
    let topics = answer.results_by_transaction[0].topic_results.iter();
    let codes: Vec<i16> = topics
        .map(|topic| topic.results_by_partition[0].partition_error_code)
        .collect();
    assert_eq!(codes, [0, ErrorCode::TransactionAbortable.code()]);
}

#[test]
fn a_fenced_producer_gets_the_error_code_of_its_version() {
    let (mut cluster, client) = standalone();
    let (_, old) = cluster.begin(client, NO_PRODUCER);
    let (code, new) = cluster.begin(client, NO_PRODUCER);
    assert_eq!((code, new), (0, (old.0, old.1 + 1)));
    let fenced = |(_, kind): &(BrokerId, EventKind)| {
        matches!(kind, EventKind::ProducerFenced { partitions: 0, .. })
    };
    assert!(cluster.emitted.iter().any(fenced));
    for (version, code) in [
        (1, ErrorCode::InvalidProducerEpoch),
        (CLIENT_VERSION, ErrorCode::ProducerFenced),
        (LEADER_VERSION, ErrorCode::ProducerFenced),
    ] {
        let refused = cluster.add_partition(client, old, "orders", version);
        assert_eq!(refused, code.code(), "version {version}");
    }
    let fenced = ErrorCode::ProducerFenced.code();
    assert_eq!(cluster.end_transaction(client, old, true).0, fenced);
    assert_eq!(cluster.begin(client, old).0, fenced);
}

#[test]
fn offsets_of_a_group_join_a_transaction_before_anybody_looked_for_the_groups_coordinator() {
    let (mut cluster, client) = standalone();
    let (_, by) = cluster.begin(client, NO_PRODUCER);
    let request = AddOffsetsToTxnRequest {
        transactional_id: "x".to_owned(),
        producer_id: by.0,
        producer_epoch: by.1,
        group_id: "g".to_owned(),
    };
    let answer: AddOffsetsToTxnResponse = ask!(
        cluster,
        client,
        AddOffsetsToTxn,
        CLIENT_VERSION,
        request,
        AddOffsetsToTxnResponse
    );
    assert_eq!(answer.error_code, 0);
    let described = cluster.described(client);
    assert_eq!(described.topics[0].topic, "__consumer_offsets");
}

#[test]
fn an_open_transaction_survives_its_coordinator() {
    let mut cluster = TestCluster::new(3, Durability::Os);
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "orders", 3);
    let first = cluster.transaction_coordinator(BrokerId(1));
    let client = cluster.connect(first);
    let (_, by) = cluster.begin(client, NO_PRODUCER);
    assert_eq!(
        cluster.add_partition(client, by, "orders", CLIENT_VERSION),
        0
    );
    cluster.kill(first);
    let other = (1..=3).map(BrokerId).find(|id| *id != first).unwrap();
    cluster.wait_for("another coordinates", |cluster| {
        cluster.transaction_coordinator(other) != first
    });
    let next = cluster.transaction_coordinator(other);
    let client = cluster.connect(next);
    cluster.wait_for("it has read its transactions", |cluster| {
        cluster.described(client).error_code == 0
    });
    let described = cluster.described(client);
    assert_eq!(described.transaction_state, "Ongoing");
    assert_eq!((described.producer_id, described.producer_epoch), by);
}

#[test]
fn bad_requests_are_refused_before_anybody_coordinates() {
    let mut cluster = TestCluster::standalone();
    cluster.wait_until_all_live();
    let client = cluster.connect(BrokerId(1));
    for (id, timeout_ms, code) in [
        ("", TIMEOUT_MS, ErrorCode::InvalidRequest),
        ("x", 0, ErrorCode::InvalidTransactionTimeout),
        ("x", 900_001, ErrorCode::InvalidTransactionTimeout),
    ] {
        let request = InitProducerIdRequest {
            transactional_id: Some(id.to_owned()),
            transaction_timeout_ms: timeout_ms,
            ..InitProducerIdRequest::default()
        };
        let answer: InitProducerIdResponse = ask!(
            cluster,
            client,
            InitProducerId,
            5,
            request,
            InitProducerIdResponse
        );
        assert_eq!(answer.error_code, code.code(), "{id} {timeout_ms}");
    }
}

/// Three brokers, who coordinates the transaction, and a topic of one replica that another broker has.
fn with_a_topic_elsewhere() -> (TestCluster, BrokerId, String) {
    let mut cluster = TestCluster::new(3, Durability::Os);
    cluster.wait_until_all_live();
    let coordinator = cluster.transaction_coordinator(BrokerId(1));
    for number in 0..9 {
        let topic = format!("t{number}");
        cluster.create(BrokerId(1), &topic, 1);
        cluster.wait_for("it is led", |cluster| {
            cluster.leader(BrokerId(1), &topic).is_some()
        });
        if cluster.leader(BrokerId(1), &topic) != Some(coordinator) {
            return (cluster, coordinator, topic);
        }
    }
    panic!("{coordinator} leads every topic");
}

#[test]
fn a_commit_reaches_the_partition_of_another_broker() {
    let (mut cluster, coordinator, topic) = with_a_topic_elsewhere();
    let client = cluster.connect(coordinator);
    let (_, by) = cluster.begin(client, NO_PRODUCER);
    assert_eq!(cluster.add_partition(client, by, &topic, CLIENT_VERSION), 0);
    assert_eq!(cluster.write_in_transaction(by, &topic), 0);
    assert_eq!(cluster.read_committed(&topic), (0, 0));
    let (code, next) = cluster.end_transaction(client, by, true);
    assert_eq!((code, next), (0, (by.0, by.1 + 1)));
    // What comes before the markers are written waits for them.
    assert_eq!(
        cluster.add_partition(client, next, &topic, CLIENT_VERSION),
        0
    );
    let (bytes, last_stable) = cluster.read_committed(&topic);
    assert!(bytes > 0);
    assert_eq!(last_stable, 2, "the record and the marker");

    let leader = cluster.leader(coordinator, &topic).unwrap();
    let connections = cluster.snapshot(leader).connections;
    let fetched = connections
        .iter()
        .flat_map(|one| &one.contact.activity.fetched);
    let records: u64 = fetched.map(|topic| topic.records).sum();
    assert_eq!(records, 1, "the marker is no fetched record");
    assert_eq!(cluster.snapshot(leader).totals.records_out, 1);
}

#[test]
fn the_next_coordinator_writes_the_markers_of_a_decided_transaction() {
    let (mut cluster, coordinator, topic) = with_a_topic_elsewhere();
    let client = cluster.connect(coordinator);
    let (_, by) = cluster.begin(client, NO_PRODUCER);
    assert_eq!(cluster.add_partition(client, by, &topic, CLIENT_VERSION), 0);
    assert_eq!(cluster.write_in_transaction(by, &topic), 0);
    let leader = cluster.leader(BrokerId(1), &topic).unwrap();
    cluster.kill(leader);
    cluster.wait_for("the others agree that it is gone", |cluster| {
        cluster.leader(coordinator, &topic).is_none()
    });
    assert_eq!(cluster.end_transaction(client, by, true).0, 0);
    cluster.pass_ms(500);
    assert_eq!(cluster.state_seen_from(coordinator), "PrepareCommit");
    cluster.kill(coordinator);
    cluster.start(leader);
    cluster.wait_for("another coordinator ends it", |cluster| {
        let (error, next) = cluster.look_for_coordinator(leader);
        error == 0 && next != coordinator && {
            let client = cluster.connect(next);
            cluster.described(client).transaction_state == "CompleteCommit"
        }
    });
}

#[test]
fn an_open_transaction_is_aborted_after_its_timeout() {
    let (mut cluster, coordinator, topic) = with_a_topic_elsewhere();
    let client = cluster.connect(coordinator);
    let (_, by) = cluster.begin(client, NO_PRODUCER);
    assert_eq!(cluster.add_partition(client, by, &topic, CLIENT_VERSION), 0);
    assert_eq!(cluster.write_in_transaction(by, &topic), 0);
    cluster.pass_ms(i64::from(TIMEOUT_MS) + 1_000);
    assert_eq!(cluster.state_seen_from(coordinator), "CompleteAbort");
    let aborted = |(_, kind): &(BrokerId, EventKind)| {
        matches!(kind, EventKind::TransactionAborted { partitions: 1, .. })
    };
    assert!(cluster.emitted.iter().any(aborted));
    let late = cluster.end_transaction(client, by, true).0;
    assert_eq!(late, ErrorCode::InvalidTxnState.code());
}

/// A standalone broker whose transaction has just begun, with the wall clock so far ahead.
fn with_an_open_transaction(offset_ms: i64) -> TestCluster {
    let (mut cluster, client) = standalone();
    cluster.set_wall_offset_ms(offset_ms);
    let (_, by) = cluster.begin(client, NO_PRODUCER);
    let before = cluster.wall_time();
    assert_eq!(
        cluster.add_partition(client, by, "orders", CLIENT_VERSION),
        0
    );
    let began_ms = cluster.described(client).transaction_start_time_ms;
    assert!((before.as_ms()..=cluster.wall_time().as_ms()).contains(&began_ms));
    cluster
}

fn assert_times_out_after(cluster: &mut TestCluster, ms: i64) {
    cluster.pass_ms(ms - 1_000);
    assert_eq!(cluster.state_seen_from(BrokerId(1)), "Ongoing");
    cluster.pass_ms(2_000);
    assert_eq!(cluster.state_seen_from(BrokerId(1)), "CompleteAbort");
}

#[test]
fn a_transaction_times_out_by_cluster_time_wherever_the_wall_clock_goes() {
    for offset_ms in OFFSETS_MS {
        let mut cluster = with_an_open_transaction(0);
        cluster.set_wall_offset_ms(offset_ms);
        assert_times_out_after(&mut cluster, TIMEOUT_MS.into());
    }
}

#[test]
fn a_transaction_keeps_its_start_through_a_pause() {
    let mut cluster = with_an_open_transaction(0);
    let client = cluster.connect(BrokerId(1));
    let began_ms = cluster.described(client).transaction_start_time_ms;

    cluster.pass_ms(10);
    cluster.set_wall_offset_ms(HOUR_MS);
    assert_eq!(
        cluster.described(client).transaction_start_time_ms,
        began_ms
    );
}

#[test]
fn a_snapshot_dates_a_loaded_transaction_by_its_stored_start() {
    let (mut cluster, id) = (with_an_open_transaction(0), BrokerId(1));
    let client = cluster.connect(id);
    let began_ms = cluster.described(client).transaction_start_time_ms;

    cluster.pass_ms(10);
    cluster.set_wall_offset_ms(8_000);
    cluster.kill(id);
    cluster.start(id);
    cluster.wait_for("the transaction is loaded", |cluster| {
        !cluster.snapshot(id).transactions.is_empty()
    });

    let loaded = cluster.snapshot(id);
    let snapshot = ClusterSnapshot {
        brokers: vec![(*loaded.broker).clone()],
        ..ClusterSnapshot::default()
    };
    let began = loaded.transactions[0].1.began.unwrap();
    assert_eq!(snapshot.coordinator_wall_time(id, began).as_ms(), began_ms);
}

#[test]
fn the_next_coordinator_counts_a_timeout_from_the_stored_wall_clock_time() {
    // The wall clock at the transaction's start, at the restart 20 s later, and what is left of the timeout.
    for (first_ms, second_ms, left_ms) in [
        (HOUR_MS, HOUR_MS, 40_000),
        (-HOUR_MS, -HOUR_MS, 40_000),
        (HOUR_MS, HOUR_MS + 10_000, 30_000),
        (0, -HOUR_MS, 60_000),
    ] {
        let mut cluster = with_an_open_transaction(first_ms);
        cluster.pass_ms(20_000);
        cluster.kill(BrokerId(1));
        cluster.set_wall_offset_ms(second_ms);
        cluster.start(BrokerId(1));
        assert_times_out_after(&mut cluster, left_ms);
    }
}
