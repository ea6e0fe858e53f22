//! One registered broker as the controller knows it.

use std::collections::VecDeque;

use klar_base::ids::{BrokerEpoch, BrokerId, IncarnationId};

/// How many earlier incarnations are remembered per broker: more than can have a registration in flight.
const MAX_RETIRED: usize = 16;

/// One registered broker as the controller knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerImage {
    pub id: BrokerId,
    pub incarnation: IncarnationId,
    pub epoch: BrokerEpoch,
    /// Where it is reached, one per listener.
    pub endpoints: Vec<RegisteredEndpoint>,
    pub rack: Option<String>,
    /// A fenced broker is registered, but it does not lead, is in no ISR (E5) and is not advertised to clients.
    pub fenced: bool,
    /// It is handing its leaderships over to stop.
    pub in_controlled_shutdown: bool,
}

/// One address of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisteredEndpoint {
    /// The listener's name.
    pub name: String,
    pub host: String,
    pub port: u16,
    /// Kafka's number for it, from 0 for PLAINTEXT to 3 for SASL_SSL.
    pub security_protocol: i16,
}

impl BrokerImage {
    /// Whether it may lead and be in an ISR: neither fenced nor in controlled shutdown.
    pub fn is_live(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// The port of a listener; that of the first one for a broker that registered without it.
    pub fn port_of(&self, listener: &str) -> Option<u16> {
        let named = self.endpoints.iter().find(|one| one.name == listener);
        Some(named.or(self.endpoints.first())?.port)
    }
}

/// The earlier incarnations of one broker id (E6).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RetiredIncarnations(VecDeque<IncarnationId>);

impl RetiredIncarnations {
    pub fn push(&mut self, incarnation: IncarnationId) {
        self.0.push_back(incarnation);
        if self.0.len() > MAX_RETIRED {
            self.0.pop_front();
        }
    }

    /// The oldest first.
    pub fn iter(&self) -> impl Iterator<Item = IncarnationId> {
        self.0.iter().copied()
    }

    pub fn contains(&self, incarnation: IncarnationId) -> bool {
        self.0.contains(&incarnation)
    }
}
