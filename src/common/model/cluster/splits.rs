//! Racks, network splits, and the command that acts on several brokers at once.

use std::collections::BTreeMap;

use klar_base::ids::BrokerId;
use klar_base::word_lists::join_with_and;
use serde::{Deserialize, Serialize};

use crate::{ClusterSnapshot, Command};

/// Does the same to several brokers at the same moment, as when a rack fails.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BrokersRequest {
    pub brokers: Vec<BrokerId>,
    pub action: BrokerAction,
}

/// Brokers to which an action does not apply are skipped, unless it applies to none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BrokerAction {
    Kill,
    Stop,
    /// Starts the brokers that are down. If none is down, it restarts all of them.
    Restart,
    Pause,
    Resume,
    /// Cuts their links to all other brokers. They still reach each other, and clients reach them.
    Isolate,
    /// Like `Isolate`, but they respond to no client either.
    IsolateFromClients,
    /// Heals their links, and those of the brokers that were cut off with them.
    Reconnect,
}

impl Command {
    pub fn on_brokers(brokers: Vec<BrokerId>, action: BrokerAction) -> Command {
        Command::Brokers(BrokersRequest { brokers, action })
    }
}

/// Brokers that were cut off from all others together. The split ends when any link across it is healed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NetworkSplit {
    /// Sorted by id. No broker is in two splits.
    pub brokers: Vec<BrokerId>,
    /// Whether clients cannot reach them either.
    pub from_clients: bool,
}

impl NetworkSplit {
    pub fn new(brokers: Vec<BrokerId>, from_clients: bool) -> NetworkSplit {
        NetworkSplit {
            brokers,
            from_clients,
        }
    }
}

/// `broker 1`, or `brokers 1 and 4`.
pub fn named_brokers(brokers: &[BrokerId]) -> String {
    let plural = if brokers.len() == 1 { "" } else { "s" };
    format!("broker{plural} {}", join_with_and(brokers))
}

/// `Broker 1 is`, or `Brokers 1 and 4 are`.
pub fn broker_subject(brokers: &[BrokerId]) -> String {
    match brokers {
        [only] => format!("Broker {only} is"),
        _ => format!("Brokers {} are", join_with_and(brokers)),
    }
}

impl ClusterSnapshot {
    pub fn rack_of(&self, id: BrokerId) -> Option<&str> {
        let mut remote = self.remote.iter().flat_map(|remote| &remote.brokers);
        let listed = remote.find(|broker| broker.id == id);
        let listed = listed.and_then(|broker| broker.rack.as_deref());
        let rack = listed.or_else(|| self.broker(id)?.setting("broker.rack"));
        rack.filter(|rack| !rack.is_empty())
    }

    /// The brokers of each rack, including those that are down.
    pub fn racks(&self) -> BTreeMap<&str, Vec<BrokerId>> {
        let mut racks: BTreeMap<&str, Vec<BrokerId>> = BTreeMap::new();
        for broker in &self.brokers {
            if let Some(rack) = self.rack_of(broker.id) {
                racks.entry(rack).or_default().push(broker.id);
            }
        }
        racks
    }

    /// The rack that consists of exactly these brokers.
    pub fn rack_named_by(&self, brokers: &[BrokerId]) -> Option<&str> {
        let rack = self.rack_of(*brokers.first()?)?;
        let mut all = self.brokers.iter().map(|broker| broker.id);
        all.all(|id| brokers.contains(&id) == (self.rack_of(id) == Some(rack)))
            .then_some(rack)
    }

    pub fn split_of(&self, id: BrokerId) -> Option<&NetworkSplit> {
        self.splits.iter().find(|split| split.brokers.contains(&id))
    }

    /// Whether a broker is in a split, or all its links were cut one by one.
    pub fn is_cut_off(&self, id: BrokerId) -> bool {
        self.split_of(id).is_some() || self.is_isolated(id)
    }

    pub fn is_cut_off_from_clients(&self, id: BrokerId) -> bool {
        self.split_of(id).is_some_and(|split| split.from_clients)
    }
}
