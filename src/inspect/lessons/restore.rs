//! Undoes the changes of a lesson or a question to brokers, links and time, and removes its injection rules.
//! Things that it created are removed by name.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::BrokerId;
use klar_model::{
    BrokerState, ClusterSnapshot, Command, CommandOutcome, CommandProperty, ConsumerState,
    GroupState, ShareCommand,
};

use crate::runner::NextStep;

/// Whether a consumer has neither ended nor begun to stop.
pub(crate) fn can_stop(state: ConsumerState) -> bool {
    matches!(state, ConsumerState::Running | ConsumerState::Paused)
}

/// Deletes a group with one of these names that did not exist in `first`. A group that other clients use is left alone.
pub fn remove_leftover_group(
    names: &BTreeSet<String>,
    first: &ClusterSnapshot,
    now: &ClusterSnapshot,
) -> Option<NextStep> {
    let is_new = |name: &&String| first.group(name).is_none() && first.share_group(name).is_none();
    names.iter().filter(is_new).find_map(|name| {
        let (is_empty, client_ids): (bool, Vec<&str>) = if let Some(group) = now.share_group(name) {
            let client_ids = group.members.iter().map(|one| one.client_id.as_str());
            (group.members.is_empty(), client_ids.collect())
        } else {
            let group = now.group(name)?;
            let client_ids = group.members.iter().map(|one| one.client_id.as_str());
            // A group without members may still be in a rebalance, waiting for one that asked for an id and never joined.
            let is_empty = group.members.is_empty() && group.typed_state() == GroupState::Empty;
            (is_empty, client_ids.collect())
        };
        if is_empty {
            let group = name.clone();
            return Some(NextStep::send(
                format!("deleting {name}"),
                Command::DeleteGroup { group },
            ));
        }
        // A consumer that was stopped while it joined never learned its member id, so only its client id matches.
        let is_leaving = |client_id: &str| {
            let consumers = now.consumers.iter().map(|one| (&one.client_id, one.state));
            let share_consumers = now.share_consumers.iter();
            let mut own = consumers.chain(share_consumers.map(|one| (&one.client_id, one.state)));
            own.any(|(id, state)| id == client_id && !can_stop(state))
        };
        // Sessions do not expire while time is paused.
        let are_all_leaving = client_ids.into_iter().all(is_leaving);
        (are_all_leaving && !now.pace.paused)
            .then(|| NextStep::wait(format!("waiting for the members of {name} to leave")))
    })
}

/// Rejects a command for a producer or consumer that existed in `first`, before the lesson.
pub fn check_own_client(command: &Command, first: &ClusterSnapshot) -> Result<(), String> {
    use Command::*;
    let had_consumer = |id: u64| {
        first.consumer(id).is_some() || first.share_consumers.iter().any(|one| one.id == id)
    };
    let is_foreign = match command {
        PauseConsumer { id }
        | ResumeConsumer { id }
        | CrashConsumer { id }
        | StopConsumer { id } => had_consumer(*id),
        Share(share) => matches!(**share,
            ShareCommand::Acknowledge { id, .. } | ShareCommand::SetBehaviour { id, .. } if had_consumer(id)),
        StopProducer { id } | EndTransaction { producer: id, .. } => first.producer(*id).is_some(),
        _ => false,
    };
    if is_foreign {
        return Err("it acts on a client that the lesson did not start".to_owned());
    }
    Ok(())
}

/// What a lesson or a question has changed beyond its own topics.
#[derive(Debug, Clone, Default)]
pub struct ClusterChanges {
    brokers: bool,
    /// The user is invited to break brokers too.
    has_fault_buttons: bool,
    /// The brokers that the lesson stopped, paused or restarted; true if it wants them down.
    wanted_down: BTreeMap<BrokerId, bool>,
    power_loss: bool,
    links: bool,
    time: bool,
    /// The lesson has paused time and not resumed it yet.
    wants_pause: bool,
    replication: bool,
    /// The ids of the injection rules that the lesson added.
    injections: BTreeSet<u64>,
}

impl ClusterChanges {
    /// The changes of a lesson whose stage has buttons with which the learner can break brokers and links at any time.
    pub fn with_fault_buttons() -> ClusterChanges {
        ClusterChanges {
            brokers: true,
            links: true,
            has_fault_buttons: true,
            ..ClusterChanges::default()
        }
    }

    /// The changes of a question. Nothing could be put back while a fault lasts that the user has added.
    pub fn with_any_fault() -> ClusterChanges {
        ClusterChanges {
            replication: true,
            ..ClusterChanges::with_fault_buttons()
        }
    }

    /// Records a command before it is sent.
    ///
    /// # Errors
    /// The command cannot be undone.
    pub fn record(&mut self, command: &Command) -> Result<(), String> {
        use Command::*;
        match command {
            KillBroker { broker } | StopBroker { broker } | PauseBroker { broker } => {
                self.brokers = true;
                self.wanted_down.insert(*broker, true);
            }
            RestartBroker { broker } | ResumeBroker { broker } => {
                self.brokers = true;
                self.wanted_down.insert(*broker, false);
            }
            AddBroker | RemoveBroker { .. } => self.brokers = true,
            PullPlug => (self.brokers, self.power_loss) = (true, true),
            CutLink { .. } | SlowLink { .. } | HealLink { .. } | HealLinks => self.links = true,
            IsolateBroker { broker } | ReconnectBroker { broker } => {
                self.links = true;
                self.wanted_down
                    .insert(*broker, matches!(command, IsolateBroker { .. }));
            }
            SlowTime { .. } | Step => self.time = true,
            PauseTime => (self.time, self.wants_pause) = (true, true),
            ResumeTime => (self.time, self.wants_pause) = (true, false),
            FreezeReplication | ThawReplication => self.replication = true,
            // The rule is recorded once the outcome has its id.
            Inject(_) => {}
            scoped if scoped.is(CommandProperty::LessonScoped) => {}
            other => return Err(format!("a lesson may not do this: {other:?}")),
        }
        Ok(())
    }

    /// Like [`Self::record`], for a question, which has its own ways to undo what a lesson may not do.
    pub fn record_unrestricted(&mut self, command: &Command) {
        match command {
            Command::Brokers(request) => self
                .wanted_down
                .extend(request.brokers.iter().map(|id| (*id, true))),
            _ => _ = self.record(command),
        }
    }

    /// Records the rule that a command has added, if any, and forgets those that no longer exist.
    pub fn record_outcome(&mut self, outcome: &CommandOutcome, now: &ClusterSnapshot) {
        if let Some(added) = outcome.result.as_ref().ok().and_then(|done| done.injection) {
            self.injections
                .retain(|id| now.injections.iter().any(|rule| rule.id == *id));
            self.injections.insert(added);
        }
    }

    pub fn has_injection(&self, id: u64) -> bool {
        self.injections.contains(&id)
    }

    pub fn injection_count(&self) -> usize {
        self.injections.len()
    }

    /// Whether this broker is down because the lesson wants it so.
    pub fn wants_down(&self, broker: BrokerId) -> bool {
        self.wanted_down.get(&broker) == Some(&true)
    }

    /// Whether time is paused because the lesson wants it so.
    pub fn wants_pause(&self) -> bool {
        self.wants_pause
    }

    /// Whether it has ended or paused this broker, or may have.
    pub fn has_hit(&self, broker: BrokerId) -> bool {
        self.power_loss || self.wanted_down.contains_key(&broker)
    }

    /// Like [`Self::has_hit`], including what the user was invited to do.
    pub fn may_have_hit(&self, broker: BrokerId) -> bool {
        self.has_fault_buttons || self.has_hit(broker)
    }

    /// The next command that restores the state of `first`. These come before removing what the lesson created.
    pub fn next_restore_command(
        &self,
        first: &ClusterSnapshot,
        now: &ClusterSnapshot,
    ) -> Option<Command> {
        // The rules go first, because they could make the other commands fail.
        let mut rules = now.injections.iter().map(|rule| rule.id);
        if let Some(id) = rules.find(|id| self.injections.contains(id)) {
            return Some(Command::RemoveInjection { id: Some(id) });
        }
        let (was, is) = (&first.pace, &now.pace);
        if self.replication && is.replication_frozen && !was.replication_frozen {
            return Some(Command::ThawReplication);
        }
        if self.time && is.paused && !was.paused {
            return Some(Command::ResumeTime);
        }
        if self.time && is.slowdown != was.slowdown {
            return Some(Command::SlowTime {
                times: was.slowdown,
            });
        }
        let is_new = |link: &&klar_model::LinkSnapshot| first.link(link.from, link.to).is_none();
        if self.links
            && let Some(link) = now.links.iter().find(is_new)
        {
            return Some(Command::HealLink {
                a: link.from,
                b: link.to,
            });
        }
        let ran = |id: BrokerId| {
            first
                .broker(id)
                .is_some_and(|b| b.state == BrokerState::Running)
        };
        let mut down = now
            .brokers
            .iter()
            .filter(|broker| self.brokers && ran(broker.id));
        down.find_map(|broker| match broker.state {
            BrokerState::Paused => Some(Command::ResumeBroker { broker: broker.id }),
            BrokerState::Stopped | BrokerState::Killed | BrokerState::Crashed { .. } => {
                Some(Command::RestartBroker { broker: broker.id })
            }
            BrokerState::Starting | BrokerState::Running | BrokerState::Stopping => None,
        })
    }

    /// Whether brokers are still starting or stopping. Nothing can be removed until they finish.
    pub fn is_settling(&self, now: &ClusterSnapshot) -> bool {
        let mut states = now.brokers.iter().map(|broker| &broker.state);
        self.brokers
            && states.any(|state| matches!(state, BrokerState::Starting | BrokerState::Stopping))
    }

    /// The next command of the final stage, which removes added brokers. A broker that hosts other replicas than those
    /// of the lesson's `own` topics stays.
    pub fn next_broker_removal(
        &self,
        own: &BTreeSet<String>,
        first: &ClusterSnapshot,
        now: &ClusterSnapshot,
    ) -> Option<Command> {
        let is_needed = |id: BrokerId| {
            let others = now.topics.iter().filter(|topic| !own.contains(&topic.name));
            let mut partitions = others.flat_map(|topic| &topic.partitions);
            partitions.any(|partition| partition.replica(id).is_some())
        };
        let is_new = |id: BrokerId| self.brokers && first.broker(id).is_none();
        let mut added = now.brokers.iter().filter(|broker| is_new(broker.id));
        added.find_map(|added| {
            let broker = added.id;
            match (&added.state, is_needed(broker)) {
                (BrokerState::Running, true) => None,
                (BrokerState::Running, false) => Some(Command::StopBroker { broker }),
                (BrokerState::Paused, _) => Some(Command::ResumeBroker { broker }),
                (_, true) => Some(Command::RestartBroker { broker }),
                (_, false) => Some(Command::RemoveBroker { broker }),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klar_model::{
        BrokerSnapshot, LinkSnapshot, PaceSnapshot, PartitionSnapshot, ReplicaSnapshot,
        TopicSnapshot,
    };

    use super::*;

    /// A cluster of brokers 1, 2 and so on in these states.
    fn cluster(states: &[BrokerState]) -> ClusterSnapshot {
        let broker = |(id, state): (i32, &BrokerState)| BrokerSnapshot {
            state: state.clone(),
            ..BrokerSnapshot::running(BrokerId(id))
        };
        ClusterSnapshot {
            brokers: (1..).zip(states).map(broker).collect(),
            ..ClusterSnapshot::default()
        }
    }

    /// What a lesson that has sent this is to do next.
    fn next(sent: &Command, first: &ClusterSnapshot, now: &ClusterSnapshot) -> Option<Command> {
        let mut touched = ClusterChanges::default();
        touched.record(sent).unwrap();
        touched.next_restore_command(first, now)
    }

    const BROKER: BrokerId = BrokerId(2);

    #[test]
    fn brokers_run_again_as_they_did() {
        use BrokerState::*;
        let kill = Command::KillBroker { broker: BROKER };
        let first = cluster(&[Running, Running, Killed]);
        let restart = Some(Command::RestartBroker { broker: BROKER });
        let crashed = Crashed {
            message: "disk".into(),
        };
        for (state, expected) in [
            (Killed, restart.clone()),
            (Stopped, restart.clone()),
            (crashed, restart),
            (Paused, Some(Command::ResumeBroker { broker: BROKER })),
            (Starting, None),
            (Running, None),
        ] {
            // A broker that was down before stays down.
            let now = cluster(&[Running, state.clone(), Killed]);
            assert_eq!(next(&kill, &first, &now), expected, "{state:?}");
        }
        let now = cluster(&[Running, Killed, Killed]);
        assert_eq!(
            next(&Command::FreezeReplication, &first, &now),
            None,
            "somebody else killed it"
        );
    }

    #[test]
    fn nothing_is_removed_while_brokers_start() {
        use BrokerState::*;
        let mut touched = ClusterChanges::default();
        assert!(!touched.is_settling(&cluster(&[Starting])), "not by it");
        touched.record(&Command::PullPlug).unwrap();
        assert!(touched.is_settling(&cluster(&[Running, Starting])));
        assert!(touched.is_settling(&cluster(&[Stopping, Running])));
        assert!(!touched.is_settling(&cluster(&[Running, Killed])));
    }

    #[test]
    fn time_and_replication_are_restored() {
        let first = cluster(&[]);
        let paced = |pace| ClusterSnapshot {
            pace,
            ..cluster(&[])
        };
        let frozen = paced(PaceSnapshot {
            replication_frozen: true,
            ..PaceSnapshot::default()
        });
        let paused = paced(PaceSnapshot {
            paused: true,
            ..PaceSnapshot::default()
        });
        let slow = paced(PaceSnapshot {
            slowdown: 50,
            ..PaceSnapshot::default()
        });
        for (sent, now, expected) in [
            (
                Command::FreezeReplication,
                &frozen,
                Command::ThawReplication,
            ),
            (Command::PauseTime, &paused, Command::ResumeTime),
            (
                Command::SlowTime { times: 50 },
                &slow,
                Command::SlowTime { times: 1 },
            ),
        ] {
            assert_eq!(next(&sent, &first, now), Some(expected));
            assert_eq!(next(&sent, now, now), None, "it was so before");
            assert_eq!(next(&Command::PullPlug, &first, now), None, "not by it");
        }
    }

    #[test]
    fn only_links_that_were_healthy_are_healed() {
        let (a, b) = (BrokerId(1), BROKER);
        let link = LinkSnapshot {
            from: a,
            to: b,
            cut: true,
            delay_ms: 0,
        };
        let whole = cluster(&[]);
        let broken = ClusterSnapshot {
            links: vec![link],
            ..cluster(&[])
        };
        let cut = Command::CutLink {
            from: a,
            to: b,
            both_ways: false,
        };
        let heal = Some(Command::HealLink { a, b });
        assert_eq!(next(&cut, &whole, &broken), heal);
        assert_eq!(next(&cut, &broken, &broken), None);
    }

    #[test]
    fn an_added_broker_leaves_unless_somebody_else_has_records_there() {
        use BrokerState::*;
        let first = cluster(&[Running]);
        let mut touched = ClusterChanges::default();
        let own = BTreeSet::from(["cars".to_owned()]);
        let last = |touched: &ClusterChanges, state: BrokerState, topic: &str| {
            let partition = PartitionSnapshot {
                replicas: vec![ReplicaSnapshot::unknown(BROKER)],
                ..PartitionSnapshot::default()
            };
            let topic = TopicSnapshot {
                name: topic.into(),
                partitions: vec![partition],
                ..TopicSnapshot::default()
            };
            let now = ClusterSnapshot {
                topics: vec![Arc::new(topic)],
                ..cluster(&[Running, state])
            };
            touched.next_broker_removal(&own, &first, &now)
        };
        assert_eq!(last(&touched, Running, "cars"), None, "not by it");
        touched.record(&Command::AddBroker).unwrap();
        let broker = BROKER;
        for (state, topic, expected) in [
            (Running, "cars", Some(Command::StopBroker { broker })),
            (Stopped, "cars", Some(Command::RemoveBroker { broker })),
            (Killed, "cars", Some(Command::RemoveBroker { broker })),
            (Paused, "cars", Some(Command::ResumeBroker { broker })),
            (Running, "orders", None),
            (Stopped, "orders", Some(Command::RestartBroker { broker })),
        ] {
            let case = format!("{state:?}, {topic}");
            assert_eq!(last(&touched, state, topic), expected, "{case}");
        }
    }

    #[test]
    fn irreversible_command_is_rejected() {
        let refused = ClusterChanges::default().record(&Command::DeleteTopic {
            name: "orders".into(),
            now: true,
        });
        assert!(refused.unwrap_err().contains("orders"));
    }
}
