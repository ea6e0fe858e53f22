//! Tracks brokers from Metadata responses. Metadata lists only active brokers; the others are known from their
//! replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::{BrokerEpoch, BrokerId, Time};
use klar_model::{
    BrokerSnapshot, BrokerState, EventKind, RegistrationSnapshot, ReplicaState, one_line,
};
use klar_protocol::messages::metadata::MetadataResponseBroker;

use super::ProbeSubject;
use crate::model::{RemoteClusterModel, SurveyedBroker, update};

/// The maximum number of brokers in a snapshot.
pub const MAX_BROKERS: usize = 1_000;

impl RemoteClusterModel {
    pub(super) fn update_brokers(&mut self, listed: &[MetadataResponseBroker]) {
        let before = self.addresses();
        for one in listed {
            let id = BrokerId(one.node_id);
            let broker = self.brokers.entry(id).or_insert_with(|| offline_broker(id));
            let changes = &mut self.changes;
            update(
                &mut broker.snapshot.host,
                one_line(&one.host).into(),
                changes,
            );
            update(
                &mut broker.snapshot.port,
                u16::try_from(one.port).unwrap_or(0),
                changes,
            );
            update(
                &mut broker.rack,
                one.rack.as_deref().map(|rack| one_line(rack).into()),
                changes,
            );
            if !before.contains_key(&id) {
                set_listed(&mut broker.snapshot, true);
                let cause = "the cluster lists it".into();
                self.on_brokers_changed(EventKind::BrokerUnfenced { subject: id, cause });
            }
        }
        for id in before.into_keys() {
            if !listed.iter().any(|one| one.node_id == id.0) {
                self.mark_offline(id);
            }
        }
    }

    fn mark_offline(&mut self, id: BrokerId) {
        if let Some(broker) = self.brokers.get_mut(&id) {
            set_listed(&mut broker.snapshot, false);
            broker.transactions.clear();
        }
        for group in self
            .groups
            .values_mut()
            .filter(|group| group.snapshot.coordinator == id)
        {
            Arc::make_mut(&mut group.snapshot).orphaned = true;
        }
        let share_groups = self.share_groups.values_mut();
        for group in share_groups.filter(|group| group.snapshot.coordinator == Some(id)) {
            Arc::make_mut(&mut group.snapshot).orphaned = true;
        }
        let cause = "the cluster no longer lists it".into();
        self.on_brokers_changed(EventKind::BrokerFenced { subject: id, cause });
    }

    fn on_brokers_changed(&mut self, event: EventKind) {
        self.changes += 1;
        if self.listed_at.is_some() {
            self.events.push(event);
            self.urgent.extend([
                ProbeSubject::Topics,
                ProbeSubject::Groups,
                ProbeSubject::Quorum,
                ProbeSubject::Transactions,
            ]);
        }
    }

    /// Keeps an unlisted broker exactly as long as a replica names it. Call it after all topics were listed.
    pub(super) fn keep_offline_brokers(&mut self) {
        let partitions = self.topics.values().flat_map(|topic| &topic.partitions);
        let replicas = partitions.flat_map(|partition| &partition.replicas);
        let offline_replicas = replicas.filter(|replica| replica.state == ReplicaState::Offline);
        let named: BTreeSet<BrokerId> = offline_replicas.map(|replica| replica.broker).collect();
        self.brokers
            .retain(|id, broker| broker.snapshot.is_in_use() || named.contains(id));
        for id in named.into_iter().take(MAX_BROKERS) {
            self.brokers.entry(id).or_insert_with(|| offline_broker(id));
        }
    }
}

fn offline_broker(id: BrokerId) -> SurveyedBroker {
    let mut snapshot = BrokerSnapshot {
        id,
        host: String::new(),
        port: 0,
        state: BrokerState::Stopped,
        started: Time::default(),
        recovery: String::new(),
        registration: None,
        connections: 0,
        log_bytes: 0,
        disk_problem: None,
        start_wall_offset_ms: None,
        settings: Vec::new(),
    };
    set_listed(&mut snapshot, false);
    SurveyedBroker {
        snapshot,
        rack: None,
        log_dirs: Vec::new(),
        transactional_ids: Vec::new(),
        transactions: BTreeMap::new(),
        pending_group: String::new(),
    }
}

fn set_listed(broker: &mut BrokerSnapshot, is_listed: bool) {
    broker.state = if is_listed {
        BrokerState::Running
    } else {
        BrokerState::Stopped
    };
    broker.registration = Some(RegistrationSnapshot {
        broker: broker.id,
        epoch: BrokerEpoch::NONE,
        fenced: !is_listed,
        in_controlled_shutdown: false,
    });
}
