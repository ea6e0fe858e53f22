//! Remembers what lessons created in a cluster until it is gone.
//!
//! A lesson removes what it created when the user leaves it. If klar exited in the middle of a lesson, the next window
//! on that cluster cleans up.

use klar_base::wall_clock::WallTime;
use klar_lessons::{Lesson, SendCommand};
use klar_model::{ClusterSnapshot, Command, SecurityCommand, ShareCommand};

use super::query::LessonObstacle;
use crate::context::sent_command::SentCommand;
use crate::context::state::saved_lessons::LessonLeftovers;

/// How often a group that cannot be removed is checked, two seconds apart, before it is left to its members. The
/// sessions of members that died with klar expire after 45 seconds.
pub const MAX_CLEANUP_ATTEMPTS: u32 = 30;
/// How often a name is freed after one confirmation. A client that is still running may take it again at once.
const MAX_DELETIONS_PER_NAME: usize = 3;
/// How long snapshots get to show a deletion before it is repeated.
const DELETION_RETRY_MS: i64 = 1_000;

/// The deletions that the user has confirmed, so that a lesson can start.
#[derive(Debug, Clone, Default)]
pub struct ConfirmedDeletions {
    commands: Vec<Command>,
    sent: Vec<SentCommand>,
    attempts: usize,
    retry_at: Option<WallTime>,
}

impl ConfirmedDeletions {
    pub fn new(commands: Vec<Command>) -> ConfirmedDeletions {
        ConfirmedDeletions {
            commands,
            ..ConfirmedDeletions::default()
        }
    }

    /// Sends the deletions that are still needed. Returns true once they are done or no attempts are left; the
    /// confirmation then expires.
    pub fn advance(
        &mut self,
        now: WallTime,
        lesson: &Lesson,
        snapshot: &ClusterSnapshot,
        send: SendCommand<'_>,
    ) -> bool {
        if self.commands.is_empty() {
            return true;
        }
        self.sent.retain_mut(|sent| {
            sent.observe(snapshot);
            sent.is_pending() && !sent.is_missed(snapshot)
        });
        if !self.sent.is_empty() || snapshot.pace.paused {
            return false;
        }
        let obstacle = LessonObstacle::find(lesson, snapshot);
        let mut needed = obstacle.map(|one| one.deletions).unwrap_or_default();
        needed.retain(|command| self.commands.contains(command));
        if !needed.is_empty() && Some(now) < self.retry_at {
            return false;
        }
        if needed.is_empty() || self.attempts == MAX_DELETIONS_PER_NAME {
            self.commands.clear();
            return true;
        }
        let ids = needed.into_iter().filter_map(send);
        self.sent = ids.map(SentCommand::new).collect();
        self.attempts += 1;
        self.retry_at = Some(now.plus_ms(DELETION_RETRY_MS));
        false
    }
}

impl LessonLeftovers {
    /// Whether only groups are left that this lesson does not use, so that they can be removed after it.
    pub fn can_outlast(&self, lesson: &Lesson) -> bool {
        self.topics.is_empty() && self.acls.is_empty() && self.groups.is_disjoint(&lesson.names)
    }

    /// Records what a lesson has created so far.
    pub fn record(&mut self, lesson: &Lesson, snapshot: &ClusterSnapshot) {
        for name in &lesson.names {
            if let Some(topic) = snapshot.topic(name) {
                self.topics.insert(name.clone(), topic.id.to_string());
            }
            if snapshot.group(name).is_some() {
                self.groups.insert(name.clone());
            }
            if let Some(group) = snapshot.share_group(name) {
                self.groups.insert(name.clone());
                let overrides = group.settings.iter().flat_map(|one| &one.overrides);
                let settings = self.group_settings.entry(name.clone()).or_default();
                settings.extend(overrides.map(|(setting, _)| setting.clone()));
            }
        }
        if lesson.needs_authorizer() {
            // Those that it has yet to create count too, because klar may end before it saves this again.
            self.acls.extend(lesson.acls());
            self.acls
                .extend(lesson.existing_acls(snapshot).into_iter().cloned());
        }
        // A step may create more.
        let made_as = lesson.start_file_name();
        for made in snapshot.made.iter().filter(|made| made.name == made_as) {
            let topics = made.topics.iter();
            let topics = topics.map(|(name, id)| (name.clone(), id.to_string()));
            self.topics.extend(topics);
            self.groups.extend(made.groups.iter().cloned());
        }
    }

    /// Forgets what no longer exists, and groups that committed offsets for somebody else's topic. Groups may be loaded
    /// later than topics, so a missing group is forgotten only if `saw_groups`.
    pub fn forget_deleted(&mut self, snapshot: &ClusterSnapshot, saw_groups: bool) {
        self.topics
            .retain(|name, id| topic_exists(snapshot, name, id));
        self.acls.retain(|acl| snapshot.security.acls.contains(acl));
        let topics = &self.topics;
        let is_others =
            |topic: &&str| !topics.contains_key(*topic) && snapshot.topic(topic).is_some();
        self.groups
            .retain(|name| match GroupUsage::find(snapshot, name) {
                Some(usage) => !usage.topics.iter().any(is_others),
                None => !saw_groups,
            });
        self.group_settings
            .retain(|group, settings| self.groups.contains(group) && !settings.is_empty());
    }

    /// Forgets what this command removes.
    pub fn forget(&mut self, removal: &Command) {
        match removal {
            Command::DeleteTopic { name, .. } => drop(self.topics.remove(name)),
            Command::DeleteGroup { group } => drop(self.groups.remove(group)),
            Command::Share(share) => {
                if let ShareCommand::AlterGroup { group, .. } = &**share {
                    self.group_settings.remove(group);
                }
            }
            Command::Security(_) => self.acls.clear(),
            _ => {}
        }
    }

    /// The command that removes the next leftover; `None` while nothing can be removed. Groups come first, because the
    /// topics show whether a group is the lesson's.
    pub fn next_removal(&self, snapshot: &ClusterSnapshot) -> Option<Command> {
        if !self.acls.is_empty() {
            let acls = self.acls.iter().cloned().collect();
            return Some(Command::Security(Box::new(SecurityCommand::DeleteAcls {
                acls,
            })));
        }
        if !self.groups.is_empty() {
            let is_made = |topic: &str| {
                let id = self.topics.get(topic);
                id.is_some_and(|id| topic_exists(snapshot, topic, id))
            };
            // A dead member stays in its group until its session expires.
            let is_left = |name: &&String| {
                let usage = GroupUsage::find(snapshot, name);
                usage.is_some_and(|usage| {
                    !usage.has_members && usage.topics.into_iter().all(is_made)
                })
            };
            let group = self.groups.iter().find(is_left)?.clone();
            let Some(settings) = self.group_settings.get(&group) else {
                return Some(Command::DeleteGroup { group });
            };
            let configs = settings.iter().map(|name| (name.clone(), None)).collect();
            let reset = ShareCommand::AlterGroup { group, configs };
            return Some(Command::Share(Box::new(reset)));
        }
        let mut topics = self.topics.iter();
        let (name, _) = topics.find(|(name, id)| topic_exists(snapshot, name, id))?;
        let name = name.clone();
        Some(Command::DeleteTopic { name, now: true })
    }
}

/// What shows whether somebody still uses a consumer group or a share group.
struct GroupUsage<'a> {
    has_members: bool,
    /// The topics for which it has offsets.
    topics: Vec<&'a str>,
}

impl<'a> GroupUsage<'a> {
    fn find(snapshot: &'a ClusterSnapshot, name: &str) -> Option<GroupUsage<'a>> {
        if let Some(group) = snapshot.share_group(name) {
            return Some(GroupUsage {
                has_members: !group.members.is_empty(),
                topics: group
                    .partitions
                    .iter()
                    .map(|one| one.topic.as_str())
                    .collect(),
            });
        }
        let group = snapshot.group(name)?;
        Some(GroupUsage {
            has_members: !group.members.is_empty(),
            topics: group.offsets.iter().map(|one| one.topic.as_str()).collect(),
        })
    }
}

fn topic_exists(snapshot: &ClusterSnapshot, name: &str, id: &str) -> bool {
    let topic = snapshot.topic(name);
    topic.is_some_and(|topic| topic.id.to_string() == id)
}

#[cfg(test)]
mod tests {
    use crate::context::state::UiState;
    use crate::features::lessons::state::{self, LessonController};
    use std::collections::BTreeMap;
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Time, TopicId};
    use klar_model::{
        BrokerSnapshot, CommandId, GroupMember, GroupOffset, GroupSnapshot, GroupType,
        TopicSnapshot,
    };

    use super::*;

    fn with_cars(id: u8) -> ClusterSnapshot {
        let topic = TopicSnapshot {
            name: "cars".to_owned(),
            id: TopicId([id; 16]),
            ..TopicSnapshot::default()
        };
        ClusterSnapshot {
            topics: vec![Arc::new(topic)],
            ..ClusterSnapshot::default()
        }
    }

    fn accept(_: Command) -> Option<CommandId> {
        Some(CommandId(1))
    }

    #[test]
    fn only_what_a_lesson_made_is_removed() {
        let lesson = klar_lessons::all().remove(0);
        let mut traces = LessonLeftovers::default();
        traces.record(&lesson, &with_cars(7));
        let name = "cars".to_owned();
        let removal = Command::DeleteTopic { name, now: true };
        assert_eq!(traces.next_removal(&with_cars(7)), Some(removal.clone()));
        // Somebody has made another one meanwhile.
        assert_eq!(traces.next_removal(&with_cars(8)), None);
        traces.forget(&removal);
        assert!(traces.is_empty());
    }

    /// The group `alerts`, which committed for these topics.
    fn alerts(committed: &[&str], members: Vec<GroupMember>) -> Arc<GroupSnapshot> {
        let offset = |topic: &&str| GroupOffset {
            topic: (*topic).to_owned(),
            partition: PartitionIndex(0),
            committed: Offset(3),
            leader_epoch: LeaderEpoch(0),
            metadata: String::new(),
            at: Time(0),
        };
        Arc::new(GroupSnapshot {
            pending: Vec::new(),
            group: "alerts".to_owned(),
            kind: GroupType::Classic,
            coordinator: BrokerId(1),
            orphaned: false,
            offsets_partition: PartitionIndex(0),
            state: String::new(),
            since: Time(0),
            protocol_type: String::new(),
            assignor: String::new(),
            generation: 1,
            leader: None,
            cause: String::new(),
            members,
            offsets: committed.iter().map(offset).collect(),
            awaited: Vec::new(),
        })
    }

    fn foreign_member() -> GroupMember {
        GroupMember {
            id: "kcat-1".to_owned(),
            instance: None,
            client_id: "kcat".to_owned(),
            host: "/127.0.0.1".to_owned(),
            protocol: GroupType::Classic,
            subscribed: Vec::new(),
            assigned: Vec::new(),
            session_timeout_ms: 45_000,
            rebalance_timeout_ms: 45_000,
            epoch: 1,
            reconciliation: None,
        }
    }

    /// What a killed klar left: `cars` with the id 7, and `alerts`.
    fn leftovers() -> LessonLeftovers {
        let id = TopicId([7; 16]).to_string();
        LessonLeftovers {
            topics: BTreeMap::from([("cars".to_owned(), id)]),
            groups: BTreeSet::from(["alerts".to_owned()]),
            ..LessonLeftovers::default()
        }
    }

    #[test]
    fn a_group_is_removed_only_if_all_its_offsets_are_for_lesson_topics() {
        let delete = Some(Command::DeleteGroup {
            group: "alerts".to_owned(),
        });
        for (cars, group, removal, is_known) in [
            (7, Some(alerts(&["cars"], Vec::new())), delete.clone(), true),
            (7, Some(alerts(&[], Vec::new())), delete, true),
            (
                7,
                Some(alerts(&["cars"], vec![foreign_member()])),
                None,
                true,
            ),
            // klar itself soon forgets what was committed for a topic that is gone.
            (7, Some(alerts(&["gone"], Vec::new())), None, true),
            // Somebody has made another topic of that name meanwhile.
            (8, Some(alerts(&["cars"], Vec::new())), None, false),
            // Not read yet.
            (7, None, None, true),
        ] {
            let snapshot = ClusterSnapshot {
                groups: group.into_iter().collect(),
                ..with_cars(cars)
            };
            let mut traces = leftovers();
            assert_eq!(
                traces.next_removal(&snapshot),
                removal,
                "{:?}",
                snapshot.groups
            );
            traces.forget_deleted(&snapshot, false);
            assert_eq!(traces.groups.len() == 1, is_known, "{:?}", snapshot.groups);
        }
    }

    #[test]
    fn a_foreign_member_does_not_delay_a_lesson_with_other_groups() {
        let snapshot = Arc::new(ClusterSnapshot {
            controller: Some(BrokerId(1)),
            brokers: (1..=3)
                .map(|id| BrokerSnapshot::running(BrokerId(id)))
                .collect(),
            groups: vec![alerts(&[], vec![foreign_member()])],
            ..ClusterSnapshot::default()
        });
        let mut state = UiState::default();
        state.preferences.traces = vec![leftovers()];
        state::begin_lesson(&mut state, &state::ALL_LESSONS[0]);
        let mut begun = None;
        for second in 0..i64::from(3 * MAX_CLEANUP_ATTEMPTS) {
            let now = WallTime(0).plus_ms(1_000 * second);
            state::advance_lesson(&mut state, now, &snapshot, false, &mut accept);
            if state.features.get::<LessonController>().active().is_some() {
                begun = begun.or(Some(second));
            }
        }
        assert_eq!(begun, Some(0));

        // A lesson that needs the group waits, but not forever.
        let mut state = UiState::default();
        state.preferences.traces = vec![leftovers()];
        state::begin_lesson(&mut state, &state::find("Groups").unwrap());
        let (second, obstacle) = (0..i64::from(3 * MAX_CLEANUP_ATTEMPTS))
            .find_map(|second| {
                let now = WallTime(0).plus_ms(1_000 * second);
                state::advance_lesson(&mut state, now, &snapshot, false, &mut accept);
                Some((
                    second,
                    state
                        .features
                        .get::<LessonController>()
                        .pending()?
                        .obstacle
                        .clone()?,
                ))
            })
            .unwrap();
        assert_eq!(second, i64::from(2 * (MAX_CLEANUP_ATTEMPTS - 1)));
        assert!(obstacle.message.ends_with("stopped its consumers."));
        assert_eq!(obstacle.deletions, []);
    }

    #[test]
    fn a_starting_lesson_does_not_adopt_a_topic_that_a_client_has_just_created() {
        let empty = Arc::new(ClusterSnapshot {
            controller: Some(BrokerId(1)),
            brokers: (1..=3)
                .map(|id| BrokerSnapshot::running(BrokerId(id)))
                .collect(),
            ..ClusterSnapshot::default()
        });
        let mut state = UiState::default();
        state::begin_lesson(&mut state, &state::ALL_LESSONS[0]);
        state::advance_lesson(&mut state, WallTime(0), &empty, false, &mut |_| None);
        assert!(state.features.get::<LessonController>().active().is_some());
        let created = klar_model::ClusterEvent {
            number: 1,
            time: Time(0),
            broker: None,
            kind: klar_model::EventKind::TopicCreated {
                topic: "cars".to_owned(),
                partitions: 1,
                cause: "requested by broker-2 through another broker".to_owned(),
            },
        };
        let taken = Arc::new(ClusterSnapshot {
            topics: with_cars(7).topics,
            events: vec![Arc::new(created)],
            ..ClusterSnapshot::clone(&empty)
        });
        for second in 0..10 {
            let now = WallTime(0).plus_ms(1_000 * second);
            state::advance_lesson(&mut state, now, &taken, false, &mut |sent| {
                panic!("{sent:?}")
            });
        }
        let obstacle = state
            .features
            .get::<LessonController>()
            .pending()
            .unwrap()
            .obstacle
            .as_ref()
            .unwrap();
        assert!(obstacle.message.starts_with("`cars` already exists"));
    }

    #[test]
    fn a_confirmation_covers_only_what_was_shown_and_expires() {
        let lesson = state::find("Groups").unwrap();
        let shown = LessonObstacle::find(&lesson, &with_cars(0)).unwrap();
        let mut deletions = ConfirmedDeletions::new(shown.deletions);
        let mut sent = Vec::new();
        for second in 0..10 {
            // A client keeps creating the topic, and a group has appeared since the confirmation.
            let snapshot = ClusterSnapshot {
                groups: vec![alerts(&[], Vec::new())],
                ..with_cars(second)
            };
            let now = WallTime(0).plus_ms(DELETION_RETRY_MS * i64::from(second));
            let is_over = deletions.advance(now, &lesson, &snapshot, &mut |command| {
                sent.push(command);
                None
            });
            assert_eq!(is_over, usize::from(second) >= MAX_DELETIONS_PER_NAME);
        }
        let name = "cars".to_owned();
        let deletion = Command::DeleteTopic { name, now: true };
        assert_eq!(sent, vec![deletion; MAX_DELETIONS_PER_NAME]);
    }
}
