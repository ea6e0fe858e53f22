//! Earlier names of public items. They stay, hidden from the documentation, so that programs written against a release
//! keep compiling. klar's own code does not use them.

use klar_base::ids::{BrokerId, Time};

use crate::*;
#[doc(hidden)]
pub use crate::{
    AddressContact as Arrival, AdvertisedBrokers as Told, ApiUsage as AskedApi,
    BrokerFile as LeftFile, BrowseSnapshot as Browse, BudgetUsage as Spent,
    ClientDiagnosis as Checkup, ClientFinding as Finding, ClientLocation as ClientPlace,
    ClusterEvent as Event, ClusterTotals as Totals, CommandOutcome as Outcome,
    CommandSuccess as Done, ConnectionHistory as Contact, ConsumerMode as ConsumerReads,
    CreatedResources as Made, DetailLevel as Reported, EventCategory as EventGroup,
    EventFormat as EventForm, EventSeverity as Severity, FactKind as Fact,
    FileReadSettings as FileReading, IdleRequestCount as Polls, ImportColumn as Column,
    InFlightRequest as InFlight, KeyPrefix as KeyStart, MAX_APPLIED_START_FILES as MADE_KEPT,
    MAX_CLOSED_CONNECTIONS as GONE_KEPT, MAX_CONSUMED_PARTITIONS as CONSUMED_SHOWN,
    MAX_ENDED_CONSUMERS as CONSUMERS_ENDED, MAX_RUNNING_CONSUMERS as CONSUMERS_RUNNING,
    MAX_SNAPSHOT_CELLS as PICTURE_CELLS, MAX_VISIBLE_ROWS as SIGHT_ROWS,
    MemberReconciliation as Reconciliation, MetadataSnapshotId as MetadataSnapshot,
    MissingFact as Absent, NamedPartition as Place, POWER_LOSS_CAUSE as PULLED, RecordCell as Cell,
    RecordField as Field, RecordLane as Lane, RecordLookup as RecordAnswer, Requester as Asker,
    Route as Way, SECOND_DIAL_TIMEOUT_MS as DIAL_PATIENCE_MS, SnapshotFocus as Focus,
    StaticStr as Known, TopicSubscription as Subscribed, TransferDirection as TransferWay,
    VisibleRows as Sight, WaitReason as WaitsFor,
};

#[doc(hidden)]
impl ClientLocation {
    pub fn words(self) -> &'static str {
        self.label()
    }
}

#[doc(hidden)]
impl ClusterSnapshot {
    pub fn checkups(&self, now: Time) -> Vec<ClientDiagnosis> {
        self.client_diagnoses(now)
    }
}

#[doc(hidden)]
impl ConnectionSnapshot {
    pub fn is_nameless_neighbour(&self) -> bool {
        self.is_unidentified_peer()
    }
}

#[doc(hidden)]
impl EventCategory {
    pub fn word(self) -> &'static str {
        self.cli_name()
    }
}

#[doc(hidden)]
impl EventKind {
    pub fn moves(&self) -> Vec<BrokerId> {
        self.affected_brokers()
    }

    pub fn of_group(&self) -> Option<&str> {
        self.group_id()
    }

    pub fn of_transaction(&self) -> Option<&str> {
        self.transactional_id()
    }
}

#[doc(hidden)]
impl FileKind {
    pub fn of(name: &str) -> FileKind {
        Self::from_name(name)
    }

    pub fn word(self) -> &'static str {
        self.label()
    }
}

#[doc(hidden)]
impl ClientFinding {
    pub fn words(self) -> &'static str {
        self.label()
    }
}

#[doc(hidden)]
impl HeldMessage {
    pub fn words(&self) -> String {
        self.describe()
    }
}

#[doc(hidden)]
impl BrokerFile {
    pub fn offsets_words(&self, number: impl Fn(i64) -> String) -> String {
        self.format_offsets(number)
    }
}

#[doc(hidden)]
impl ListenerSnapshot {
    pub fn port_words(&self) -> String {
        self.describe_ports()
    }

    pub fn way_from(&self, location: ClientLocation) -> Route {
        self.route_from(location)
    }
}

#[doc(hidden)]
impl PartitionSnapshot {
    pub fn is_led(&self) -> bool {
        self.has_live_leader()
    }
}

#[doc(hidden)]
impl ClusterTotals {
    pub fn of_clients(&self) -> u64 {
        self.client_requests()
    }
}

#[doc(hidden)]
impl CopyProgress {
    pub fn share(&self) -> f32 {
        self.fraction()
    }
}
