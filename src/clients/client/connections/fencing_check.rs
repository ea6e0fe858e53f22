//! Finds out whether the cluster has fenced a broker that has stopped making progress.
//!
//! A broker that is cut off, and any broker on its side of the split, still names the old leaders and coordinators. A
//! client that asked one of them would wait for another timeout. So it asks several brokers at once, and believes the
//! one that no longer lists the suspect.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, Time};
use klar_protocol::messages::metadata::{MetadataRequest, MetadataResponse};
use klar_protocol::{ApiKey, WireReader, WireWriter};

use super::{BrokerAddress, ConnectionPool, LinkId, RequestPurpose};

/// How long requests to a suspect, and lookups, wait for the check.
const CHECK_TIMEOUT_MS: i64 = 1_000;
const MAX_ASKED_BROKERS: usize = 8;

pub(super) struct FencingCheck {
    suspects: BTreeSet<BrokerId>,
    /// The brokers that have not responded yet, each with whether its request was sent.
    awaited: BTreeMap<BrokerId, bool>,
    pub until: Time,
}

impl ConnectionPool {
    /// Starts a check, unless the broker is known to be fenced or there is no other to ask.
    pub fn suspect(&mut self, now: Time, suspect: BrokerId) {
        if !self.cluster.brokers.contains_key(&suspect) || self.cluster.brokers.len() < 2 {
            return;
        }

        let others = self.cluster.brokers.keys().filter(|id| **id != suspect);
        let check = self.fencing_check.get_or_insert_with(|| FencingCheck {
            suspects: BTreeSet::new(),
            awaited: others
                .take(MAX_ASKED_BROKERS)
                .map(|id| (*id, false))
                .collect(),
            until: now.plus_ms(CHECK_TIMEOUT_MS),
        });
        check.suspects.insert(suspect);
        self.informed_broker = None;
        self.stop_awaiting(suspect);
    }

    pub(super) fn is_suspect(&self, address: &BrokerAddress) -> bool {
        let mut suspects = self.fencing_check.iter().flat_map(|check| &check.suspects);
        suspects.any(|id| self.cluster.brokers.get(id) == Some(address))
    }

    pub(super) fn broker_at(&self, address: &BrokerAddress) -> Option<BrokerId> {
        let mut brokers = self.cluster.brokers.iter();
        brokers.find(|(_, at)| *at == address).map(|(id, _)| *id)
    }

    /// Sends the requests whose links are ready, and ends a check that takes too long.
    pub(super) fn advance_fencing_check(&mut self, now: Time) {
        self.fencing_check.take_if(|check| check.until <= now);
        let awaited = self.fencing_check.iter().flat_map(|check| &check.awaited);
        let unsent = awaited.filter(|(_, is_sent)| !**is_sent);

        for broker in Vec::from_iter(unsent.map(|(id, _)| *id)) {
            let Some(link) = self.link_to(now, broker) else {
                continue;
            };
            if self.send_check(now, link, broker).is_none() {
                self.stop_awaiting(broker);
            } else if let Some(check) = &mut self.fencing_check {
                check.awaited.insert(broker, true);
            }
        }
    }

    fn send_check(&mut self, now: Time, link: LinkId, broker: BrokerId) -> Option<()> {
        let version = self.version(link, ApiKey::Metadata, i16::MAX)?;
        let request = MetadataRequest {
            topics: (!self.wants_all).then(|| self.wanted_topics()),
            allow_auto_topic_creation: self.config.create_topics,
            ..MetadataRequest::default()
        };
        let write = |writer: &mut WireWriter, version| request.encode(writer, version);
        let purpose = Some(RequestPurpose::FencingCheck(broker));
        self.transmit(now, link, ApiKey::Metadata, version, purpose, write)
            .ok()
    }

    pub(super) fn on_check_response(
        &mut self,
        broker: BrokerId,
        mut reader: WireReader,
        version: i16,
    ) {
        let Some(check) = &self.fencing_check else {
            return;
        };
        let omits_suspect = |response: &MetadataResponse| {
            let is_listed = |id: &BrokerId| response.brokers.iter().any(|one| one.node_id == id.0);
            !response.brokers.is_empty() && !check.suspects.iter().all(is_listed)
        };

        let response = MetadataResponse::decode(&mut reader, version).ok();
        let Some(response) = response.filter(omits_suspect) else {
            return self.stop_awaiting(broker);
        };
        self.cluster.apply(&response, self.wants_all);
        self.informed_broker = self.cluster.brokers.get(&broker).cloned();
        self.fencing_check = None;
    }

    pub(super) fn stop_awaiting(&mut self, broker: BrokerId) {
        self.fencing_check.take_if(|check| {
            check.awaited.remove(&broker);
            check.awaited.is_empty()
        });
    }
}
