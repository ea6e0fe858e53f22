//! Earlier names of public methods. They stay, hidden from the documentation, so that programs written against a release
//! keep compiling. klar's own code does not use them.

use klar_base::ids::{BrokerId, Time};

use crate::*;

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
