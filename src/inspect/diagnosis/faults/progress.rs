//! A fault's progress while it happens: which steps of the failover or the recovery are done, and which is under way.
//!
//! Finished steps come from events. The countdown comes from the controller's deadline in the snapshot.

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_model::{BrokerSessionSnapshot, ClusterSnapshot};

use super::fault::TrackedFault;
use super::impact::FaultSeverity;
use super::milestone::FailoverMilestone::{
    self, Back, CaughtUp, ConnectionLost, DeclaredDead, Fenced, NewLeader, ReadsResume, Recovered,
    Writable, WritesResume,
};
use crate::{ClientTrigger, PartitionAvailability, StrandedClient, StrandedRoute};

/// The state of a failover at one moment.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct FailoverProgress {
    /// What is happening now, or what the outcome was.
    pub sentence: String,
    pub severity: FaultSeverity,
    /// In the order in which they happen, including those that are still to come.
    pub steps: Vec<ProgressStep>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub struct ProgressStep {
    pub milestone: FailoverMilestone,
    pub label: &'static str,
    pub state: ProgressState,
    /// How long a write waited, in the finished step for writes. Its label then names this duration.
    pub waited_us: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub enum ProgressState {
    /// The step happened this long after the fault began.
    Done { after_us: u64 },
    /// The step happens when a timeout expires. `elapsed` is the share of the timeout that has passed.
    CountingDown { left_us: u64, elapsed: f32 },
    /// The step happens when a client leaves a replaced leader.
    AwaitingClient {
        left_us: u64,
        elapsed: f32,
        trigger: ClientTrigger,
    },
    /// The step is the next one.
    Waiting,
    /// The step cannot happen until a broker is back or a link is healed.
    Blocked,
    /// The step comes after another that has not happened yet.
    Pending,
    /// The failover ended without this step.
    Skipped,
    /// There are new leaders, but they have not sent a group any records yet.
    NoneYet,
    /// The source does not show whether clients waited for this step.
    Unknown,
}

/// The state of a step that is reached when the last of these clients has left its broker.
fn await_clients<'a>(
    routes: impl Iterator<Item = &'a StrandedRoute>,
    now: Time,
) -> Option<ProgressState> {
    // Nobody knows what another client does after its request has failed.
    let wait = |route: &StrandedRoute| {
        let is_own = !matches!(route.client, StrandedClient::Connection(_));
        route.wait.filter(|_| is_own)
    };
    let last = routes.max_by_key(|route| wait(route).map_or(Time(i64::MAX), |(_, end)| end))?;
    let Some((since, end)) = wait(last) else {
        return Some(ProgressState::Blocked);
    };

    let left_us = end.since_us(now);
    let total_us = end.since_us(since).max(left_us).max(1);
    Some(ProgressState::AwaitingClient {
        left_us,
        elapsed: 1.0 - left_us as f32 / total_us as f32,
        trigger: last.cause.trigger(),
    })
}

impl TrackedFault {
    /// The request timeout of klar's own clients that had to wait, if it is shorter than Kafka's default.
    pub fn short_client_timeout_ms(&self) -> Option<i64> {
        self.stranded.short_timeout_ms
    }

    /// Whether a write was seen waiting at a replaced leader.
    pub fn has_delayed_writes(&self) -> bool {
        self.stranded.last_waiting_write.is_some()
    }

    /// The state of each of these steps, which are in the order in which they happen.
    pub(super) fn step_states(
        &self,
        milestones: impl Iterator<Item = FailoverMilestone>,
        session: Option<BrokerSessionSnapshot>,
        now: Time,
    ) -> Vec<ProgressState> {
        let mut is_next = true;
        let states = milestones.map(|milestone| {
            let held = self.held_state(milestone, now);
            let state = match (held, self.progress_time(milestone, session)) {
                // Reads wait for writes, whatever else holds them up.
                (Some(_), _) if milestone == ReadsResume && !is_next => ProgressState::Pending,
                (Some(state), _) => {
                    is_next &= milestone == Writable;
                    state
                }
                (None, Some(time)) => ProgressState::Done {
                    after_us: time.since_us(self.began),
                },
                _ if self.is_skipped(milestone) => ProgressState::Skipped,
                _ if milestone == ReadsResume && !self.reads.is_any_behind() => {
                    ProgressState::Pending
                }
                _ if std::mem::take(&mut is_next) => self.next_state(milestone, session, now),
                _ => ProgressState::Pending,
            };
            self.refined_state(milestone, state)
        });
        states.collect()
    }

    /// The broker that took this partition over, for as long as the failed broker is not back.
    pub fn successor(&self, topic: &str, partition: PartitionIndex) -> Option<BrokerId> {
        let outage = self.outages.get(&(topic.to_owned(), partition))?;
        outage.leader.filter(|_| self.is_open())
    }

    /// Whether too few voters run to elect anything.
    pub fn lacks_quorum(&self) -> bool {
        self.votes.is_some()
    }

    /// Whether the cluster still has to notice that the broker failed.
    pub(super) fn awaits_detection(&self) -> bool {
        let has_failover = !self.single_broker && !self.is_power_loss();
        has_failover && !self.failures.awaited_brokers().is_empty()
    }

    /// The failed brokers' last session, while a running controller waits for it to expire.
    pub(super) fn session(&self, snapshot: &ClusterSnapshot) -> Option<BrokerSessionSnapshot> {
        let quorum = snapshot.quorum.as_ref()?;
        let has_controller = quorum.leader.is_some_and(|id| !self.is_active_on(id));
        if !has_controller || !self.awaits_detection() || self.lacks_quorum() {
            return None;
        }
        let awaited = self.failures.awaited_brokers();
        let sessions = quorum.sessions.iter().copied();
        sessions
            .filter(|session| awaited.contains(&session.broker))
            .max_by_key(|session| session.expires_at)
    }

    /// Whether some writes have or had to wait for the broker's return.
    pub(super) fn writes_need_recovery(&self) -> bool {
        self.is_power_loss()
            || self.is_leader_again()
            || !self.under_min_isr.is_empty()
            || self.impact.stops_writes()
    }

    /// Whether some partition takes no writes until the user repairs something.
    pub(super) fn has_lasting_block(&self) -> bool {
        let is_lasting = |availability: &PartitionAvailability| {
            matches!(
                availability,
                PartitionAvailability::UnderMinIsr | PartitionAvailability::UnwritableDisk(_)
            )
        };
        self.unavailable.values().any(is_lasting) || !self.leaderless().is_empty()
    }

    /// The state of a step that some partition or client holds up, although others may have reached it.
    fn held_state(&self, milestone: FailoverMilestone, now: Time) -> Option<ProgressState> {
        let is_blocked = match milestone {
            Writable => self.impact.stops_writes(),
            WritesResume => self.has_lasting_block(),
            ReadsResume => !self.leaderless().is_empty(),
            _ => return None,
        };
        if is_blocked || milestone == Writable || self.failures.has_pending() {
            return is_blocked.then_some(ProgressState::Blocked);
        }

        if milestone == ReadsResume {
            return await_clients(self.stranded.consumers(), now);
        }
        let mut states = self.unavailable.values();
        let is_stuck = states.any(|state| matches!(state, PartitionAvailability::StaleLeader(_)));
        await_clients(self.stranded.producers(), now).or(is_stuck.then_some(ProgressState::Blocked))
    }

    /// Tells apart the reasons for which a step of the clients has no time.
    fn refined_state(&self, milestone: FailoverMilestone, state: ProgressState) -> ProgressState {
        match (milestone, state) {
            (WritesResume | ReadsResume, ProgressState::Skipped) if self.has_undated_write() => {
                ProgressState::Unknown
            }
            (ReadsResume, ProgressState::Pending) if self.time_of(NewLeader).is_some() => {
                ProgressState::NoneYet
            }
            _ => state,
        }
    }

    /// When a step happened. Two steps can be known without an event of their own.
    fn progress_time(
        &self,
        milestone: FailoverMilestone,
        session: Option<BrokerSessionSnapshot>,
    ) -> Option<Time> {
        self.time_of(milestone).or_else(|| match milestone {
            ConnectionLost => session?.disconnected_at,
            DeclaredDead => self.time_of(Fenced),
            _ => None,
        })
    }

    /// Whether a step that has not happened never will.
    pub(super) fn is_skipped(&self, milestone: FailoverMilestone) -> bool {
        let mut failures = self.failures.iter();
        let is_detected = failures.all(|one| one.declared_dead.is_some() || !one.is_pending());
        let has_no_outage = self.user_outages().next().is_none();
        match milestone {
            ConnectionLost | DeclaredDead => is_detected || !self.is_open(),
            WritesResume if self.were_writes_idle() => true,
            ReadsResume if self.were_writes_idle() => !self.reads.is_any_behind(),
            NewLeader | WritesResume | ReadsResume => {
                has_no_outage && (!self.is_open() || is_detected && self.led.is_empty())
            }
            Back | CaughtUp | Writable | Recovered => self.superseded,
            _ => false,
        }
    }

    /// The state of the step that comes next.
    fn next_state(
        &self,
        milestone: FailoverMilestone,
        session: Option<BrokerSessionSnapshot>,
        now: Time,
    ) -> ProgressState {
        let is_leaderless = self.user_outages().any(|(_, one)| one.leader.is_none());
        match (milestone, session) {
            (ConnectionLost | DeclaredDead | NewLeader, _)
                if self.lacks_quorum() || is_leaderless =>
            {
                ProgressState::Blocked
            }
            (DeclaredDead, Some(session)) => {
                let since = session.disconnected_at.unwrap_or(self.began);
                let total_us = session.expires_at.since_us(since).max(1);
                let left_us = session.expires_at.since_us(now).min(total_us);
                let elapsed = 1.0 - left_us as f32 / total_us as f32;
                ProgressState::CountingDown { left_us, elapsed }
            }
            _ => ProgressState::Waiting,
        }
    }
}
