//! Who may commit a group's offsets, and who may fetch them.

use klar_base::ids::Time;
use klar_base::plants::{Plant, planted};

use super::Refusal;
use super::classic::{ClassicGroup, ClassicState};
use super::consumer::ConsumerGroup;
use super::kind::GroupKind;
use super::offsets::CommitOne;
use super::shard::{MAX_GROUPS, Shard};
use super::turn::Caller;
use crate::metadata::Image;

/// As whom offsets are committed.
#[derive(Debug, Clone, Copy)]
pub struct CommitAs<'a> {
    pub member_id: &'a str,
    pub instance: Option<&'a str>,
    /// The generation or member epoch; negative for who is no member.
    pub epoch: i32,
    /// Whether the request is of a version that knows member epochs.
    pub knows_epochs: bool,
}

impl CommitAs<'_> {
    /// Whether it says nothing of a member, as TxnOffsetCommit could not before KIP-447.
    fn is_nobody(&self) -> bool {
        self.epoch < 0 && self.member_id.is_empty() && self.instance.is_none()
    }
}

impl Shard {
    /// Whether these offsets may be committed in the name of this member.
    pub(super) fn may_commit(
        &mut self,
        caller: &Caller,
        group: &str,
        by: CommitAs,
        offsets: &[CommitOne],
    ) -> Result<(), Refusal> {
        let most = self.config.offset_metadata_max_bytes;
        let may_found = self.may_found(by);
        match self.groups.get_mut(group).map(|group| &mut group.kind) {
            None => may_found,
            Some(GroupKind::Classic(classic)) => classic.may_commit(caller.now, by),
            Some(GroupKind::Consumer(consumer)) => {
                if !by.knows_epochs && consumer.speaks_only_epochs(by) {
                    return Err(Refusal::OldVersion);
                }
                let judged = offsets.iter().filter(|one| !one.is_too_long(most));
                consumer.may_commit(by, judged, caller.topics)
            }
        }
    }

    /// The same within a transaction. A rebalance does not keep it from committing, only a newer generation does.
    pub(super) fn may_commit_later(
        &self,
        caller: &Caller,
        group: &str,
        by: CommitAs,
        offsets: &[CommitOne],
    ) -> Result<(), Refusal> {
        let most = self.config.offset_metadata_max_bytes;
        match self.groups.get(group).map(|group| &group.kind) {
            None => self.may_found(by),
            Some(_) if by.is_nobody() => Ok(()),
            Some(GroupKind::Classic(classic)) => classic.may_commit_later(by),
            Some(GroupKind::Consumer(consumer)) => {
                let judged = offsets.iter().filter(|one| !one.is_too_long(most));
                match consumer.may_commit(by, judged, caller.topics) {
                    Err(Refusal::StaleMemberEpoch) if !by.knows_epochs => {
                        Err(Refusal::IllegalGeneration)
                    }
                    judged => judged,
                }
            }
        }
    }

    /// Whether a commit may make a group that is not there.
    fn may_found(&self, by: CommitAs) -> Result<(), Refusal> {
        match by.epoch {
            _ if self.groups.len() >= MAX_GROUPS => Err(Refusal::NotAvailable),
            ..0 => Ok(()),
            // Nobody is a member of what is not there.
            _ if by.knows_epochs => Err(Refusal::GroupNotFound),
            _ => Err(Refusal::IllegalGeneration),
        }
    }

    /// Whether a member may be told what its group has committed; who is no member may always.
    pub fn may_fetch(&self, group: &str, member: Option<&str>, epoch: i32) -> Result<(), Refusal> {
        let stranger = member.is_none() && epoch < 0;
        match self.consumer(group) {
            Some(consumer) if !stranger => consumer.is_in(member.unwrap_or_default(), epoch),
            _ => Ok(()),
        }
    }
}

impl ConsumerGroup {
    /// A member that has gone on to a newer epoch may still say an older one, of partitions that were its own since then
    /// (KIP-1251): it committed before it heard.
    fn may_commit<'a>(
        &self,
        by: CommitAs,
        mut offsets: impl Iterator<Item = &'a CommitOne>,
        topics: &Image,
    ) -> Result<(), Refusal> {
        if by.epoch < 0 && self.members().is_empty() {
            return Ok(());
        }
        let member = self.members().get(by.member_id);
        let member = member.ok_or(Refusal::UnknownMember)?;
        let own_since = |one: &CommitOne| {
            let topic = topics.topic_named(&one.topic)?;
            member.current.since.get(&(topic.id, one.partition))
        };
        let own = |one: &CommitOne| own_since(one).is_some_and(|epoch| *epoch <= by.epoch);
        if by.epoch < member.current.epoch && offsets.all(own) {
            Ok(())
        } else {
            self.is_in(by.member_id, by.epoch)
        }
    }

    /// Whether this is a member that has an epoch and no generation.
    fn speaks_only_epochs(&self, by: CommitAs) -> bool {
        let member = self.members().get(by.member_id);
        member.is_some_and(|member| !member.is_classic())
    }

    /// Whether there is such a member, and it is in this epoch.
    fn is_in(&self, id: &str, epoch: i32) -> Result<(), Refusal> {
        let member = self.members().get(id).ok_or(Refusal::UnknownMember)?;
        match member.current.epoch == epoch {
            true => Ok(()),
            // To who speaks the classic protocol its epoch is a generation.
            false if member.is_classic() => Err(Refusal::IllegalGeneration),
            false => Err(Refusal::StaleMemberEpoch),
        }
    }
}

impl ClassicGroup {
    fn may_commit(&mut self, now: Time, by: CommitAs) -> Result<(), Refusal> {
        let stale = by.epoch >= 0 && by.epoch != self.generation;
        if stale && planted(Plant::CommitsStaleGenerations) {
            return Ok(());
        }
        if by.epoch < 0 && self.state == ClassicState::Empty {
            // As in Kafka, whatever it calls itself: nobody's reading is moved.
            return Ok(());
        }
        if by.is_nobody() || self.state == ClassicState::Empty {
            // Whoever commits by hand must not move what members read.
            return Err(Refusal::UnknownMember);
        }
        self.known(by.member_id, by.instance)?;
        if by.epoch != self.generation {
            return Err(Refusal::IllegalGeneration);
        }
        match self.state {
            ClassicState::CompletingRebalance => Err(Refusal::RebalanceInProgress),
            _ => {
                self.heard(now, by.member_id);
                Ok(())
            }
        }
    }

    /// Whether a transaction may commit offsets as this member, whatever the group is doing.
    fn may_commit_later(&self, by: CommitAs) -> Result<(), Refusal> {
        if by.epoch < 0 && self.state == ClassicState::Empty {
            return Ok(());
        }
        self.known(by.member_id, by.instance)?;
        if by.epoch == self.generation {
            Ok(())
        } else {
            Err(Refusal::IllegalGeneration)
        }
    }
}
