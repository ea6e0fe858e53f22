//! The share groups of a run: configuring them before any topic exists, and waiting at the end until they have
//! completed every record (S3).

use std::collections::BTreeMap;

use klar_base::ids::Offset;
use klar_client::AdminRequest;
use klar_model::SnapshotFocus;

use crate::clients::SimWorkload;
use crate::clients::admin_workload::AdminTask;
use crate::history::SimPartitionId;
use crate::plan::cluster::MAX_REPLICAS;
use crate::plan::share_groups::{DEAD_LETTER_PARTITIONS, DEAD_LETTER_TOPIC, share_group_id};
use crate::world::SimWorld;

/// What a leader reports about one group and partition: the start offset if it has one, and the high watermark.
type ShareProgress = (Option<Offset>, Offset);

impl SimWorld {
    /// Creates the dead-letter topic and configures the groups. The topics of the schedule wait for this. Metadata is
    /// applied in order, so every broker that leads one of their partitions then knows the configurations.
    pub(crate) fn prepare_share_groups(&mut self) {
        let (schedule, now) = (&self.schedule, self.now);
        let SimWorkload::Admin(admin) = &mut self.clients[0].role else {
            return;
        };
        if schedule.has_dead_letters() {
            let replicas = (schedule.brokers - schedule.late).min(MAX_REPLICAS);
            let request = AdminRequest::CreateTopic {
                name: DEAD_LETTER_TOPIC.to_owned(),
                partitions: DEAD_LETTER_PARTITIONS,
                replication_factor: i16::try_from(replicas).unwrap_or(1),
                configs: vec![(
                    "errors.deadletterqueue.group.enable".to_owned(),
                    "true".to_owned(),
                )],
            };
            admin.submit(now, AdminTask::PrepareShareGroups, request);
        }
        for (number, group) in schedule.share_groups.iter().enumerate() {
            admin.configure_group(now, share_group_id(number), group.configs());
        }
    }

    pub(crate) fn is_preparing_share_groups(&self) -> bool {
        let role = &self.clients[0].role;
        matches!(role, SimWorkload::Admin(admin) if admin.pending().contains(&AdminTask::PrepareShareGroups))
    }

    /// Records that a client, if it is a share consumer, may have missed a response.
    pub(crate) fn note_interruption(&mut self, client: usize) {
        if let SimWorkload::ShareConsumer(consumer) = &self.clients[client].role {
            let interruption = (consumer.group(), self.now);
            self.history.shares.interruptions.push(interruption);
        }
    }

    /// Whether every group's start offsets have reached the high watermarks, which become the ends that S3 is checked up
    /// to.
    pub(crate) fn share_groups_are_done(&mut self) -> bool {
        let progress = self.share_progress();
        let is_done = progress.values().all(|(start, end)| *start >= Some(*end));
        if is_done {
            let ends = progress.into_iter().map(|(key, (_, end))| (key, end));
            self.history.shares.required_ends = ends.collect();
        }
        is_done
    }

    /// Describes the partitions that a group has not completed, and the group's consumers.
    pub(crate) fn describe_share_backlog(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        for ((group, partition), (start, end)) in self.share_progress() {
            if start < Some(end) {
                let (group, name) = (share_group_id(group), self.history.name(partition));
                lines.push(format!("S3: {group} is at {start:?} of {end} in {name}"));
            }
        }
        for client in &self.clients {
            if let SimWorkload::ShareConsumer(consumer) = &client.role
                && !lines.is_empty()
            {
                lines.push(consumer.describe());
            }
        }
        lines
    }

    fn share_progress(&mut self) -> BTreeMap<(usize, SimPartitionId), ShareProgress> {
        let mut progress = BTreeMap::new();
        for group in self.schedule.share_consumers.iter().map(|plan| plan.group) {
            let plan = &self.schedule.share_groups[group];
            for (topic, partitions) in self
                .topics
                .iter()
                .filter(|(topic, _)| plan.subscribes_to(**topic))
            {
                // An unclean election may lose a marker, and the last stable offset then never advances (T5).
                let name = &self.schedule.topics[*topic as usize].name;
                if !(plan.read_committed
                    && self.history.transactions.elected_uncleanly.contains(name))
                {
                    progress.extend(
                        partitions
                            .iter()
                            .map(|id| ((group, *id), (None, Offset::ZERO))),
                    );
                }
            }
        }
        for (id, node) in self
            .nodes
            .iter_mut()
            .filter(|_| !self.schedule.share_groups.is_empty())
        {
            let Some(broker) = node.broker.as_mut() else {
                continue;
            };
            let snapshot = broker.build_snapshot(self.now, &SnapshotFocus::default());
            for ((group, partition), known) in &mut progress {
                let (name, index) = &self.history.partitions[usize::from(partition.0)];
                let topics = snapshot.topics.iter().filter(|topic| topic.name == *name);
                let mut logs = topics.flat_map(|topic| &topic.partitions);
                let Some(log) = logs.find(|log| log.index == *index && log.leader == Some(*id))
                else {
                    continue;
                };
                let group = share_group_id(*group);
                let mut shares = snapshot.share_partitions.iter();
                let share = shares.find(|one| {
                    one.group == group && one.topic == *name && one.partition == *index
                });
                *known = (
                    share.and_then(|share| share.start_offset),
                    log.high_watermark,
                );
            }
        }
        progress
    }
}
