//! What a driver reads from a broker: its effects, its status and its snapshots.

use klar_base::ids::{BrokerId, Time};
use klar_inspect::SnapshotFocus;

use crate::coordinators::coordinator_loads;
use crate::effect::BrokerEffect;
use crate::settle::check_cheap_invariants;
use crate::snapshot::BrokerStateSnapshot;
use crate::snapshot::quorum::{snapshot_in_flight, snapshot_quorum, snapshot_registrations};
use crate::state::Broker;

impl Broker {
    /// Takes the effects that the driver must execute, in order. Call it after every input.
    pub fn take_effects(&mut self) -> Vec<BrokerEffect> {
        std::mem::take(&mut self.node.effects)
    }

    /// A counter that increases whenever a new snapshot would differ from the last one.
    pub fn change_count(&self) -> u64 {
        self.change_count
    }

    pub fn id(&self) -> BrokerId {
        self.node.config.id
    }

    /// The largest allowed request in bytes. The driver closes a connection that announces a larger one, without
    /// reading it.
    pub fn request_max_bytes(&self) -> usize {
        let limit = self.node.config_number("socket.request.max.bytes");
        usize::try_from(limit).unwrap_or(0)
    }

    /// Whether this incarnation is live, and at least `all` brokers are, according to this broker's
    /// metadata.
    pub fn is_live_in_cluster(&self, all: usize) -> bool {
        self.node.is_joined(all)
    }

    /// Whether the cluster no longer needs this broker.
    pub fn may_shut_down(&self) -> bool {
        let decides = self.control.quorum.is_leader() || self.control.quorum.is_resigning();
        if self.control.is_standalone {
            self.control.registration.stopping
        } else {
            self.control.registration.may_stop && !decides
        }
    }

    /// Whether the cluster that this broker started with may still move leaders by itself.
    pub fn is_starting_with_cluster(&self) -> bool {
        self.control.is_starting_with_cluster()
    }

    /// Whether a sync of logs is in progress.
    pub fn is_syncing(&self) -> bool {
        self.replicas.flushes.is_syncing()
    }

    /// Whether a queued run may begin, which it may not during shutdown.
    pub fn may_clean(&self) -> bool {
        !self.replicas.cleaner.closing
    }

    /// Makes the next snapshot rebuild every topic, including those for which only time has passed.
    pub fn invalidate_topic_snapshots(&mut self) {
        let replicas = &mut self.replicas;
        replicas
            .snapshot_changes
            .topics
            .extend(replicas.topics.keys());
    }

    /// Builds the broker's current snapshot, with log contents for what `focus` names.
    pub fn build_snapshot(&mut self, now: Time, focus: &SnapshotFocus) -> BrokerStateSnapshot {
        for lanes in &focus.lanes {
            if let Some(topic) = self.node.image.topic_by_name(&lanes.topic) {
                self.replicas.snapshot_changes.mark_topic_changed(topic.id);
            }
        }
        let topics = self
            .snapshot_cache
            .snapshot_topics(&self.node, &mut self.replicas, now);
        let lanes = self.snapshot_cache.snapshot_lanes(
            &mut self.node,
            &mut self.replicas,
            &mut self.change_count,
            &focus.lanes,
        );
        let record = self.snapshot_cache.snapshot_record(
            &mut self.node,
            &mut self.replicas,
            now,
            focus.record.as_ref(),
        );
        let segment = self.snapshot_cache.snapshot_segment(
            &mut self.node,
            &mut self.replicas,
            &mut self.change_count,
            now,
            focus.segment.as_ref(),
        );
        BrokerStateSnapshot {
            time: now,
            cluster_id: self.node.config.cluster_id.clone(),
            broker_epoch: self.node.epoch,
            broker: self
                .snapshot_cache
                .snapshot_broker_info(&self.node, &self.connections),
            topics,
            groups: self
                .snapshot_cache
                .snapshot_groups(&self.node, &mut self.groups),
            transactions: self
                .snapshot_cache
                .snapshot_transactions(&self.node, &mut self.transactions),
            loading: coordinator_loads(
                &self.node,
                &self.replicas,
                &self.groups,
                &self.transactions,
            ),
            totals: self.totals,
            quorum: snapshot_quorum(&self.node, &self.control, now),
            applied: self.control.applied,
            registrations: snapshot_registrations(&self.node),
            in_flight: snapshot_in_flight(
                &self.node,
                &self.control,
                &self.replicas,
                &self.parked,
                &self.connections,
            ),
            connections: self
                .connections
                .open_connection_snapshots(self.node.config.id),
            closed_connections: self.connections.closed_connection_snapshots(),
            lanes,
            record,
            segment,
        }
    }

    /// Asserts all invariants. It walks the whole state, so it is meant for tests and simulations.
    pub fn check_invariants(&self) {
        check_cheap_invariants(&self.control, &self.replicas);
        self.node.image.check_invariants();
        self.parked.check_parked_invariants();
        self.sessions.check_session_invariants();
        for (_, shard) in self.groups.group_shards() {
            shard.check_invariants();
        }
        self.transactions.check_txn_invariants();
        self.replicas
            .check_replica_invariants(&self.node.image, |id| self.parked.is_parked(id));
    }
}
