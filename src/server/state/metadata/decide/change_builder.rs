//! Builds the change to one partition, including its leader election, after its replicas, its ISR or the live brokers
//! have changed.
//!
//! Every decision about an existing partition goes through a [`PartitionChangeBuilder`]: set the changes, then call
//! `build` for the resulting [`PartitionChange`]. It completes reassignments, maintains the ELR (KIP-966), elects a
//! leader, and marks every election outside the ISR and ELR as unclean (E3).
//!
//! A new leader epoch begins when the leader changes, the partition loses its leader, or a replica leaves the partition
//! or loses its records, so that its earlier fetches are fenced. An ISR change alone begins none.

use klar_base::ids::{BrokerId, PartitionIndex, TopicId};
use klar_base::plants::{PlantedBug, is_planted};

use super::DecisionContext;
use crate::metadata::{
    LeaderRecovery, MetadataRecord, PartitionChange, PartitionImage, TopicImage,
};

/// Which kind of election to hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ElectionMode {
    /// Only if the leader cannot continue: from the ISR, or from the ELR while the ISR is empty.
    Needed,
    /// The preferred leader takes over if it can.
    Preferred,
    /// As `Needed`, and when nobody eligible is left, any live replica: records may be lost.
    Unclean,
    /// As `Needed`, and when nobody eligible is left, this replica, which has the best log (`best_log`).
    BestLog(BrokerId),
}

/// The brokers that may lead: those live in the image, adjusted for one that is leaving or joining in this decision.
#[derive(Clone, Copy)]
pub(super) struct LiveBrokers<'a> {
    pub context: DecisionContext<'a>,
    pub leaving: Option<BrokerId>,
    pub joining: Option<BrokerId>,
}

/// The target state of one partition.
#[derive(Clone)]
pub(super) struct PartitionChangeBuilder<'a> {
    current: &'a PartitionImage,
    live: LiveBrokers<'a>,
    min_insync: usize,
    pub election: ElectionMode,
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
    pub last_known_elr: Vec<BrokerId>,
    pub recovery: LeaderRecovery,
    /// A broker that may have lost records and so leaves the ELR.
    pub lost_records_on: Option<BrokerId>,
    /// Begin a new leader epoch even if the leader stays, which invalidates earlier fetches.
    pub bump_leader_epoch: bool,
}

/// The topic configurations that affect elections.
#[derive(Clone, Copy)]
pub(super) struct TopicElectionConfig {
    min_insync: usize,
    unclean: bool,
}

impl<'a> LiveBrokers<'a> {
    /// Exactly the image's live brokers.
    pub fn from_image(context: DecisionContext<'a>) -> LiveBrokers<'a> {
        LiveBrokers {
            context,
            leaving: None,
            joining: None,
        }
    }

    fn contains(&self, broker: BrokerId) -> bool {
        self.leaving != Some(broker)
            && (self.joining == Some(broker) || self.context.image.is_live(broker))
    }
}

impl TopicElectionConfig {
    pub fn for_topic(context: DecisionContext, topic: &TopicImage) -> TopicElectionConfig {
        let allows_unclean = context
            .settings
            .allows_unclean_election(context.image, topic);
        TopicElectionConfig {
            min_insync: context.settings.min_insync_replicas(context.image, topic),
            // A topic gives up records for availability, and not to let the quickest broker of a start lead.
            unclean: allows_unclean && !context.is_cluster_starting,
        }
    }
}

impl<'a> PartitionChangeBuilder<'a> {
    /// Starts from the partition's current state, with the most permissive election that its topic allows.
    pub fn new(
        live: LiveBrokers<'a>,
        rules: TopicElectionConfig,
        current: &'a PartitionImage,
    ) -> PartitionChangeBuilder<'a> {
        PartitionChangeBuilder {
            current,
            live,
            min_insync: rules.min_insync,
            election: if rules.unclean || is_planted(PlantedBug::ElectsUnclean) {
                ElectionMode::Unclean
            } else {
                ElectionMode::Needed
            },
            replicas: current.replicas.clone(),
            isr: current.isr.clone(),
            adding: current.adding.clone(),
            removing: current.removing.clone(),
            last_known_elr: current.last_known_elr.clone(),
            recovery: current.recovery,
            lost_records_on: None,
            bump_leader_epoch: false,
        }
    }

    /// What changes, with the election it implies; `None` when nothing does.
    pub fn build(mut self) -> Option<PartitionChange> {
        self.complete_reassignment();
        let mut elr = self.compute_elr();
        let mut last_known = std::mem::take(&mut self.last_known_elr);
        if self.current.leader.is_some() {
            last_known.clone_from(&self.current.isr);
        }
        last_known.retain(|broker| self.replicas.contains(broker));
        let (leader, unclean) = self.elect(&elr, &last_known);
        match leader {
            Some(leader) if unclean => {
                self.isr = vec![leader];
                self.recovery = LeaderRecovery::Recovering;
                elr.clear();
            }
            Some(leader) if !self.isr.contains(&leader) => {
                self.isr = vec![leader];
                elr = self.compute_elr();
            }
            _ => {}
        }
        if leader.is_some() {
            last_known.clear();
        }
        let left = |broker: &BrokerId| !self.replicas.contains(broker);
        let new_epoch = self.bump_leader_epoch
            || leader != self.current.leader
            || self.current.replicas.iter().any(left);
        let current = self.current;
        let changed = |list: Vec<BrokerId>, was: &Vec<BrokerId>| (list != *was).then_some(list);
        let change = PartitionChange {
            leader: new_epoch.then_some(leader),
            isr: changed(self.isr, &current.isr),
            replicas: changed(self.replicas, &current.replicas),
            adding: changed(self.adding, &current.adding),
            removing: changed(self.removing, &current.removing),
            elr: changed(elr, &current.elr),
            last_known_elr: changed(last_known, &current.last_known_elr),
            // Every unclean election sets it again, so that none is overlooked.
            recovery: (unclean || self.recovery != current.recovery).then_some(self.recovery),
        };
        (!change.is_empty()).then_some(change)
    }

    /// Once all added replicas are in sync and something is left without the removed ones, those go.
    fn complete_reassignment(&mut self) {
        if self.adding.is_empty() && self.removing.is_empty() {
            return;
        }
        let stays = |broker: &BrokerId| !self.removing.contains(broker);
        let isr: Vec<BrokerId> = self.isr.iter().copied().filter(stays).collect();
        if isr.is_empty() || !self.adding.iter().all(|added| isr.contains(added)) {
            return;
        }
        self.replicas.retain(stays);
        self.isr = isr;
        self.adding.clear();
        self.removing.clear();
    }

    /// Computes the ELR: empty if enough replicas are in sync, else the earlier ISR and ELR members that have lost no
    /// records. Nothing is committed while the ISR is too small, so they have every committed record.
    fn compute_elr(&self) -> Vec<BrokerId> {
        if self.isr.len() >= self.min_insync.min(self.replicas.len()) {
            return Vec::new();
        }
        let was = |broker: &BrokerId| {
            self.current.isr.contains(broker) || self.current.elr.contains(broker)
        };
        let is =
            |broker: &BrokerId| !self.isr.contains(broker) && self.lost_records_on != Some(*broker);
        let replicas = self.replicas.iter().copied();
        replicas
            .filter(|broker| was(broker) && is(broker))
            .collect()
    }

    /// Returns the leader, and whether the election is unclean.
    fn elect(&self, elr: &[BrokerId], last_known: &[BrokerId]) -> (Option<BrokerId>, bool) {
        let eligible = |broker: BrokerId| {
            let clean = if self.isr.is_empty() {
                elr.contains(&broker)
            } else {
                self.isr.contains(&broker)
            };
            clean && self.live.contains(broker)
        };
        let preferred = self.replicas.first().copied();
        let preferred = preferred.filter(|_| self.election == ElectionMode::Preferred);
        let candidates = preferred.into_iter().chain(self.current.leader);
        let mut candidates = candidates.chain(self.replicas.iter().copied());
        if let Some(leader) = candidates.find(|broker| eligible(*broker)) {
            return (Some(leader), false);
        }

        let is_live = |broker: &BrokerId| self.live.contains(*broker);
        let was_in_sync = last_known.iter().copied().find(is_live);
        let is_none_eligible = self.isr.is_empty() && elr.is_empty();
        if is_none_eligible && was_in_sync.is_some() && is_planted(PlantedBug::ElectsLastLeader) {
            return (was_in_sync, true);
        }

        let any = self.replicas.iter().copied().find(is_live);
        let leader = match self.election {
            ElectionMode::Unclean if is_none_eligible => was_in_sync.or(any),
            ElectionMode::Unclean => any,
            ElectionMode::BestLog(best) => Some(best).filter(is_live),
            // The only log is the best one.
            ElectionMode::Needed | ElectionMode::Preferred => match self.replicas.len() {
                1 if is_none_eligible => any,
                _ => None,
            },
        };
        (leader, leader.is_some())
    }
}

/// Applies `edit` to one partition, and returns the record of its change, if it exists and changes.
pub(super) fn change_partition<'a>(
    context: DecisionContext<'a>,
    (topic, index): (TopicId, PartitionIndex),
    edit: impl FnOnce(&mut PartitionChangeBuilder<'a>),
) -> Option<MetadataRecord> {
    let image = context.image.topic(topic)?;
    let mut builder = PartitionChangeBuilder::new(
        LiveBrokers::from_image(context),
        TopicElectionConfig::for_topic(context, image),
        image.partition(index)?,
    );
    edit(&mut builder);

    let change = builder.build()?;
    Some(MetadataRecord::PartitionChange {
        topic,
        index,
        change,
    })
}

/// Applies `edit` to every partition that `filter` accepts, and returns the records of those that change, by topic
/// name.
pub(super) fn change_partitions<'a>(
    live: LiveBrokers<'a>,
    filter: impl Fn(&PartitionImage) -> bool,
    edit: impl Fn(&mut PartitionChangeBuilder<'a>),
) -> Vec<MetadataRecord> {
    let context = live.context;
    let mut records = Vec::new();
    for topic in context.image.topics_by_name() {
        let mut rules = None;
        for (index, partition) in (0..).zip(&topic.partitions) {
            if !filter(partition) {
                continue;
            }
            let rules =
                *rules.get_or_insert_with(|| TopicElectionConfig::for_topic(context, topic));
            let mut builder = PartitionChangeBuilder::new(live, rules, partition);
            edit(&mut builder);
            records.extend(
                builder
                    .build()
                    .map(|change| MetadataRecord::PartitionChange {
                        topic: topic.id,
                        index: PartitionIndex(index),
                        change,
                    }),
            );
        }
    }
    records
}
