// Written against klar as of 732e46f: every public name resolves, and a test's cluster does what docs/library.md says.

use klar::Cluster;
use klar::ids::BrokerId;
use klar::inspect::GroupType;

#[allow(unused_imports)]
mod names {
    mod inspect {
        use klar::inspect::{
            Absent, Acks, Arrival, AskedApi, Asker, AutoOffsetReset, BatchDetail, BrokerFiles,
            BrokerSnapshot, BrokerState, Browse, BrowseFrom, BrowseQuery, BrowseRow, BrowseState,
            CONSUMED_BYTES, CONSUMED_SHOWN, CONSUMERS_ENDED, CONSUMERS_RUNNING, Cell, CellKind,
            Checkup, ClassicAssignor, CleaningRun, CleaningSnapshot, ClientPlace, ClusterSnapshot,
            Column, ColumnUse, Command, CommandId, CommitWhen, Compression, ConfigValue,
            ConnectionEnd, ConnectionSnapshot, ConsumedPartition, ConsumedRecord, ConsumerPlan,
            ConsumerReads, ConsumerSnapshot, ConsumerState, Contact, CoordinatorLoad, CopyForecast,
            CopyGroups, CopyPlan, CopyProgress, CopyReport, CopySlice, CopyState, CopyTopic,
            DETAIL_BYTES, DIAL_PATIENCE_MS, DIRECTORIES_LISTED, DIRECTORY_FILES_LISTED, DateOrder,
            DirectoryFiles, Done, Durability, EPOCHS_SHOWN, EVENTS_KEPT, EndTransaction, Event,
            EventFilter, EventForm, EventGroup, EventKind, EventSubject, ExportEnd, ExportPlan,
            FILES_LISTED, Fact, Failure, Field, FieldChange, FieldRule, FileFormat, FileKind,
            FileReading, Finding, Focus, GONE_KEPT, GroupForecast, GroupLag, GroupMember,
            GroupOffset, GroupSnapshot, GroupType, HeldMessage, IN_FLIGHT_PARTITIONS,
            IN_FLIGHT_SHOWN, ImportPlan, InFlight, IsolatedPlan, Isolation, KEY_BYTES, KeyStart,
            Known, LANE_CELLS, LANE_KEYS, Lane, LaneFocus, LeftFile, LinkSnapshot, ListenerPort,
            ListenerSnapshot, LogDir, LogSize, MADE_KEPT, MAX_BROWSE_ROWS, MAX_CONSUMER_RATE,
            MAX_LAST_RECORDS, MAX_LINK_DELAY_MS, MAX_POLL_RECORDS, MAX_PRODUCER_RATE, MAX_SLOWDOWN,
            MAX_UNLOCKED_MIN, Made, MemberPlan, MemberProtocol, MembershipSnapshot,
            MetadataSnapshot, OPEN_TRANSACTIONS, OUTCOMES_KEPT, OneTransaction, OpenTransaction,
            Outcome, PICTURE_CELLS, PULLED, PaceSnapshot, PartitionBy, PartitionReport,
            PartitionSnapshot, PendingOffset, Place, Polls, ProduceOne, ProducerPlan,
            ProducerSettings, ProducerSnapshot, QuorumReplica, QuorumSnapshot, RECORDS_SHOWN,
            ROW_BYTES, ReadFrom, Reconciliation, RecordAnswer, RecordDetail, RecordFocus,
            RegistrationSnapshot, RemoteBroker, RemoteSnapshot, RemoteState, ReplicaSnapshot,
            ReplicaState, Reported, ResetRow, ResetTo, SEGMENT_BATCHES, SIGHT_ROWS, SegmentDetail,
            SegmentFocus, SegmentSnapshot, Severity, Sight, Spent, StartFrom, Subscribed,
            TRANSACTION_PARTITIONS, TRANSACTION_TIMEOUT_MS, TRANSACTIONS_SHOWN, Told,
            TopicForecast, TopicPartitions, TopicSnapshot, Totals, TransactionOutcome,
            TransactionSnapshot, TransactionSpan, TransactionState, TransactionalPlan,
            TransactionalSnapshot, TransferSnapshot, TransferState, TransferWay, UNDO_DELETE_MS,
            UNKNOWN_TOPIC, UnfinishedCopy, WaitsFor, Way, count_keys, is_broker_name,
            open_to_others, producer_client_id,
        };
    }
    mod inspect_failover {
        use klar::inspect::failover::{Cause, Failover, FailoverStep, Governs, Stage};
    }
    mod client {
        use klar::client::{
            AbortAnswer, AbortRequest, Action, Address, Admin, AdminAnswer, AdminRequest, Assignor,
            BatchError, CallError, ClusterView, Codec, CommitPolicy, ConfigEntry, Consumer,
            ConsumerConfig, ConsumerEvent, Delivery, Fetched, GroupConfig, GroupConsumer,
            GroupEvent, GroupMetadata, GroupProtocol, LinkId, LinksConfig, Machine, MemberState,
            OffsetQuery, OffsetReset, OperationId, OutOfTurn, OwnedView, PartitionOffset,
            PartitionView, Partitioner, Placed, Placement, Producer, ProducerConfig,
            ProducerRecord, Progress, Record, SendError, SendId, Start, Subscription, Template,
            TemplateError, TopicView, TransactionAdmin, TransactionEvent, TransactionPhase,
            Visited,
        };
    }
}

/// Methods that have other names today.
#[allow(dead_code)]
fn renamed_methods() {
    let _ = klar::client::Consumer::ask_offset;
    let _ = klar::client::Producer::coordinator_trouble;
    let _ = klar::client::Producer::look_again;
    let _ = klar::inspect::ClientPlace::words;
    let _ = klar::inspect::ClusterSnapshot::checkups;
    let _ = klar::inspect::ConnectionSnapshot::is_nameless_neighbour;
    let _ = klar::inspect::EventFilter::takes;
    let _ = klar::inspect::EventFilter::takes_but_for_group;
    let _ = klar::inspect::EventFilter::takes_group;
    let _ = klar::inspect::EventFilter::turn;
    let _ = klar::inspect::EventGroup::word;
    let _ = klar::inspect::EventKind::moves;
    let _ = klar::inspect::EventKind::of_group;
    let _ = klar::inspect::EventKind::of_transaction;
    let _ = klar::inspect::EventSubject::is_of;
    let _ = klar::inspect::FileKind::of;
    let _ = klar::inspect::FileKind::word;
    let _ = klar::inspect::Finding::words;
    let _ = klar::inspect::HeldMessage::words;
    let _ = |file: klar::inspect::LeftFile| file.offsets_words(|offset| offset.to_string());
    let _ = klar::inspect::ListenerSnapshot::port_words;
    let _ = klar::inspect::ListenerSnapshot::way_from;
    let _ = klar::inspect::PartitionSnapshot::is_led;
    let _ = klar::inspect::Totals::of_clients;
    let _ = klar::inspect::failover::Cause::word;
    let _ = klar::inspect::failover::Failover::of;
    let _ = klar::inspect::failover::Governs::words;
    let _ = klar::inspect::failover::Stage::word;
    let _ = klar::inspect::faults::Fault::act;
    let _ = klar::inspect::faults::Fault::story;
    let _ = klar::inspect::faults::Faults::see;
    let _ = klar::inspect::faults::Faults::told;
    let _ = klar::inspect::faults::Lost::words;
}

/// An exhaustive match, which a new variant would break.
#[allow(dead_code)]
fn is_classic(kind: GroupType) -> bool {
    match kind {
        GroupType::Classic => true,
        GroupType::Consumer => false,
    }
}

fn main() {
    let cluster = Cluster::with_brokers(3).unwrap();
    cluster.create_topic("orders", 3).unwrap();
    cluster.produce("orders", "bike-17", "sold").unwrap();
    let leader = cluster.leader("orders", 0).unwrap();
    cluster.kill(leader).unwrap();
    cluster.wait_until_led().unwrap();
    assert_eq!(cluster.records("orders").unwrap()[0].value_text(), "sold");
    cluster.restart(leader).unwrap();
    cluster.wait_until_in_sync().unwrap();
    cluster.pause(2).unwrap();
    cluster
        .wait_until("broker 2 leads nothing", |seen| {
            seen.partitions().all(|p| p.leader != Some(BrokerId(2)))
        })
        .unwrap();
    cluster.resume(2).unwrap();
    cluster.reset().unwrap();
    println!("a program written against 732e46f works");
}
