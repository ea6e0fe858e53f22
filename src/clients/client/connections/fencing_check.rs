//! Finds out whether the cluster has fenced a broker that has stopped making progress.
//!
//! A broker that is cut off, and any broker on its side of the split, still names the old leaders and coordinators. A
//! client that asked one of them would wait for another timeout. So it asks several brokers at once, and believes the
//! one that no longer lists the suspect. Kafka's clients have no such check, so it is off unless a client asks for it.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_protocol::messages::metadata::{MetadataRequest, MetadataResponse};
use klar_protocol::{ApiKey, WireReader, WireWriter};

use super::{BrokerAddress, ClusterView, ConnectionPool, LinkId, RequestPurpose};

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
        let brokers = &self.cluster.brokers;
        if !self.checks_fencing || !brokers.contains_key(&suspect) || brokers.len() < 2 {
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
        self.preferred_metadata_broker = None;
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
            allow_auto_topic_creation: false,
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
        let is_current = |response: &MetadataResponse| {
            let mut reported = ClusterView::default();
            reported.apply(response, false);
            shows_fencing(&self.cluster, &reported, &check.suspects)
        };

        let response = MetadataResponse::decode(&mut reader, version).ok();
        let Some(response) = response.filter(is_current) else {
            return self.stop_awaiting(broker);
        };
        self.cluster.apply(&response, self.wants_all);
        self.preferred_metadata_broker = self.cluster.brokers.get(&broker).cloned();
        self.fencing_check = None;
    }

    pub(super) fn stop_awaiting(&mut self, broker: BrokerId) {
        self.fencing_check.take_if(|check| {
            check.awaited.remove(&broker);
            check.awaited.is_empty()
        });
    }
}

/// Whether a broker reports the fencing of a suspect or a leader. One that was cut off before they joined omits them
/// too, but it has no newer leader epochs for their partitions.
fn shows_fencing(
    known: &ClusterView,
    reported: &ClusterView,
    suspects: &BTreeSet<BrokerId>,
) -> bool {
    let is_omitted = |id: &BrokerId| !reported.brokers.contains_key(id);
    let mut has_fenced = suspects.iter().any(is_omitted);

    for (name, topic) in &known.topics {
        for (index, partition) in (0..).map(PartitionIndex).zip(&topic.partitions) {
            let epoch = reported.partition(name, index).map(|new| new.leader_epoch);
            let has_lost_leader = partition.leader.as_ref().is_some_and(is_omitted);
            let is_outdated = if has_lost_leader {
                epoch <= Some(partition.leader_epoch)
            } else {
                epoch < Some(partition.leader_epoch)
            };
            if is_outdated {
                return false;
            }
            has_fenced |= has_lost_leader;
        }
    }
    has_fenced && !reported.brokers.is_empty()
}

#[cfg(test)]
mod tests {
    use klar_base::ids::LeaderEpoch;

    use super::*;
    use crate::cluster_view::{PartitionView, TopicView};

    fn view(brokers: &[i32], leader: i32, epoch: i32) -> ClusterView {
        let address = BrokerAddress {
            host: "broker".to_owned(),
            port: 1,
        };
        let topic = TopicView {
            partitions: vec![PartitionView {
                leader: Some(BrokerId(leader)),
                leader_epoch: LeaderEpoch(epoch),
            }],
            ..TopicView::default()
        };
        ClusterView {
            brokers: brokers
                .iter()
                .map(|id| (BrokerId(*id), address.clone()))
                .collect(),
            controller: None,
            topics: [("t".to_owned(), topic)].into(),
        }
    }

    #[test]
    fn only_a_broker_with_newer_metadata_is_believed() {
        let known = view(&[1, 2, 3], 1, 5);
        for (suspect, reported, is_believed) in [
            (1, view(&[2, 3], 2, 6), true),
            (3, view(&[2, 3], 2, 6), true),
            (3, view(&[1, 2], 1, 5), true),
            (1, view(&[1, 2, 3], 1, 5), false),
            (1, view(&[2, 3], 2, 4), false),
            (3, view(&[1, 2], 2, 4), false),
        ] {
            let suspects = BTreeSet::from([BrokerId(suspect)]);
            assert_eq!(
                shows_fencing(&known, &reported, &suspects),
                is_believed,
                "{reported:?}"
            );
        }
    }
}
