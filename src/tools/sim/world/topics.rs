//! The topics of a run, which are created, expanded and deleted while clients use them.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_client::{AdminRequest, PlacementRequest};

use crate::clients::SimWorkload;
use crate::clients::admin_workload::AdminTask;
use crate::history::{SendOutcome, SimPartitionId};
use crate::schedule::{SimFault, SimSchedule};
use crate::world::SimWorld;
use crate::world::queue::SimEvent;

/// How often a topic checks whether the share groups are prepared, in milliseconds.
const PREPARATION_POLL_MS: i64 = 20;

#[derive(Default)]
pub(crate) struct SimTopics {
    /// The topics that exist and are not being deleted, with the ids of their partitions.
    pub partitions: BTreeMap<u32, Vec<SimPartitionId>>,
    counts: BTreeMap<u32, i32>,
}

impl SimTopics {
    /// Adds every existing topic to a workload.
    pub fn add_to(&self, now: Time, schedule: &SimSchedule, role: &mut SimWorkload) {
        for topic in self.partitions.keys() {
            self.add_partitions_to(now, schedule, role, *topic, 0);
        }
    }

    fn add_partitions_to(
        &self,
        now: Time,
        schedule: &SimSchedule,
        role: &mut SimWorkload,
        topic: u32,
        first: usize,
    ) {
        let name = &schedule.topics[topic as usize].name;
        let places = self.partitions.get(&topic).into_iter().flatten();
        for (index, place) in (0..).map(PartitionIndex).zip(places).skip(first) {
            match role {
                SimWorkload::Producer(writer) => writer.add_partition(now, *place, name, index),
                SimWorkload::Consumer(reader) => reader.add_partition(now, *place, name, index),
                SimWorkload::Member(member) => member.add_partition(*place, name, index),
                // Transactional records have no keys, which a compacted topic requires.
                SimWorkload::TxnProducer(_) if schedule.compacts(topic) => {}
                SimWorkload::TxnProducer(txn_producer) => {
                    txn_producer.add_partition(*place, name, index)
                }
                SimWorkload::ShareConsumer(_) | SimWorkload::Admin(_) => {}
            }
        }
    }
}

impl SimWorld {
    /// Starts creating a topic of the schedule.
    pub(crate) fn create_topic(&mut self, number: u32) {
        if let SimWorkload::Admin(admin) = &self.clients[0].role
            && admin.pending().contains(&AdminTask::PrepareShareGroups)
        {
            let retry = SimEvent::CreateTopic(number);
            return self.queue.push_in_ms(PREPARATION_POLL_MS, retry);
        }
        let topic = &self.schedule.topics[number as usize];
        let request = AdminRequest::CreateTopic {
            name: topic.name.clone(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs: topic.configs.clone(),
        };
        self.submit_admin_task(AdminTask::Make(number), request);
    }

    /// Submits a task to the admin client.
    fn submit_admin_task(&mut self, task: AdminTask, request: AdminRequest) {
        if let SimWorkload::Admin(admin) = &mut self.clients[0].role {
            admin.submit(self.queue.now, task, request);
        }
        self.run_client(0);
    }

    /// Handles a completed admin task.
    pub(crate) fn on_admin_task_done(&mut self, task: AdminTask) {
        match task {
            AdminTask::Make(topic) => self.open_partitions(topic, 0),
            AdminTask::Grow(topic, total) => {
                let known = self.topics.partitions.get(&topic).map(Vec::len);
                let more = usize::try_from(total).unwrap_or(0);
                if let Some(known) = known.filter(|known| *known < more) {
                    self.topics.counts.insert(topic, total);
                    self.open_partitions(topic, known);
                }
            }
            AdminTask::Delete(_) | AdminTask::PrepareShareGroups | AdminTask::Try(_) => {}
        }
    }

    /// Registers a topic's partitions from index `first` on, so that clients start using them.
    fn open_partitions(&mut self, topic: u32, first: usize) {
        let plan = &self.schedule.topics[topic as usize];
        let total = *self.topics.counts.entry(topic).or_insert(plan.partitions);
        for index in (0..total).skip(first) {
            let number = self.history.partitions.len();
            let place = SimPartitionId(u16::try_from(number).expect("a run has few partitions"));
            self.history
                .partitions
                .push((plan.name.clone(), PartitionIndex(index)));
            if self.schedule.compacts(topic) {
                self.history.compaction.partitions.insert(place);
                self.history.compaction.tombstones_expire = self.schedule.tombstones_expire();
            }
            if self.schedule.may_lose_by_election(topic) {
                self.history.unclean.insert(place);
            }
            self.topics.partitions.entry(topic).or_default().push(place);
        }
        let (now, topics) = (self.queue.now, &self.topics);
        for client in &mut self.clients {
            topics.add_partitions_to(now, &self.schedule, &mut client.role, topic, first);
        }
        for number in 1..self.clients.len() {
            self.run_client(number);
        }
    }

    /// Executes an admin operation from the schedule.
    pub(crate) fn run_admin_operation(&mut self, fault: &SimFault) {
        let name = |topic: u32| self.schedule.topics[topic as usize].name.clone();
        match fault {
            SimFault::DeleteTopic { topic } => self.delete_topic(*topic),
            SimFault::AddPartitions { topic, more } => {
                let known = self.topics.partitions.get(topic).map_or(0, Vec::len);
                let total = i32::try_from(known).unwrap_or(0) + more;
                let topic_name = name(*topic);
                if known > 0 {
                    let request = AdminRequest::AddPartitions {
                        topic: topic_name,
                        total,
                    };
                    self.submit_admin_task(AdminTask::Grow(*topic, total), request);
                }
            }
            SimFault::SetMinInsync { topic, to } => {
                let value = ("min.insync.replicas".to_owned(), Some(to.to_string()));
                let request = AdminRequest::AlterTopic {
                    topic: name(*topic),
                    configs: vec![value],
                };
                self.submit_admin_task(AdminTask::Try("configurations changed"), request);
            }
            SimFault::Elect {
                topic,
                partition,
                unclean,
            } => {
                let request = AdminRequest::Placement(PlacementRequest::Elect {
                    topic: name(*topic),
                    partition: *partition,
                    unclean: *unclean,
                });
                let done = if *unclean {
                    "elected uncleanly"
                } else {
                    "preferred leader elected"
                };
                self.submit_admin_task(AdminTask::Try(done), request);
            }
            SimFault::Reassign {
                topic,
                partition,
                replicas,
            } => {
                let request = AdminRequest::Placement(PlacementRequest::Reassign {
                    topic: name(*topic),
                    partition: *partition,
                    to: Some(replicas.clone()),
                });
                self.submit_admin_task(AdminTask::Try("moves begun"), request);
            }
            other => unreachable!("not an admin operation: {other:?}"),
        }
    }

    /// Deletes a topic. Nothing is guaranteed about its records from now on.
    fn delete_topic(&mut self, topic: u32) {
        let Some(places) = self.topics.partitions.remove(&topic) else {
            return;
        };
        let name = self.schedule.topics[topic as usize].name.clone();
        self.history.deleted.extend(places);
        // Its records may be gone even if the outcome of the deletion stays unknown.
        self.invariants.mark_lossy(&name);
        for client in &mut self.clients {
            match &mut client.role {
                SimWorkload::Producer(writer) => writer.drop_topic(&name),
                SimWorkload::Consumer(reader) => reader.drop_topic(&name),
                SimWorkload::Member(member) => member.drop_topic(&name),
                SimWorkload::TxnProducer(txn_producer) => txn_producer.drop_topic(&name),
                SimWorkload::ShareConsumer(_) | SimWorkload::Admin(_) => {}
            }
        }
        let request = AdminRequest::DeleteTopic { name };
        self.submit_admin_task(AdminTask::Delete(topic), request);
    }

    pub(crate) fn delete_records(&mut self, topic: u32, partition: PartitionIndex, percent: u32) {
        let index = usize::try_from(partition.0).unwrap_or(0);
        let places = self.topics.partitions.get(&topic);
        let Some(place) = places.and_then(|places| places.get(index)).copied() else {
            return;
        };
        let acked = self
            .history
            .sent
            .iter()
            .filter(|sent| sent.partition == place);
        let offsets = acked.filter_map(|sent| match sent.outcome {
            Some((_, _, SendOutcome::Acked(Some(offset)))) => Some(offset),
            _ => None,
        });
        let Some(Offset(last)) = offsets.max() else {
            return;
        };
        let before = Offset(last * i64::from(percent) / 100);
        let deleted = self.history.shares.deleted_before.entry(place).or_default();
        *deleted = before.max(*deleted);
        let request = AdminRequest::DeleteRecords {
            topic: self.schedule.topics[topic as usize].name.clone(),
            before: vec![(partition, before)],
        };
        self.submit_admin_task(AdminTask::Try("records deleted"), request);
    }
}
