//! Remembers what lessons created in a cluster until it is gone.
//!
//! A lesson removes what it created when the user leaves it. If klar exited in the middle of a lesson, the next window on
//! that cluster cleans up.

use std::collections::{BTreeMap, BTreeSet};

use klar_inspect::{ClusterSnapshot, Command, GroupSnapshot};
use klar_source::lessons::Lesson;
use serde::{Deserialize, Serialize};

/// Clusters whose traces are remembered.
pub const REMEMBERED_TRACES: usize = 8;
/// Looks at groups that cannot be removed, two seconds apart, before they are left to whoever is in them. Members that
/// died with klar are missed after 45 seconds.
pub const TRIES: u32 = 30;

/// What lessons made in one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Traces {
    pub cluster_id: String,
    /// Names with ids: a topic that somebody made later is another one.
    pub topics: BTreeMap<String, String>,
    pub groups: BTreeSet<String>,
}

impl Traces {
    /// Nothing is left.
    pub fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.groups.is_empty()
    }

    /// Takes note of what a lesson has made by now.
    pub fn note(&mut self, lesson: &Lesson, picture: &ClusterSnapshot) {
        for name in &lesson.names {
            if let Some(topic) = picture.topic(name) {
                self.topics.insert(name.clone(), topic.id.to_string());
            }
            if picture.group(name).is_some() {
                self.groups.insert(name.clone());
            }
        }
        // A step may make more.
        let made_as = lesson.made_as();
        for made in picture.made.iter().filter(|made| made.name == made_as) {
            let topics = made.topics.iter();
            let topics = topics.map(|(name, id)| (name.clone(), id.to_string()));
            self.topics.extend(topics);
            self.groups.extend(made.groups.iter().cloned());
        }
    }

    /// Forgets what is gone, and groups that committed for somebody else's topic. Groups may be read later than topics,
    /// so only a window that saw them can tell.
    pub fn forget_gone(&mut self, picture: &ClusterSnapshot, saw_groups: bool) {
        self.topics.retain(|name, id| is_there(picture, name, id));
        let topics = &self.topics;
        let is_others = |group: &GroupSnapshot| {
            let committed = group.offsets.iter().map(|offset| &offset.topic);
            let mut others = committed.filter(|topic| !topics.contains_key(*topic));
            others.any(|topic| picture.topic(topic).is_some())
        };
        self.groups.retain(|name| match picture.group(name) {
            Some(group) => !is_others(group),
            None => !saw_groups,
        });
    }

    /// Forgets what this command removes.
    pub fn forget(&mut self, removal: &Command) {
        match removal {
            Command::DeleteTopic { name, .. } => drop(self.topics.remove(name)),
            Command::DeleteGroup { group } => drop(self.groups.remove(group)),
            _ => {}
        }
    }

    /// Removes the next of it; `None` while nothing can be removed. Groups come first: the topics tell whose they are.
    pub fn removal(&self, picture: &ClusterSnapshot) -> Option<Command> {
        if !self.groups.is_empty() {
            let is_made = |topic: &str| {
                let id = self.topics.get(topic);
                id.is_some_and(|id| is_there(picture, topic, id))
            };
            // One that died stays a member until its session is over.
            let is_left = |group: &GroupSnapshot| {
                let mut offsets = group.offsets.iter();
                group.members.is_empty() && offsets.all(|offset| is_made(&offset.topic))
            };
            let mut groups = self.groups.iter().filter_map(|name| picture.group(name));
            let group = groups.find(|group| is_left(group))?.group.clone();
            return Some(Command::DeleteGroup { group });
        }
        let mut topics = self.topics.iter();
        let (name, _) = topics.find(|(name, id)| is_there(picture, name, id))?;
        let name = name.clone();
        Some(Command::DeleteTopic { name, now: true })
    }
}

fn is_there(picture: &ClusterSnapshot, name: &str, id: &str) -> bool {
    let topic = picture.topic(name);
    topic.is_some_and(|topic| topic.id.to_string() == id)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Time, TopicId};
    use klar_inspect::{
        BrokerSnapshot, CommandId, GroupMember, GroupOffset, GroupType, TopicSnapshot,
    };

    use super::*;
    use crate::state::UiState;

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

    #[test]
    fn only_what_a_lesson_made_is_removed() {
        let lesson = klar_source::lessons::all().remove(0);
        let mut traces = Traces::default();
        traces.note(&lesson, &with_cars(7));
        let name = "cars".to_owned();
        let removal = Command::DeleteTopic { name, now: true };
        assert_eq!(traces.removal(&with_cars(7)), Some(removal.clone()));
        // Somebody has made another one meanwhile.
        assert_eq!(traces.removal(&with_cars(8)), None);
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
        })
    }

    fn somebody() -> GroupMember {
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
    fn left() -> Traces {
        let id = TopicId([7; 16]).to_string();
        Traces {
            topics: BTreeMap::from([("cars".to_owned(), id)]),
            groups: BTreeSet::from(["alerts".to_owned()]),
            ..Traces::default()
        }
    }

    #[test]
    fn a_group_goes_only_if_all_it_committed_is_for_the_lessons_topics() {
        let delete = Some(Command::DeleteGroup {
            group: "alerts".to_owned(),
        });
        for (cars, group, removal, is_known) in [
            (7, Some(alerts(&["cars"], Vec::new())), delete.clone(), true),
            (7, Some(alerts(&[], Vec::new())), delete, true),
            (7, Some(alerts(&["cars"], vec![somebody()])), None, true),
            // klar itself soon forgets what was committed for a topic that is gone.
            (7, Some(alerts(&["gone"], Vec::new())), None, true),
            // Somebody has made another topic of that name meanwhile.
            (8, Some(alerts(&["cars"], Vec::new())), None, false),
            // Not read yet.
            (7, None, None, true),
        ] {
            let picture = ClusterSnapshot {
                groups: group.into_iter().collect(),
                ..with_cars(cars)
            };
            let mut traces = left();
            assert_eq!(traces.removal(&picture), removal, "{:?}", picture.groups);
            traces.forget_gone(&picture, false);
            assert_eq!(traces.groups.len() == 1, is_known, "{:?}", picture.groups);
        }
    }

    #[test]
    fn somebody_in_a_group_does_not_hold_up_the_next_lesson_for_ever() {
        let picture = Arc::new(ClusterSnapshot {
            controller: Some(BrokerId(1)),
            brokers: (1..=3)
                .map(|id| BrokerSnapshot::running(BrokerId(id)))
                .collect(),
            groups: vec![alerts(&[], vec![somebody()])],
            ..ClusterSnapshot::default()
        });
        let mut state = UiState::default();
        state.remembered.traces = vec![left()];
        state.begin_lesson(0);
        let mut begun = None;
        for second in 0..i64::from(3 * TRIES) {
            let now = Time(0).plus_ms(1_000 * second);
            state.see_lesson(now, &picture, false, &mut |_| Some(CommandId(1)));
            if state.lessons.course().is_some() {
                begun = begun.or(Some(second));
            }
        }
        assert_eq!(begun, Some(i64::from(2 * (TRIES - 1))));
    }
}
