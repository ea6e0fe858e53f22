//! Transactions of klar's own clients, against a scripted coordinator and on virtual time.

use std::collections::{BTreeMap, VecDeque};

use klar_base::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId};
use klar_model::{Isolation, ProducerSettings};
use klar_protocol::messages::*;
use klar_protocol::records::BatchBuilder;
use klar_protocol::{ApiKey, ErrorCode, WireReader, WireWriter};

use super::tests::{ClientRig, MockCluster, client_config, record};
use super::*;

const PRODUCER_ID: i64 = 500;

/// A coordinator with one transactional id, which writes markers by itself.
#[derive(Debug, Default)]
pub struct MockTxnCoordinator {
    pub epoch: i16,
    /// Errors for the next requests of an API.
    errors: BTreeMap<ApiKey, VecDeque<ErrorCode>>,
    /// How transactions ended: true is a commit.
    ends: Vec<bool>,
    spans: Vec<MockTxnSpan>,
    offsets: Vec<((String, i32), i64)>,
    /// Fetch responses go beyond the last stable offset, which no broker may do.
    pub leaks: bool,
}

/// What one transaction has in one partition.
#[derive(Debug)]
struct MockTxnSpan {
    topic: String,
    partition: i32,
    first: i64,
    marker: Option<(i64, bool)>,
}

impl MockTxnCoordinator {
    fn error(&mut self, key: ApiKey) -> Option<ErrorCode> {
        self.errors.get_mut(&key)?.pop_front()
    }

    fn fail_next(&mut self, key: ApiKey, errors: &[ErrorCode]) {
        self.errors.insert(key, errors.iter().copied().collect());
    }

    pub fn wrote(&mut self, topic: &str, partition: i32, at: i64) {
        let same =
            |s: &MockTxnSpan| s.topic == topic && s.partition == partition && s.marker.is_none();
        if !self.spans.iter().any(same) {
            self.spans.push(MockTxnSpan {
                topic: topic.to_owned(),
                partition,
                first: at,
                marker: None,
            });
        }
    }

    fn of<'a>(&'a self, topic: &'a str, partition: i32) -> impl Iterator<Item = &'a MockTxnSpan> {
        let spans = self.spans.iter();
        spans.filter(move |s| s.topic == topic && s.partition == partition)
    }

    pub fn last_stable(&self, topic: &str, partition: i32, end: i64) -> i64 {
        let open = self.of(topic, partition).filter(|s| s.marker.is_none());
        open.map(|s| s.first).min().unwrap_or(end)
    }

    pub fn aborted(
        &self,
        topic: &str,
        partition: i32,
        from: i64,
    ) -> Vec<fetch::AbortedTransaction> {
        let aborted = |s: &&MockTxnSpan| matches!(s.marker, Some((at, false)) if at >= from);
        let listed = |s: &MockTxnSpan| fetch::AbortedTransaction {
            producer_id: PRODUCER_ID,
            first_offset: s.first,
        };
        // Unsorted, because sorting is the consumer's job.
        let mut all: Vec<_> = self.of(topic, partition).filter(aborted).collect();
        all.reverse();
        all.into_iter().map(listed).collect()
    }
}

impl MockCluster {
    pub fn begin_producer(&mut self) -> init_producer_id::InitProducerIdResponse {
        if let Some(error) = self.coordinator.error(ApiKey::InitProducerId) {
            return init_producer_id::InitProducerIdResponse {
                error_code: error.code(),
                ..Default::default()
            };
        }
        self.end_spans(false);
        self.coordinator.epoch += 1;
        init_producer_id::InitProducerIdResponse {
            producer_id: PRODUCER_ID,
            producer_epoch: self.coordinator.epoch,
            ..Default::default()
        }
    }

    fn end_spans(&mut self, commit: bool) {
        let epoch = ProducerEpoch(self.coordinator.epoch);
        let mut spans = std::mem::take(&mut self.coordinator.spans);
        for span in spans.iter_mut().filter(|span| span.marker.is_none()) {
            let end = self.log_end(&span.topic, span.partition);
            let mut marker = BatchBuilder::new()
                .base(Offset(end), LeaderEpoch(0))
                .producer(ProducerId(PRODUCER_ID), epoch, -1)
                .transactional()
                .control();
            marker.push(0, Some(&[0, 0, 0, u8::from(commit)]), Some(&[0; 6]), &[]);
            let log = self.topics.get_mut(&span.topic).unwrap();
            log[span.partition as usize].push(marker.build().unwrap());
            span.marker = Some((end, commit));
        }
        self.coordinator.spans = spans;
        let offsets = std::mem::take(&mut self.coordinator.offsets);
        if commit {
            self.group.committed.extend(offsets);
        }
    }

    pub fn end_transaction(&mut self, r: &mut WireReader, w: &mut WireWriter, version: i16) {
        let asked = end_txn::EndTxnRequest::decode(r, version).unwrap();
        let last = self.coordinator.ends.last().copied();
        let error = if let Some(error) = self.coordinator.error(ApiKey::EndTxn) {
            error
        } else if asked.producer_epoch == self.coordinator.epoch {
            self.end_spans(asked.committed);
            self.coordinator.epoch += 1;
            self.coordinator.ends.push(asked.committed);
            ErrorCode::None
        } else if asked.producer_epoch + 1 == self.coordinator.epoch
            && last == Some(asked.committed)
        {
            // The request was repeated because its response was lost.
            ErrorCode::None
        } else {
            ErrorCode::ProducerFenced
        };
        let answer = end_txn::EndTxnResponse {
            error_code: error.code(),
            producer_id: PRODUCER_ID,
            producer_epoch: self.coordinator.epoch,
            ..Default::default()
        };
        answer.encode(w, version).unwrap();
    }

    pub fn commit_in_transaction(&mut self, r: &mut WireReader, w: &mut WireWriter, version: i16) {
        let asked = txn_offset_commit::TxnOffsetCommitRequest::decode(r, version).unwrap();
        let error = self.coordinator.error(ApiKey::TxnOffsetCommit);
        let mut answer = txn_offset_commit::TxnOffsetCommitResponse::default();
        for topic in asked.topics {
            let mut partitions = Vec::new();
            for partition in topic.partitions {
                let place = (topic.name.clone(), partition.partition_index);
                if error.is_none() {
                    let offset = (place, partition.committed_offset);
                    self.coordinator.offsets.push(offset);
                }
                partitions.push(txn_offset_commit::TxnOffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error.map_or(0, ErrorCode::code),
                });
            }
            let topic = txn_offset_commit::TxnOffsetCommitResponseTopic {
                name: topic.name,
                partitions,
                ..Default::default()
            };
            answer.topics.push(topic);
        }
        answer.encode(w, version).unwrap();
    }
}

/// What admins ask.
impl MockCluster {
    pub fn describe_transactions(&mut self, r: &mut WireReader, w: &mut WireWriter, version: i16) {
        let asked = describe_transactions::DescribeTransactionsRequest::decode(r, version);
        let is_open = self.coordinator.spans.iter().any(|s| s.marker.is_none());
        let state = |id: String| describe_transactions::TransactionState {
            error_code: match id.as_str() {
                "pay" => 0,
                _ => ErrorCode::TransactionalIdNotFound.code(),
            },
            transactional_id: id,
            transaction_state: if is_open { "Ongoing" } else { "CompleteAbort" }.to_owned(),
            ..Default::default()
        };
        let ids = asked.unwrap().transactional_ids.into_iter();
        let answer = describe_transactions::DescribeTransactionsResponse {
            transaction_states: ids.map(state).collect(),
            ..Default::default()
        };
        answer.encode(w, version).unwrap();
    }

    pub fn describe_producers(&mut self, r: &mut WireReader, w: &mut WireWriter, version: i16) {
        let asked = describe_producers::DescribeProducersRequest::decode(r, version).unwrap();
        let topic = &asked.topics[0];
        let index = topic.partition_indexes[0];
        let error = self.coordinator.error(ApiKey::DescribeProducers);
        let open = self.coordinator.of(&topic.name, index);
        let open = open.filter(|s| s.marker.is_none());
        let producer = |s: &MockTxnSpan| describe_producers::ProducerState {
            producer_id: PRODUCER_ID,
            producer_epoch: self.coordinator.epoch.into(),
            current_txn_start_offset: s.first,
            coordinator_epoch: -1,
            ..Default::default()
        };
        let answer = describe_producers::DescribeProducersResponse {
            topics: vec![describe_producers::TopicResponse {
                name: topic.name.clone(),
                partitions: vec![describe_producers::PartitionResponse {
                    partition_index: index,
                    error_code: error.map_or(0, ErrorCode::code),
                    active_producers: open.map(producer).collect(),
                    ..Default::default()
                }],
            }],
            ..Default::default()
        };
        answer.encode(w, version).unwrap();
    }

    pub fn write_markers(&mut self, r: &mut WireReader, w: &mut WireWriter, version: i16) {
        let asked = write_txn_markers::WriteTxnMarkersRequest::decode(r, version).unwrap();
        let marker = &asked.markers[0];
        self.end_spans(marker.transaction_result);
        let topic = &marker.topics[0];
        let partition = write_txn_markers::WritableTxnMarkerPartitionResult {
            partition_index: topic.partition_indexes[0],
            error_code: 0,
        };
        let answer = write_txn_markers::WriteTxnMarkersResponse {
            markers: vec![write_txn_markers::WritableTxnMarkerResult {
                producer_id: marker.producer_id,
                topics: vec![write_txn_markers::WritableTxnMarkerTopicResult {
                    name: topic.name.clone(),
                    partitions: vec![partition],
                }],
            }],
        };
        answer.encode(w, version).unwrap();
    }
}

fn transactional() -> Producer {
    let settings = ProducerSettings {
        idempotence: true,
        ..ProducerSettings::default()
    };
    let config = ProducerConfig::new(client_config(), &settings).unwrap();
    Producer::transactional(config, "pay", 60_000).unwrap()
}

/// A cluster, and a producer that may begin.
fn ready() -> (ClientRig, Producer) {
    let mut rig = ClientRig::new(MockCluster::new(2, "t", 2));
    let mut producer = transactional();
    let first = rig.run(&mut producer, Producer::poll_transaction);
    assert_eq!(first, TransactionEvent::Ready);
    (rig, producer)
}

/// Writes these records to partition 0 in a transaction that stays open.
fn write(rig: &mut ClientRig, producer: &mut Producer, numbers: std::ops::Range<u64>) {
    producer.begin().unwrap();
    for n in numbers {
        let record = ProducerRecord {
            partition: Some(PartitionIndex(0)),
            ..record("t", n)
        };
        producer.send(rig.now, record).unwrap();
    }
    rig.run(producer, |producer| producer.is_idle().then_some(()));
}

fn end(rig: &mut ClientRig, producer: &mut Producer) -> TransactionEvent {
    rig.run(producer, Producer::poll_transaction)
}

/// The records that a consumer sees in partition 0 until it reaches `until` and `idle` more polls find nothing.
fn shown_in(rig: &mut ClientRig, isolation: Isolation, until: i64, mut idle: u32) -> Vec<String> {
    let consumer = Consumer::new(ConsumerConfig::new(client_config()));
    let mut consumer = consumer.with_isolation(isolation);
    consumer.assign(rig.now, "t", PartitionIndex(0), OffsetSpec::Earliest);
    let mut values = Vec::new();
    rig.run(&mut consumer, |consumer| {
        while let Some(event) = consumer.poll_event() {
            let ConsumerEvent::Records(fetched) = event else {
                panic!("{event:?}");
            };
            let show = |record: &RecordView<'_>| {
                let value = record.value.unwrap().to_vec();
                values.push(String::from_utf8(value).unwrap());
            };
            fetched.visit(1 << 20, show).unwrap();
        }
        let progress = consumer.progress("t", PartitionIndex(0))?;
        assert!(progress.position.0 <= until, "{progress:?}");
        let is_there = progress.position.0 == until;
        idle -= u32::from(is_there);
        (is_there && idle == 0).then_some(())
    });
    values
}

fn shown(rig: &mut ClientRig, isolation: Isolation, until: i64) -> Vec<String> {
    shown_in(rig, isolation, until, 1)
}

fn values(numbers: impl IntoIterator<Item = u64>) -> Vec<String> {
    let numbers = numbers.into_iter();
    numbers.map(|n| format!("value {n}")).collect()
}

#[test]
fn read_committed_sees_nothing_aborted_or_open() {
    let (mut rig, mut producer) = ready();
    write(&mut rig, &mut producer, 0..3);
    producer.commit().unwrap();
    assert_eq!(end(&mut rig, &mut producer), TransactionEvent::Committed);
    write(&mut rig, &mut producer, 3..5);
    producer.abort().unwrap();
    assert_eq!(end(&mut rig, &mut producer), TransactionEvent::Aborted);
    write(&mut rig, &mut producer, 5..7);
    producer.commit().unwrap();
    assert_eq!(end(&mut rig, &mut producer), TransactionEvent::Committed);
    write(&mut rig, &mut producer, 7..8);
    // 8 records and 3 markers are in the log; the last record is open.
    let committed = || values((0..3).chain(5..7));
    assert_eq!(shown(&mut rig, Isolation::ReadCommitted, 10), committed());
    assert_eq!(
        shown(&mut rig, Isolation::ReadUncommitted, 11),
        values(0..8)
    );
    // Not even if a broker sends more than it may.
    rig.cluster.coordinator.leaks = true;
    let seen = shown_in(&mut rig, Isolation::ReadCommitted, 10, 5);
    assert_eq!(seen, committed());
}

/// Records that an aborted transaction wrote before the offset that reading begins at, and after it.
#[test]
fn a_reader_that_begins_within_an_aborted_transaction_sees_nothing_of_it() {
    let (mut rig, mut producer) = ready();
    write(&mut rig, &mut producer, 0..2);
    producer.abort().unwrap();
    end(&mut rig, &mut producer);
    let consumer = Consumer::new(ConsumerConfig::new(client_config()));
    let mut consumer = consumer.with_isolation(Isolation::ReadCommitted);
    let start = OffsetSpec::Offset(Offset(1));
    consumer.assign(rig.now, "t", PartitionIndex(0), start);
    let mut seen = 0;
    rig.run(&mut consumer, |consumer| {
        while let Some(ConsumerEvent::Records(fetched)) = consumer.poll_event() {
            seen += fetched.visit(1 << 20, |_| {}).unwrap().records;
        }
        let progress = consumer.progress("t", PartitionIndex(0))?;
        (progress.position == progress.high_watermark).then_some(())
    });
    assert_eq!(seen, 0);
}

#[test]
fn group_resumes_only_from_offsets_of_committed_transactions() {
    let (mut rig, mut producer) = ready();
    let group = ConsumerGroupMetadata::without_member("g");
    let offset = |offset| [("t".to_owned(), PartitionIndex(1), Offset(offset))];
    let errors = [
        ErrorCode::NotCoordinator,
        ErrorCode::CoordinatorLoadInProgress,
    ];
    let coordinator = &mut rig.cluster.coordinator;
    coordinator.fail_next(ApiKey::TxnOffsetCommit, &errors);
    for (at, commits, committed) in [(5, false, None), (7, true, Some(7)), (9, false, Some(7))] {
        producer.begin().unwrap();
        producer.send_offsets(rig.now, &group, offset(at)).unwrap();
        if commits {
            producer.commit().unwrap()
        } else {
            let sent = |p: &mut Producer| p.last_coordinator_error().is_empty().then_some(());
            rig.execute_all(&mut producer);
            rig.run(&mut producer, sent);
            producer.abort().unwrap();
        }
        end(&mut rig, &mut producer);
        let found = rig.cluster.group.committed.get(&("t".to_owned(), 1));
        assert_eq!(found.copied(), committed, "after {at}");
    }
    // A member that is not in the group any more has its transaction fail.
    let coordinator = &mut rig.cluster.coordinator;
    coordinator.fail_next(ApiKey::TxnOffsetCommit, &[ErrorCode::IllegalGeneration]);
    producer.begin().unwrap();
    producer.send_offsets(rig.now, &group, offset(11)).unwrap();
    producer.commit().unwrap();
    let failed = TransactionEvent::Failed(ClientError::broker(22, None));
    assert_eq!(end(&mut rig, &mut producer), failed);
    producer.abort().unwrap();
    assert_eq!(end(&mut rig, &mut producer), TransactionEvent::Aborted);
}

#[test]
fn unanswered_end_txn_is_retried_and_applied_once() {
    let (mut rig, mut producer) = ready();
    write(&mut rig, &mut producer, 0..2);
    let errors = [
        ErrorCode::ConcurrentTransactions,
        ErrorCode::NotCoordinator,
        ErrorCode::CoordinatorNotAvailable,
    ];
    let coordinator = &mut rig.cluster.coordinator;
    coordinator.fail_next(ApiKey::EndTxn, &errors);
    let lost = [ApiKey::EndTxn; 5];
    rig.cluster.drop_responses.extend(lost);
    producer.commit().unwrap();
    assert_eq!(end(&mut rig, &mut producer), TransactionEvent::Committed);
    assert_eq!(rig.cluster.coordinator.ends, [true]);
    // The response brought the epoch that the next transaction is written in.
    write(&mut rig, &mut producer, 2..3);
    producer.commit().unwrap();
    assert_eq!(end(&mut rig, &mut producer), TransactionEvent::Committed);
    assert_eq!(shown(&mut rig, Isolation::ReadCommitted, 5), values(0..3));
}

#[test]
fn empty_transaction_ends_without_its_coordinator() {
    let (mut rig, mut producer) = ready();
    for commits in [true, false] {
        producer.begin().unwrap();
        let ended = if commits {
            producer.commit().map(|()| TransactionEvent::Committed)
        } else {
            producer.abort().map(|()| TransactionEvent::Aborted)
        };
        assert_eq!(end(&mut rig, &mut producer), ended.unwrap());
    }
    assert!(rig.cluster.coordinator.ends.is_empty());
}

#[test]
fn a_record_that_fails_has_the_transaction_aborted_and_the_next_one_works() {
    let (mut rig, mut producer) = ready();
    write(&mut rig, &mut producer, 0..2);
    rig.cluster.produce_errors = VecDeque::from([ErrorCode::InvalidRecord]);
    let to = |partition| ProducerRecord {
        partition: Some(PartitionIndex(partition)),
        ..record("t", 2)
    };
    producer.send(rig.now, to(0)).unwrap();
    let failed = end(&mut rig, &mut producer);
    let error = ClientError::broker(87, None);
    assert_eq!(failed, TransactionEvent::Failed(error));
    assert_eq!(producer.send(rig.now, to(0)), Err(SendError::NoTransaction));
    let out_of_turn = producer.commit().unwrap_err();
    assert_eq!(
        out_of_turn,
        InvalidTransactionState(Some(TransactionPhase::Failed))
    );
    producer.abort().unwrap();
    assert_eq!(end(&mut rig, &mut producer), TransactionEvent::Aborted);
    write(&mut rig, &mut producer, 5..6);
    producer.commit().unwrap();
    assert_eq!(end(&mut rig, &mut producer), TransactionEvent::Committed);
    assert_eq!(shown(&mut rig, Isolation::ReadCommitted, 5), values(5..6));
}

#[test]
fn records_that_were_not_sent_fail_when_their_transaction_aborts() {
    let (mut rig, mut producer) = ready();
    producer.begin().unwrap();
    for n in 0..3 {
        producer.send(rig.now, record("t", n)).unwrap();
    }
    producer.abort().unwrap();
    assert_eq!(end(&mut rig, &mut producer), TransactionEvent::Aborted);
    let deliveries: Vec<_> = std::iter::from_fn(|| producer.poll_delivery()).collect();
    let ended: usize = deliveries.iter().map(|d| d.records.len()).sum();
    assert_eq!(ended, 3);
    assert!(
        deliveries
            .iter()
            .all(|d| d.outcome == Err(ClientError::Aborted))
    );
    assert_eq!(rig.cluster.log_end("t", 0), 0);
}

/// KIP-98: the newest producer with a transactional id is the only one.
#[test]
fn a_second_producer_with_the_same_id_fences_the_first() {
    let (mut rig, mut first) = ready();
    write(&mut rig, &mut first, 0..2);
    let mut second = transactional();
    assert_eq!(end(&mut rig, &mut second), TransactionEvent::Ready);
    first.send(rig.now, record("t", 2)).unwrap();
    let stale = TransactionEvent::Failed(ClientError::broker(47, None));
    assert_eq!(end(&mut rig, &mut first), stale);
    first.abort().unwrap();
    let over = TransactionEvent::Over {
        error: ClientError::broker(90, None),
        may_be_committed: false,
    };
    assert_eq!(end(&mut rig, &mut first), over);
    assert_eq!(first.transaction_phase(), Some(TransactionPhase::Over));
    write(&mut rig, &mut second, 7..8);
    second.commit().unwrap();
    assert_eq!(end(&mut rig, &mut second), TransactionEvent::Committed);
    assert_eq!(shown(&mut rig, Isolation::ReadCommitted, 5), values(7..8));
}

#[test]
fn fatal_coordinator_error_reports_whether_the_commit_is_in_doubt() {
    for (lost, error, may_be_committed) in [
        (false, ErrorCode::InvalidTxnState, false),
        (true, ErrorCode::ProducerFenced, true),
    ] {
        let (mut rig, mut producer) = ready();
        write(&mut rig, &mut producer, 0..1);
        let errors = if lost {
            vec![ErrorCode::CoordinatorNotAvailable, error]
        } else {
            vec![error]
        };
        let coordinator = &mut rig.cluster.coordinator;
        coordinator.fail_next(ApiKey::EndTxn, &errors);
        producer.commit().unwrap();
        let over = TransactionEvent::Over {
            error: ClientError::broker(error.code(), None),
            may_be_committed,
        };
        assert_eq!(end(&mut rig, &mut producer), over);
    }
    // An abortable error leaves the producer usable.
    let (mut rig, mut producer) = ready();
    write(&mut rig, &mut producer, 0..1);
    let coordinator = &mut rig.cluster.coordinator;
    coordinator.fail_next(ApiKey::EndTxn, &[ErrorCode::TransactionAbortable]);
    producer.commit().unwrap();
    let failed = end(&mut rig, &mut producer);
    assert!(matches!(failed, TransactionEvent::Failed(_)), "{failed:?}");
    producer.abort().unwrap();
    assert_eq!(end(&mut rig, &mut producer), TransactionEvent::Aborted);
}

fn aborted(rig: &mut ClientRig, request: AbortRequest) -> Result<AbortResponse, ClientError> {
    let mut admin = TransactionAdmin::new(client_config());
    let asked = admin.request(rig.now, request);
    let (id, answer) = rig.run(&mut admin, TransactionAdmin::poll_answer);
    assert_eq!(id, asked);
    answer
}

#[test]
fn an_admin_aborts_the_transaction_of_a_name_that_a_coordinator_knows() {
    let (mut rig, mut producer) = ready();
    write(&mut rig, &mut producer, 0..2);
    let unknown = aborted(&mut rig, AbortRequest::OfId("pya".into()));
    assert_eq!(unknown, Err(ClientError::broker(105, None)));
    // The abort is under way for a while, and its coordinator may move meanwhile.
    let errors = [ErrorCode::ConcurrentTransactions, ErrorCode::NotCoordinator];
    let coordinator = &mut rig.cluster.coordinator;
    coordinator.fail_next(ApiKey::InitProducerId, &errors);
    let pay = || AbortRequest::OfId("pay".into());
    let answer = aborted(&mut rig, pay()).unwrap();
    assert!(answer.was_open);
    assert_eq!(answer.producer_id, ProducerId(PRODUCER_ID));
    assert!(!aborted(&mut rig, pay()).unwrap().was_open);
    assert_eq!(shown(&mut rig, Isolation::ReadCommitted, 3), values(0..0));
    producer.commit().unwrap();
    let fenced = end(&mut rig, &mut producer);
    assert!(
        matches!(fenced, TransactionEvent::Over { .. }),
        "{fenced:?}"
    );
}

#[test]
fn an_admin_ends_a_hanging_transaction_where_it_begins_and_nowhere_else() {
    let (mut rig, mut producer) = ready();
    write(&mut rig, &mut producer, 0..2);
    let hanging = |first| AbortRequest::Hanging {
        topic: "t".into(),
        partition: PartitionIndex(0),
        first: Offset(first),
    };
    let error = aborted(&mut rig, hanging(1)).unwrap_err();
    let why = "no open transaction begins at offset 1";
    assert_eq!(error, ClientError::broker(48, Some(why.into())));
    let nowhere = AbortRequest::Hanging {
        topic: "t".into(),
        partition: PartitionIndex(70),
        first: Offset(0),
    };
    let error = aborted(&mut rig, nowhere).unwrap_err();
    let why = "topic t has no partition 70";
    assert_eq!(error, ClientError::broker(3, Some(why.into())));
    assert!(aborted(&mut rig, hanging(0)).unwrap().was_open);
    assert_eq!(shown(&mut rig, Isolation::ReadCommitted, 3), values(0..0));
}

#[test]
fn aborting_a_hanging_transaction_retries_after_a_coordinator_error_from_the_leader() {
    let (mut rig, mut producer) = ready();
    write(&mut rig, &mut producer, 0..2);
    let errors = [
        ErrorCode::NotCoordinator,
        ErrorCode::CoordinatorNotAvailable,
    ];
    rig.cluster
        .coordinator
        .fail_next(ApiKey::DescribeProducers, &errors);
    let hanging = AbortRequest::Hanging {
        topic: "t".into(),
        partition: PartitionIndex(0),
        first: Offset(0),
    };
    assert!(aborted(&mut rig, hanging).unwrap().was_open);
}

#[test]
fn calls_in_the_wrong_phase_explain_the_error() {
    let mut producer = transactional();
    let starting = producer.begin().unwrap_err().to_string();
    assert_eq!(starting, "the producer has no producer id yet");
    let (_, mut producer) = ready();
    let nothing = producer.commit().unwrap_err().to_string();
    assert_eq!(nothing, "no transaction is open");
    producer.begin().unwrap();
    assert!(producer.begin().is_err());
    let config = ProducerConfig::new(client_config(), &ProducerSettings::default()).unwrap();
    let mut plain = Producer::new(config.clone());
    assert_eq!(plain.begin(), Err(InvalidTransactionState(None)));
    let refused = Producer::transactional(config, "pay", 60_000);
    assert!(matches!(refused, Err(ClientError::Settings(_))));
}
