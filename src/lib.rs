//! klar: a Kafka cluster you can see through.
//!
//! The public modules are [`cluster`], [`inspect`], [`source`] and [`client`], and [`ids`] for the types in them. They
//! only re-export from the `klar-*` crates. The names on this page stay compatible, and all others may change.
#![doc = include_str!("../docs/reference/library.md")]

// Cargo.toml lists this crate only for its features.
#[cfg(feature = "window")]
use crossbeam_utils as _;

#[doc(no_inline)]
pub use cluster::{Cluster, ClusterConfig, ClusterError};

pub mod cli;

/// Starting, breaking and stopping a cluster. Begin with [`Cluster`].
pub mod cluster {
    #[doc(inline)]
    pub use klar_cluster::{
        Cluster, ClusterConfig, ClusterEnd, ClusterError, ClusterFacts, ClusterLink,
        InjectionHandle, MAX_BROKERS, StartError, TIME_LIMIT, TopicRecord,
    };
}

/// Commands and snapshots as plain data.
pub mod inspect {
    // Commands, their arguments and their outcomes.
    #[doc(inline)]
    pub use klar_model::{
        Acks, AutoOffsetReset, BrowseFrom, BrowseQuery, BrowseSnapshot, BrowseState,
        ClassicAssignor, ColumnUse, Command, CommandId, CommandOutcome, CommandSuccess, CommitWhen,
        Compression, ConsumerMode, ConsumerPlan, DateConvention, Durability, EndTransaction,
        ExportDecoding, ExportEnd, ExportPlan, ExportRequest, Failure, FailureKind, FailureName,
        FileFormat, FileReadSettings, ImportColumn, ImportPlan, InjectedFault, InjectionRule,
        InjectionSchedule, Isolation, MemberPlan, MemberProtocol, NamedPartition, PartitionBy,
        ProduceOne, ProducerPlan, ProducerSettings, ReadFrom, RequestSelector, SearchAction,
        SearchRequest, SearchSlot, StartConsumersRequest, StartFrom, TopicSubscription,
        WriteChoice, WriteRecords, WriteRequest, WriteTransaction,
    };

    // A snapshot, its main parts, and the focus that selects its details.
    #[doc(inline)]
    pub use klar_model::{
        BrokerSnapshot, BrokerState, ClusterEvent, ClusterSnapshot, ConnectionSnapshot,
        ConsumerSnapshot, ConsumerState, EventKind, GroupMember, GroupOffset, GroupSnapshot,
        GroupType, LaneFocus, PartitionSnapshot, ProducerSnapshot, RecordAddress, ReplicaSnapshot,
        ReplicaState, SegmentFocus, SnapshotFocus, TopicSnapshot, TransactionOutcome,
        TransactionSnapshot, TransactionState, TransferSnapshot, TransferState, VisibleRows,
    };
}

/// Where the window's snapshots come from.
pub mod source {
    #[doc(inline)]
    pub use klar_cluster::sources::LiveSource;
    #[doc(inline)]
    pub use klar_source::{SnapshotSource, SourceCapabilities};
}

/// A producer, a consumer, a group member and an admin client as state machines, without sockets and clocks.
pub mod client {
    #[doc(inline)]
    pub use klar_client::{
        AbortRequest, AbortResponse, AdminClient, AdminRequest, AdminResponse, BatchError,
        BrokerAddress, ClientAction, ClientConfig, ClientError, ClientMachine, ClusterView,
        CommitPolicy, CompressionCodec, ConfigEntry, Consumer, ConsumerConfig, ConsumerEvent,
        ConsumerGroupMetadata, DeliveryReport, FetchProgress, FetchedRecords, GroupConsumer,
        GroupConsumerConfig, GroupEvent, GroupProtocol, GroupSubscription, InvalidTransactionState,
        LinkId, MemberState, OffsetQuery, OffsetReset, OffsetSpec, OperationId, OwnedPartitionView,
        PartitionAssignor, PartitionOffset, PartitionPlacement, PartitionView, Partitioner,
        PlacementRequest, Producer, ProducerConfig, ProducerRecord, RecordView, RetryCause,
        SendError, SendId, TopicView, TransactionAdmin, TransactionEvent, TransactionPhase,
        VisitCounts,
    };
}

/// The types of ids, offsets and times.
pub mod ids {
    #[doc(inline)]
    pub use klar_base::ids::{
        BrokerEpoch, BrokerId, ConnectionId, IncarnationId, LeaderEpoch, Offset, PartitionIndex,
        ProducerEpoch, ProducerId, Time, TopicId,
    };
}
