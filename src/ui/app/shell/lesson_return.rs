//! Puts back what a lesson changes besides its own resources: the selection, the featured topic, the followed key and
//! the leaders of the user's partitions. The lesson's engine restores brokers, links and time.

use klar_base::ids::BrokerId;
use klar_base::wall_clock::WallTime;
use klar_model::{ClusterSnapshot, Command, NamedPartition, PartitionSnapshot};
use klar_query::key_colours::RecordKey;

use crate::context::state::{SelectedItem, UiState};
use crate::features::cluster::featured_topic::FeaturedTopic;

/// How long after a lesson the brokers that it restarted may take to be in sync again.
const CATCH_UP_TIMEOUT_MS: i64 = 30_000;
/// The most partitions whose leaders are put back.
const MAX_RESTORED_LEADERS: usize = 256;

#[derive(Debug, Clone, Default)]
pub struct LessonReturn {
    before: Option<StateBeforeLesson>,
    /// The user's partitions that their preferred leader led before the lesson, and that have not been put back.
    leaders: Vec<(NamedPartition, BrokerId)>,
    leaders_deadline: WallTime,
}

#[derive(Debug, Clone)]
struct StateBeforeLesson {
    selection: SelectedItem,
    featured: FeaturedTopic,
    followed: Option<RecordKey>,
}

fn preferred_leader(partition: &PartitionSnapshot) -> Option<BrokerId> {
    partition.replicas.first().map(|replica| replica.broker)
}

/// Call once per frame, after the lesson has advanced. Returns the commands to send.
pub fn observe(state: &mut UiState, now: WallTime, snapshot: &ClusterSnapshot) -> Vec<Command> {
    let is_saved = state.features.get::<LessonReturn>().before.is_some();
    if state.lesson.is_running && !is_saved {
        save(state, snapshot);
    }
    // One lesson may lead straight to the next.
    if state.lesson.is_visible {
        return Vec::new();
    }

    let saved = state.features.get_mut::<LessonReturn>();
    if let Some(before) = saved.before.take() {
        saved.leaders_deadline = now.plus_ms(CATCH_UP_TIMEOUT_MS);
        restore(state, before, snapshot);
    }
    state
        .features
        .get_mut::<LessonReturn>()
        .due_elections(now, snapshot)
}

fn save(state: &mut UiState, snapshot: &ClusterSnapshot) {
    let before = StateBeforeLesson {
        selection: state.location.selection.clone(),
        featured: state.features.get::<FeaturedTopic>().clone(),
        followed: state.key_palette.followed().cloned(),
    };
    let saved = state.features.get_mut::<LessonReturn>();
    saved.before = Some(before);

    for topic in snapshot.topics.iter().filter(|topic| !topic.internal) {
        let led = topic.partitions.iter().filter_map(|partition| {
            let leader = preferred_leader(partition).filter(|id| partition.leader == Some(*id))?;
            Some(((topic.name.clone(), partition.index), leader))
        });
        let room = MAX_RESTORED_LEADERS.saturating_sub(saved.leaders.len());
        saved.leaders.extend(led.take(room));
    }
    saved.leaders.sort_unstable();
    saved.leaders.dedup();
}

fn restore(state: &mut UiState, before: StateBeforeLesson, snapshot: &ClusterSnapshot) {
    if before.selection.exists_in(snapshot) && !before.selection.covers_lesson() {
        state.location.selection = before.selection;
    }
    *state.features.get_mut::<FeaturedTopic>() = before.featured;
    match before.followed {
        Some(key) => state.key_palette.follow(key),
        None => _ = state.key_palette.unfollow(),
    }
}

impl LessonReturn {
    /// The elections of former leaders that are in sync again. A partition that was reassigned since is left alone.
    fn due_elections(&mut self, now: WallTime, snapshot: &ClusterSnapshot) -> Vec<Command> {
        let (mut elections, has_time) = (Vec::new(), now < self.leaders_deadline);
        self.leaders.retain(|((topic, index), broker)| {
            let is_displaced = |partition: &&PartitionSnapshot| {
                partition.leader != Some(*broker) && preferred_leader(partition) == Some(*broker)
            };
            let partition = snapshot.partition(topic, *index).filter(is_displaced);
            let Some(partition) = partition.filter(|_| has_time) else {
                return false;
            };

            let is_in_use = snapshot.broker(*broker).is_some_and(|one| one.is_in_use());
            let is_ready = is_in_use && partition.isr.contains(broker);
            elections.extend(is_ready.then(|| Command::ElectLeader {
                topic: topic.clone(),
                partition: *index,
                broker: *broker,
                unclean: false,
            }));
            !is_ready
        });
        elections
    }
}
