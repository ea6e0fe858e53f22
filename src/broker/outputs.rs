//! What a driver reads from a broker: its effects, its status and its snapshots.

use crate::coordinators::loads;
use crate::effect::Effect;
use crate::picture::BrokerPicture;
use crate::picture::quorum::{show_in_flight, show_quorum, show_registrations};
use crate::settle::check_cheap;
use crate::state::Broker;
use klar_base::ids::{BrokerId, Time};
use klar_inspect::Focus;

impl Broker {
    /// Takes what the driver must carry out, in order. Call it after every other verb.
    pub fn effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.node.effects)
    }

    /// A number that grows when a picture would differ from the last one.
    pub fn changed(&self) -> u64 {
        self.changed
    }

    /// This broker's number.
    pub fn id(&self) -> BrokerId {
        self.node.config.id
    }

    /// Largest request in bytes: what the driver closes a connection for without reading on.
    pub fn request_max_bytes(&self) -> usize {
        let limit = self.node.number("socket.request.max.bytes");
        usize::try_from(limit).unwrap_or(0)
    }

    /// Whether the cluster counts on this run of this broker, and on as many as `all`, as far as it knows itself.
    pub fn is_joined(&self, all: usize) -> bool {
        self.node.is_joined(all)
    }

    /// Whether nobody needs this broker any more.
    pub fn may_stop(&self) -> bool {
        let decides = self.control.quorum.is_leader() || self.control.quorum.is_leaving();
        if self.control.is_lone {
            self.control.registration.stopping
        } else {
            self.control.registration.may_stop && !decides
        }
    }

    /// Whether the cluster that this broker started with may still move leaders by itself.
    pub fn is_starting_with_cluster(&self) -> bool {
        self.control.is_starting_with_cluster()
    }

    /// Whether an answer to a sync of logs is still to come.
    pub fn is_syncing(&self) -> bool {
        self.replicas.flushes.is_syncing()
    }

    /// Whether a run that waited may begin: not while the broker stops.
    pub fn may_clean(&self) -> bool {
        !self.replicas.cleaner.closing
    }

    /// Has the next picture look at every topic again, also at those of which only time passed.
    pub fn show_anew(&mut self) {
        let replicas = &mut self.replicas;
        replicas.unshown.topics.extend(replicas.topics.keys());
    }

    /// What the broker shows of itself now, with contents for what `focus` names.
    pub fn picture(&mut self, now: Time, focus: &Focus) -> BrokerPicture {
        for lanes in &focus.lanes {
            if let Some(topic) = self.node.image.topic_named(&lanes.topic) {
                self.replicas.unshown.touch(topic.id);
            }
        }
        let topics = self.shown.show_topics(&self.node, &mut self.replicas, now);
        let lanes = self.shown.show_lanes(
            &mut self.node,
            &mut self.replicas,
            &mut self.changed,
            &focus.lanes,
        );
        let record = self.shown.show_record(
            &mut self.node,
            &mut self.replicas,
            now,
            focus.record.as_ref(),
        );
        let segment = self.shown.show_segment(
            &mut self.node,
            &mut self.replicas,
            &mut self.changed,
            now,
            focus.segment.as_ref(),
        );
        BrokerPicture {
            time: now,
            cluster_id: self.node.config.cluster_id.clone(),
            broker_epoch: self.node.epoch,
            broker: self.shown.show_broker(&self.node, &self.connections),
            topics,
            groups: self.shown.show_groups(&self.node, &mut self.groups),
            transactions: self
                .shown
                .show_transactions(&self.node, &mut self.transactions),
            loading: loads(&self.node, &self.replicas, &self.groups, &self.transactions),
            totals: self.totals,
            quorum: show_quorum(&self.node, &self.control, now),
            applied: self.control.applied,
            registrations: show_registrations(&self.node),
            in_flight: show_in_flight(
                &self.node,
                &self.control,
                &self.replicas,
                &self.parked,
                &self.connections,
            ),
            connections: self.connections.shown(self.node.config.id),
            gone: self.connections.gone(),
            lanes,
            record,
            segment,
        }
    }

    /// What must hold at any moment. Costs a walk over everything: for tests and simulations.
    pub fn check(&self) {
        check_cheap(&self.control, &self.replicas);
        self.node.image.check();
        self.parked.check();
        self.sessions.check();
        for (_, shard) in self.groups.shards() {
            shard.check();
        }
        self.transactions.check();
        self.replicas
            .check(&self.node.image, |id| self.parked.holds(id));
    }
}
