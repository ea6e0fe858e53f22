//! The scenarios. Each holds a request at a dangerous point, causes a real failure, and lets the program go on.

mod shares;

use std::time::Duration;

use klar_base::ids::BrokerId;
use klar_model::{ClusterSnapshot, Command, InjectionRule};

use crate::baseline::BaselineRun;
use crate::ending::{EndDetector, RunEnding};
use crate::history::{ACKS_ALL, HistoryEntry, HistoryEvent, RequestOutcome};
use crate::plan::CheckError;
use crate::run::{RequestBreakpoint, ScenarioRun};
use crate::supervisor::{crash_program, evict_members, is_input_committed};

/// How long the faults last that repeat.
const FAULT_DURATION: Duration = Duration::from_secs(2);
/// How long the program gets to act on a response, or to send further requests behind a held one.
const REACTION_TIME: Duration = Duration::from_millis(300);
/// How long a leader gets to append a batch while replication is frozen.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);
/// Output is held this long for a commit to overtake it.
const SHORT_HOLD: Duration = Duration::from_secs(1);
/// For a program that may commit on a timer, the hold outlasts the default `auto.commit.interval.ms` of 5 s.
const LONG_HOLD: Duration = Duration::from_secs(8);
const RETRIABLE_ERROR: &str = "NOT_LEADER_OR_FOLLOWER";

#[derive(Debug)]
pub struct CheckScenario {
    /// For `--only` and for file names.
    pub name: &'static str,
    pub title: &'static str,
    pub description: &'static str,
    pub(crate) needs: &'static [ScenarioPrecondition],
    pub(crate) script: fn(&mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop>,
}

/// Something that a program must do for a scenario to apply.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ScenarioPrecondition {
    Input,
    Writes,
    Acknowledgements,
    Replicas,
    Commits,
    CommitsOrWrites,
    CommitsOrTransactions,
    GroupMembership,
    ShareGroup,
    Transactions,
    OrderCheck,
}

/// Why a script ended before its fault struck.
#[derive(Debug)]
pub(crate) enum ScriptStop {
    RunEnded(RunEnding),
    Error(CheckError),
}

impl From<CheckError> for ScriptStop {
    fn from(error: CheckError) -> ScriptStop {
        ScriptStop::Error(error)
    }
}

pub const NO_FAULT: CheckScenario = CheckScenario {
    name: "no-fault",
    title: "no fault",
    description: "Nothing fails. The output of this run is what every other run must produce.",
    needs: &[],
    script: |_| Ok(()),
};

use ScenarioPrecondition as Need;

pub const SCENARIOS: &[CheckScenario] = &[
    CheckScenario {
        name: "lost-response",
        title: "Produce response lost",
        description: "The leader appends a batch, and the connection closes instead of the response.",
        needs: &[Need::Writes, Need::Acknowledgements],
        script: lose_response,
    },
    CheckScenario {
        name: "leader-killed",
        title: "leader killed before replication",
        description: "The leader appends a batch, acknowledges it unless `acks=all`, and is killed before its followers fetch it.",
        needs: &[Need::Writes, Need::Replicas],
        script: kill_leader,
    },
    CheckScenario {
        name: "retriable-errors",
        title: "retriable errors for 2 s",
        description: "Every Produce request fails with NOT_LEADER_OR_FOLLOWER for 2 s.",
        needs: &[Need::Writes],
        script: fail_writes,
    },
    CheckScenario {
        name: "overtaken-retry",
        title: "one write fails, later ones pass",
        description: "One Produce request fails with NOT_LEADER_OR_FOLLOWER, and those behind it pass. Needs `--ordered`.",
        needs: &[Need::Writes, Need::OrderCheck],
        script: fail_one_write,
    },
    CheckScenario {
        name: "coordinator-killed",
        title: "coordinator killed",
        description: "The group, share or transaction coordinator is killed while a commit or an acknowledgement is on its way.",
        needs: &[Need::CommitsOrTransactions],
        script: kill_coordinator,
    },
    CheckScenario {
        name: "rebalance",
        title: "rebalance before the commit",
        description: "The consumer is removed from its group between processing and commit, as after a long pause.",
        needs: &[Need::Input, Need::Commits, Need::GroupMembership],
        script: rebalance,
    },
    CheckScenario {
        name: "lock-expired",
        title: "locks expire before processing",
        description: "A share consumer's locks expire before it has processed its records, as after a long pause.",
        needs: &[Need::Input, Need::ShareGroup],
        script: shares::expire_locks,
    },
    CheckScenario {
        name: "ack-failed",
        title: "acknowledgement fails",
        description: "A share consumer's connection closes before the broker has its acknowledgement.",
        needs: &[Need::Input, Need::ShareGroup, Need::Commits],
        script: shares::fail_acknowledgement,
    },
    CheckScenario {
        name: "ack-response-lost",
        title: "acknowledgement's response lost",
        description: "The broker applies a share consumer's acknowledgement, and the connection closes instead of the response.",
        needs: &[Need::Input, Need::ShareGroup, Need::Commits],
        script: shares::lose_acknowledgement_response,
    },
    CheckScenario {
        name: "input-leader-killed",
        title: "leader of the input killed",
        description: "The leader that has a share consumer's locks is killed while an acknowledgement is on its way.",
        needs: &[Need::Input, Need::ShareGroup, Need::Commits],
        script: shares::kill_input_leader,
    },
    CheckScenario {
        name: "crash-before-output",
        title: "program killed before its output",
        description: "The output is held back, the program gets time to commit, and it is killed.",
        needs: &[Need::Input, Need::Writes],
        script: crash_before_output,
    },
    CheckScenario {
        name: "crash-before-commit",
        title: "program killed before its commit",
        description: "The program is killed between its output and the commit of its input.",
        needs: &[Need::Input, Need::CommitsOrWrites],
        script: crash_before_commit,
    },
    CheckScenario {
        name: "crash-after-commit",
        title: "program killed after its commit",
        description: "The program is killed as soon as a commit of its input has taken effect.",
        needs: &[Need::Input, Need::Commits],
        script: crash_after_commit,
    },
    CheckScenario {
        name: "unknown-outcome",
        title: "transaction outcome unknown",
        description: "A transaction commits, but the responses to EndTxn are lost for 2 s.",
        needs: &[Need::Transactions],
        script: hide_transaction_outcome,
    },
    CheckScenario {
        name: "cluster-restart",
        title: "whole cluster restarted",
        description: "All brokers are killed while a request is on its way, and are started again.",
        needs: &[],
        script: restart_cluster,
    },
];

impl CheckScenario {
    /// Whether the scenario strikes at a commit of the input.
    pub(crate) fn needs_commit(&self) -> bool {
        let mut needs = self.needs.iter();
        needs.any(|need| {
            matches!(
                need,
                Need::Commits | Need::CommitsOrWrites | Need::CommitsOrTransactions
            )
        })
    }

    /// Why the scenario does not apply to this program, if it does not.
    pub(crate) fn unmet_need(&self, baseline: &BaselineRun) -> Option<&'static str> {
        let (writes, commits) = (baseline.sent_records > 0, baseline.committed_records > 0);
        let is_shared = !baseline.share_groups.is_empty();
        self.needs.iter().find_map(|need| {
            let (is_met, reason) = match need {
                Need::Input => (baseline.has_input, "the program has no --input"),
                Need::Writes => (writes, "the output is not a topic"),
                Need::Acknowledgements => {
                    (baseline.awaits_acks, "with acks=0 there is no response")
                }
                Need::Replicas => (
                    baseline.output_replicas > 1,
                    "the output topic needs a replication factor above 1",
                ),
                Need::Commits => (commits, "the program commits no offsets"),
                Need::CommitsOrWrites => (commits || writes, "the program commits no offsets"),
                Need::CommitsOrTransactions => (
                    commits || baseline.uses_transactions,
                    "the program commits nothing",
                ),
                Need::GroupMembership if is_shared => (
                    baseline.joins_group,
                    "a share group takes no records away in a rebalance",
                ),
                Need::ShareGroup => (is_shared, "the program uses no share group"),
                Need::GroupMembership => (baseline.joins_group, "the program joins no group"),
                Need::Transactions => (
                    baseline.uses_transactions,
                    "the program uses no transactions",
                ),
                Need::OrderCheck => (baseline.is_order_checked, "it needs --ordered"),
            };
            (!is_met).then_some(reason)
        })
    }
}

/// What a scenario's script works with.
pub(crate) struct ScenarioScript<'r, 'a> {
    pub run: &'r mut ScenarioRun<'a>,
    pub end: EndDetector,
}

impl ScenarioScript<'_, '_> {
    /// Lets the run go on until the condition gives a value.
    fn wait_for<T>(
        &mut self,
        find: impl Fn(&ScenarioRun<'_>) -> Option<T>,
    ) -> Result<T, ScriptStop> {
        loop {
            if let Some(found) = find(self.run) {
                return Ok(found);
            }
            if let Some(ending) = self.end.poll(self.run)? {
                return Err(ScriptStop::RunEnded(ending));
            }
        }
    }

    /// Waits until a request is held at this point. Returns its broker and its index in the history.
    fn hold(&mut self, breakpoint: RequestBreakpoint) -> Result<(BrokerId, usize), ScriptStop> {
        self.run.set_breakpoint(breakpoint);
        self.wait_for(|run| {
            let (request, index) = run.first_held()?;
            Some((request.captured.broker, index))
        })
    }

    /// Arms a rule, releases the held requests, and waits until the rule has hit a request. That may be one which was
    /// released just before the hold.
    fn release_into(&mut self, rule: InjectionRule) -> Result<(), ScriptStop> {
        let id = self.run.command(Command::Inject(Box::new(rule)))?.injection;
        self.run.release();
        self.wait_for(|run| {
            let mut entries = run.tracker.history.entries.iter();
            entries.any(|entry| entry.rule == id).then_some(())
        })
    }

    fn on_output(&self, rule: InjectionRule) -> InjectionRule {
        let topic = self.run.context.plan.output_topic().unwrap_or_default();
        rule.api("Produce").topic(topic)
    }

    fn kill_broker(&mut self, broker: BrokerId) -> Result<(), CheckError> {
        let run = &mut *self.run;
        run.tracker
            .on_event(run.elapsed(), HistoryEvent::BrokerKilled(broker));
        run.call(|cluster| cluster.kill(broker))?;
        run.on_broker_down(broker);
        Ok(())
    }

    /// A killed broker that restarted any sooner would lead again, with all that it had.
    fn wait_for_failover(&mut self, broker: BrokerId) -> Result<(), CheckError> {
        let has_failed_over = |snapshot: &ClusterSnapshot| {
            let mut replicated = snapshot.partitions().filter(|one| one.isr.len() > 1);
            replicated.all(|one| one.leader != Some(broker))
        };
        let what = "other brokers have taken over";
        self.run
            .call(|cluster| cluster.wait_until(what, has_failed_over).map(drop))
    }

    /// Kills a broker, releases the held requests, and starts the broker again once others have taken over.
    fn fail_over(&mut self, broker: BrokerId) -> Result<(), ScriptStop> {
        self.kill_broker(broker)?;
        self.run.release();
        self.wait_for_failover(broker)?;
        Ok(self.run.call(|cluster| cluster.restart(broker))?)
    }

    fn has(&self, property: impl Fn(&BaselineRun) -> bool) -> bool {
        self.run.baseline.is_some_and(property)
    }
}

fn lose_response(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold(RequestBreakpoint::Write)?;
    script.release_into(script.on_output(InjectionRule::drop_response().times(1)))
}

fn kill_leader(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    let (leader, index) = script.hold(RequestBreakpoint::Write)?;
    let run = &mut *script.run;
    run.command(Command::FreezeReplication)?;
    run.release();
    run.step_until(APPEND_TIMEOUT, |run| {
        let entry = &run.tracker.history.entries[index];
        entry.outcome != RequestOutcome::Pending || awaits_followers(entry, &run.snapshot)
    })?;
    if run.tracker.history.entries[index].outcome == RequestOutcome::Succeeded {
        run.step_until(REACTION_TIME, |_| false)?;
    }
    script.kill_broker(leader)?;
    // A response that is held between the brokers would still reach its follower, so this waits for the new leader.
    script.wait_for_failover(leader)?;
    script.run.command(Command::ThawReplication)?;
    Ok(script.run.call(|cluster| cluster.restart(leader))?)
}

/// Whether a write with `acks=all` has reached a leader that is ahead of its followers.
fn awaits_followers(entry: &HistoryEntry, snapshot: &ClusterSnapshot) -> bool {
    let write = entry.write().filter(|write| write.acks == ACKS_ALL);
    let partition = write.and_then(|write| snapshot.partition(&write.topic, write.partition));
    partition.is_some_and(|partition| partition.log_end > partition.high_watermark)
}

fn fail_writes(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold(RequestBreakpoint::Write)?;
    let rule = InjectionRule::error(RETRIABLE_ERROR).lasting(FAULT_DURATION);
    script.release_into(script.on_output(rule))
}

fn fail_one_write(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    let (leader, _) = script.hold(RequestBreakpoint::Write)?;
    script.run.step_until(REACTION_TIME, |_| false)?;
    let rule = InjectionRule::error(RETRIABLE_ERROR).broker(leader.0);
    script.release_into(script.on_output(rule.times(1)))
}

fn kill_coordinator(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    let (broker, index) =
        script.hold(if script.has(|baseline| baseline.committed_records > 0) {
            RequestBreakpoint::Commit
        } else {
            RequestBreakpoint::TransactionCommit
        })?;
    // An acknowledgement goes to the partition's leader, which stores it with the share coordinator.
    script.fail_over(shares::share_coordinator(script.run, index).unwrap_or(broker))
}

fn rebalance(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold(RequestBreakpoint::Offsets)?;
    let run = &mut *script.run;
    run.log_step("Removed the program from its group.", true);
    run.tracker
        .on_event(run.elapsed(), HistoryEvent::MemberEvicted);
    run.tracker.process.is_evicted = true;
    evict_members(run)?;
    run.release();
    Ok(())
}

fn crash_before_output(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold(RequestBreakpoint::Write)?;
    let is_long = script.has(|baseline| baseline.may_commit_on_timer);
    let limit = if is_long { LONG_HOLD } else { SHORT_HOLD };
    script.run.step_until(limit, is_input_committed)?;
    Ok(crash_program(script.run)?)
}

fn crash_before_commit(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold(if script.has(|baseline| baseline.committed_records > 0) {
        RequestBreakpoint::Commit
    } else {
        RequestBreakpoint::WriteResponse
    })?;
    Ok(crash_program(script.run)?)
}

fn crash_after_commit(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold(RequestBreakpoint::CommitResponse)?;
    Ok(crash_program(script.run)?)
}

fn hide_transaction_outcome(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold(RequestBreakpoint::TransactionCommit)?;
    script.release_into(
        InjectionRule::drop_response()
            .api("EndTxn")
            .lasting(FAULT_DURATION),
    )
}

fn restart_cluster(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold(if script.has(|baseline| baseline.sent_records > 0) {
        RequestBreakpoint::Write
    } else if script.has(|baseline| baseline.committed_records > 0) {
        RequestBreakpoint::Commit
    } else {
        RequestBreakpoint::ReadResponse
    })?;
    let brokers: Vec<BrokerId> = script
        .run
        .snapshot
        .brokers
        .iter()
        .map(|one| one.id)
        .collect();
    for broker in &brokers {
        script.kill_broker(*broker)?;
    }
    script.run.release();
    Ok(script.run.call(|cluster| {
        // They start together, because a broker without a majority waits for the others.
        std::thread::scope(|scope| {
            let starts = brokers
                .iter()
                .map(|broker| scope.spawn(|| cluster.restart(*broker)));
            let starts: Vec<_> = starts.collect();
            starts.into_iter().try_for_each(|start| {
                let result = start.join();
                result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            })
        })?;
        cluster.wait_until_led()
    })?)
}
