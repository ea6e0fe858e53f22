//! The end of a run: once every request is complete and every group has its assignment, all partitions are read.

use std::collections::BTreeMap;

use klar_model::SnapshotFocus;

use crate::clients::consumer::SimConsumer;
use crate::clients::{SimClient, SimWorkload};
use crate::faults::{FINAL_REQUEST_TIMEOUT_MS, PROBE_MS};
use crate::history::groups::SimGroupId;
use crate::history::{SendOutcome, SimPartitionId};
use crate::schedule::SimConsumerPlan;
use crate::world::{SimPhase, SimWorld};

impl SimWorld {
    /// Moves to the next phase of the run when the current one is complete.
    pub(crate) fn advance_phase(&mut self) {
        match self.phase {
            SimPhase::Settling => {
                let idle = |client: &SimClient| match &client.role {
                    SimWorkload::Producer(writer) => writer.is_idle(),
                    SimWorkload::Admin(admin) => admin.is_idle(),
                    SimWorkload::Consumer(_) | SimWorkload::ShareConsumer(_) => true,
                    SimWorkload::Member(member) => {
                        member.is_settled() && member.has_followed_resets(&self.history.groups)
                    }
                    SimWorkload::TxnProducer(txn_producer) => txn_producer.is_settled(),
                };
                let idle = self.clients.iter().all(idle) && self.groups_own_all_partitions();
                if idle
                    && self.leaders_agree()
                    && self.transactions_are_over()
                    && self.share_groups_are_done()
                {
                    self.begin_final_read();
                }
            }
            SimPhase::Reading => {
                let unread = |client: &SimClient| match &client.role {
                    SimWorkload::Consumer(reader) => {
                        reader.is_final() && !reader.unread().is_empty()
                    }
                    _ => false,
                };
                if !self.clients.iter().any(unread) {
                    self.phase = SimPhase::Over;
                }
            }
            SimPhase::Faults | SimPhase::Over => {}
        }
    }

    /// Whether all running brokers agree on the leaders. A deposed leader that does not know it yet would give the
    /// final consumer an end offset before records that its successor acknowledged.
    fn leaders_agree(&mut self) -> bool {
        let mut known = BTreeMap::new();
        let brokers = self.nodes.values_mut().filter_map(|s| s.broker.as_mut());
        for broker in brokers {
            for topic in broker
                .build_snapshot(self.now, &SnapshotFocus::default())
                .topics
                .iter()
            {
                for partition in &topic.partitions {
                    let leader = (partition.leader, partition.leader_epoch);
                    let place = (topic.name.clone(), partition.index);
                    if *known.entry(place).or_insert(leader) != leader {
                        return false;
                    }
                }
            }
        }
        true
    }

    fn begin_final_read(&mut self) {
        let probe = self.probe;
        let of_probe = self
            .history
            .sent
            .iter()
            .filter(|sent| sent.producer == probe);
        let mut stuck =
            of_probe.filter(|s| !matches!(s.outcome, Some((_, _, SendOutcome::Acked(_)))));
        if let Some(sent) = stuck.next() {
            let (place, of) = (self.history.name(sent.partition), sent.partition);
            self.trace_partition(of);
            let what = format!("{place} takes no record {PROBE_MS} ms after everything was healed");
            self.report_violation("no progress", what);
            return;
        }
        self.trace
            .event(self.now, &[14], None, || "every call has ended".to_owned());
        self.phase = SimPhase::Reading;
        self.stop_consumers();
        self.start_final_consumer(false);
        if !self.schedule.transactors.is_empty() {
            self.start_final_consumer(true);
        }
    }

    /// Starts a consumer that reads every partition to its end.
    fn start_final_consumer(&mut self, read_committed: bool) {
        let plan = SimConsumerPlan {
            max_wait_ms: 50,
            partition_max_bytes: 1 << 20,
            request_timeout_ms: FINAL_REQUEST_TIMEOUT_MS,
            read_committed,
        };
        self.last_client_id += 1;
        let mut reader = SimConsumer::new(&plan, self.last_client_id, self.schedule.brokers, true);
        if self.schedule.has_dead_letters() && !read_committed {
            reader.add_dead_letter_topic(self.now);
        }
        let mut role = SimWorkload::Consumer(Box::new(reader));
        self.add_topics_to(&mut role);
        self.clients.push(SimClient::new(role));
        self.run_client(self.clients.len() - 1);
    }

    /// Writes every broker's view of a partition to the trace.
    fn trace_partition(&mut self, place: SimPartitionId) {
        let Some((topic, index)) = self.history.partitions.get(usize::from(place.0)).cloned()
        else {
            return;
        };
        for (id, node) in &mut self.nodes {
            let Some(broker) = node.broker.as_mut() else {
                continue;
            };
            let topics = broker
                .build_snapshot(self.now, &SnapshotFocus::default())
                .topics;
            let of_topic = topics.iter().filter(|t| t.name == topic);
            for partition in of_topic.flat_map(|t| &t.partitions) {
                if partition.index == index {
                    let line = format!("broker {id}: {partition:?}");
                    self.trace.text(self.now, &line);
                }
            }
        }
    }

    /// Stops all other consumers. A record acknowledged only by its leader may become readable after the offset that
    /// the final consumer takes for the end.
    fn stop_consumers(&mut self) {
        for client in &mut self.clients {
            match &mut client.role {
                SimWorkload::Consumer(reader) => reader.drop_all(),
                SimWorkload::Member(member) => member.retire(),
                SimWorkload::ShareConsumer(member) => member.retire(),
                // They have nothing left to read.
                SimWorkload::TxnProducer(_) | SimWorkload::Producer(_) | SimWorkload::Admin(_) => {}
            }
        }
    }

    /// Whether each group owns every partition. A returning static leader must leave the assignment as it is (KIP-814),
    /// so its group may miss partitions created in the meantime, as in Kafka.
    fn groups_own_all_partitions(&self) -> bool {
        let mut owned: BTreeMap<SimGroupId, Vec<SimPartitionId>> = BTreeMap::new();
        for client in &self.clients {
            if let SimWorkload::Member(member) = &client.role {
                owned
                    .entry(member.group)
                    .or_default()
                    .extend(member.owned());
            }
        }
        let mut all: Vec<SimPartitionId> = self.topics.values().flatten().copied().collect();
        all.sort_unstable();
        owned.into_iter().all(|(group, mut of_group)| {
            of_group.sort_unstable();
            let mut members = self.schedule.members.iter();
            let fixed = members.any(|member| member.group == group.0 && member.is_static);
            of_group == all || fixed
        })
    }

    /// Reports what the run is still waiting for at its deadline.
    pub(crate) fn report_stuck(&mut self) {
        let mut what = Vec::new();
        for (number, client) in self.clients.iter().enumerate() {
            match &client.role {
                SimWorkload::Producer(writer) if !writer.is_idle() => {
                    what.push(format!("writer {number} waits for answers"));
                }
                SimWorkload::Member(member) if self.phase == SimPhase::Settling => {
                    what.push(member.describe());
                }
                SimWorkload::TxnProducer(txn_producer) if self.phase == SimPhase::Settling => {
                    what.push(txn_producer.describe());
                }
                SimWorkload::Admin(admin) if !admin.is_idle() => {
                    what.push(format!("the administrator waits: {:?}", admin.pending()));
                }
                SimWorkload::Consumer(reader) if self.phase == SimPhase::Reading => {
                    let unread = reader.unread();
                    if reader.is_final() {
                        what.push(format!("not read to the end: {}", unread.join(", ")));
                    }
                }
                _ => {}
            }
        }
        if self.phase == SimPhase::Settling && !self.groups_own_all_partitions() {
            let all = self.topics.values().flatten();
            let all: Vec<String> = all.map(|place| self.history.name(*place)).collect();
            what.push(format!("groups are to have {}", all.join(", ")));
        }
        if self.phase == SimPhase::Settling {
            what.extend(self.describe_share_backlog());
        }
        self.report_violation("stuck", what.join("; "));
    }
}
