//! The ISR changes that a leader proposes to the controller: who belongs in the ISR, and what each outcome means.

use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_protocol::ErrorCode;

use super::PartitionLeader;
use crate::in_sync::FollowerProgress;

/// The delay before the next proposal after one was rejected or got no response.
const PROPOSAL_RETRY_MS: i64 = 100;

/// A member of a proposed ISR, as AlterPartition names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProposedIsrMember {
    pub broker: BrokerId,
    /// The epoch of the incarnation whose position the leader knows; none if it has not fetched in this leader epoch.
    pub broker_epoch: BrokerEpoch,
}

/// Why a member leaves the in-sync replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IsrRemovalReason {
    /// It has not been caught up for longer than `replica.lag.time.max.ms`.
    Lagging { caught_up: Option<Time> },
    /// It fetched records that it was known to have.
    LostRecords {
        log_end: Offset,
        high_watermark: Offset,
    },
}

/// Identifies the proposal that an outcome belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IsrProposalId {
    pub leader_epoch: LeaderEpoch,
    /// Counts the proposals of one leader epoch.
    pub number: u64,
}

/// An ISR to request from the controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    /// The id to pass back with the outcome.
    pub id: IsrProposalId,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    pub isr: Vec<ProposedIsrMember>,
    pub added: Vec<BrokerId>,
    pub removed: Vec<(BrokerId, IsrRemovalReason)>,
}

/// The outcome of an ISR proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IsrProposalOutcome {
    /// The controller's response for the partition has no error.
    Accepted {
        isr: Vec<BrokerId>,
        leader_epoch: LeaderEpoch,
        partition_epoch: i32,
    },
    /// The controller's response has an error for the partition or for the whole request.
    Rejected(ErrorCode),
    /// There was no response: the connection was lost, or the request timed out.
    Unknown,
}

impl PartitionLeader {
    /// The ISR to request from the controller, if it should change and no proposal is in flight.
    pub fn next_isr_proposal(&mut self, now: Time) -> Option<IsrProposal> {
        let too_early = self.retry_at.is_some_and(|at| now < at);
        if self.in_flight || too_early || !self.is_active() || !self.needs_proposal(now) {
            return None;
        }
        self.in_flight = true;
        self.retry_at = None;
        self.proposal_count += 1;
        let me = ProposedIsrMember {
            broker: self.me,
            broker_epoch: self.broker_epoch,
        };
        let mut proposal = IsrProposal {
            id: self.current_proposal_id(),
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            isr: vec![me],
            added: Vec::new(),
            removed: Vec::new(),
        };
        for n in 0..self.followers.len() {
            let follower = &self.followers[n];
            let id = follower.id;
            match self.belongs_in_isr(follower, now) {
                Ok(true) => {
                    proposal.isr.push(ProposedIsrMember {
                        broker: id,
                        broker_epoch: if is_planted(PlantedBug::NoIncarnationFence) {
                            follower.registered_epoch()
                        } else {
                            follower.broker_epoch
                        },
                    });
                    if !follower.in_isr {
                        proposal.added.push(id);
                    }
                    self.followers[n].proposed = true;
                }
                Ok(false) => {}
                Err(reason) => proposal.removed.push((id, reason)),
            }
        }
        Some(proposal)
    }

    /// Applies the outcome of a proposal.
    pub fn on_proposal_outcome(
        &mut self,
        now: Time,
        proposal_id: IsrProposalId,
        outcome: IsrProposalOutcome,
    ) -> bool {
        if let IsrProposalOutcome::Accepted {
            isr,
            leader_epoch,
            partition_epoch,
        } = &outcome
            && *leader_epoch == self.leader_epoch
            && *partition_epoch > self.partition_epoch
        {
            // Every proposal reports the leader as recovered from an unclean election, because there is nothing to
            // recover.
            self.recovering = false;
            // Apply it even if a newer proposal was made, because it is the controller's state.
            return self.apply_confirmed_isr(now, *partition_epoch, isr);
        }
        if !self.in_flight || proposal_id != self.current_proposal_id() {
            return false;
        }
        let unchanged = matches!(
            &outcome,
            IsrProposalOutcome::Accepted { leader_epoch, partition_epoch, .. }
                if *leader_epoch == self.leader_epoch && *partition_epoch == self.partition_epoch
        );
        // Both errors mean that the partition epoch is right and that this request, sent once, was not executed.
        let not_executed = matches!(
            outcome,
            IsrProposalOutcome::Rejected(
                ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted
            )
        );
        let had_no_effect = unchanged || not_executed || is_planted(PlantedBug::RollsBackUnknown);
        for follower in &mut self.followers {
            follower.maybe_in_isr |= follower.proposed && !had_no_effect;
            follower.proposed = false;
        }
        self.in_flight = false;
        self.retry_at = Some(now.plus_ms(PROPOSAL_RETRY_MS));
        self.advance_high_watermark(now)
    }

    fn current_proposal_id(&self) -> IsrProposalId {
        IsrProposalId {
            leader_epoch: self.leader_epoch,
            number: self.proposal_count,
        }
    }

    pub(super) fn needs_proposal(&self, now: Time) -> bool {
        let mut followers = self.followers.iter();
        self.recovering
            || followers.any(|f| f.maybe_in_isr || self.belongs_in_isr(f, now) != Ok(f.in_isr))
    }

    /// Whether a follower belongs in the ISR. An error is the reason why a current member no longer does.
    fn belongs_in_isr(
        &self,
        follower: &FollowerProgress,
        now: Time,
    ) -> Result<bool, IsrRemovalReason> {
        if !follower.in_isr {
            return Ok(self.may_join(follower, now));
        }
        if let Some(log_end) = follower.log_end.filter(|end| *end < self.high_watermark) {
            return Err(IsrRemovalReason::LostRecords {
                log_end,
                high_watermark: self.high_watermark,
            });
        }
        let lag_ms = self.config.lag_time_max_ms;
        if follower.is_caught_up(now, self.log_end, lag_ms) {
            Ok(true)
        } else {
            Err(IsrRemovalReason::Lagging {
                caught_up: follower.caught_up_since(),
            })
        }
    }

    /// Whether a follower may join the ISR: it needs every committed record, and must be as caught up as a member has
    /// to be. Otherwise a follower that stopped fetching at a high watermark held back by others would be admitted
    /// again and again, each time for a whole lag time, and with two such followers nothing would be committed any
    /// more.
    fn may_join(&self, follower: &FollowerProgress, now: Time) -> bool {
        let least = if is_planted(PlantedBug::JoinsBelow) {
            Offset::ZERO
        } else {
            self.high_watermark.max(self.epoch_start)
        };
        let registered = follower.is_eligible() || is_planted(PlantedBug::NoIncarnationFence);
        let lag_ms = self.config.lag_time_max_ms;
        registered
            && follower.log_end.is_some_and(|end| end >= least)
            && follower.is_caught_up(now, self.log_end, lag_ms)
    }
}
