//! Puts back what a lesson changes besides its own resources: the selection, the featured topic, the followed key and
//! the leaders of the user's partitions. The lesson's engine restores brokers, links and time.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_base::wall_clock::WallTime;
use klar_lessons::{SendCommand, displaced_leaders};
use klar_model::{ClusterSnapshot, NamedPartition};
use klar_query::key_colours::RecordKey;

use crate::context::sent_command::SentCommand;
use crate::context::state::{SelectedItem, UiState};
use crate::features::cluster::featured_topic::FeaturedTopic;
use crate::features::lessons::state::LessonController;

/// How long after a lesson its displaced leaders are still put back.
const LEADER_RETURN_TIMEOUT_MS: i64 = 30_000;

#[derive(Debug, Clone, Default)]
pub struct LessonReturn {
    before: Option<StateBeforeLesson>,
    leaders: Option<LeaderReturn>,
}

#[derive(Debug, Clone)]
struct StateBeforeLesson {
    selection: SelectedItem,
    featured: FeaturedTopic,
    followed: Option<RecordKey>,
}

/// Elects the leaders that a lesson has displaced, one at a time.
#[derive(Debug, Clone, Default)]
struct LeaderReturn {
    first: Arc<ClusterSnapshot>,
    hit_brokers: BTreeSet<BrokerId>,
    /// No election is repeated, whatever its outcome.
    elected: BTreeSet<NamedPartition>,
    sent: Option<SentCommand>,
    deadline: WallTime,
}

/// Call once per frame, after the lesson has advanced.
pub fn observe(
    state: &mut UiState,
    now: WallTime,
    snapshot: &Arc<ClusterSnapshot>,
    send: SendCommand<'_>,
) {
    if state.lesson.is_running {
        follow_lesson(state, now, snapshot);
    }
    // One lesson may lead straight to the next.
    if state.lesson.is_visible {
        return;
    }

    let saved = state.features.get_mut::<LessonReturn>();
    saved
        .leaders
        .take_if(|leaders| now >= leaders.deadline || !leaders.advance(snapshot, send));
    if let Some(before) = saved.before.take() {
        restore(state, before, snapshot);
    }
}

fn follow_lesson(state: &mut UiState, now: WallTime, snapshot: &Arc<ClusterSnapshot>) {
    if state.features.get::<LessonReturn>().before.is_none() {
        let before = StateBeforeLesson {
            selection: state.location.selection.clone(),
            featured: state.features.get::<FeaturedTopic>().clone(),
            followed: state.key_palette.followed().cloned(),
        };
        state.features.get_mut::<LessonReturn>().before = Some(before);
    }

    let active = state.features.get::<LessonController>().active();
    let is_hit = |id: &BrokerId| active.is_some_and(|active| active.run.may_have_hit(*id));
    let hit = Vec::from_iter(
        snapshot
            .brokers
            .iter()
            .map(|broker| broker.id)
            .filter(is_hit),
    );
    let saved = state.features.get_mut::<LessonReturn>();
    let leaders = saved.leaders.get_or_insert_with(|| LeaderReturn {
        first: Arc::clone(snapshot),
        ..LeaderReturn::default()
    });
    leaders.hit_brokers.extend(hit);
    leaders.elected.clear();
    leaders.deadline = now.plus_ms(LEADER_RETURN_TIMEOUT_MS);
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

impl LeaderReturn {
    /// Sends the next election that is due. Returns false once none is left.
    fn advance(&mut self, snapshot: &ClusterSnapshot, send: SendCommand<'_>) -> bool {
        if let Some(sent) = &mut self.sent {
            sent.observe(snapshot);
            if sent.is_pending() && !sent.is_missed(snapshot) {
                return true;
            }
        }

        let left = displaced_leaders(&self.first, snapshot).filter(|leader| {
            self.hit_brokers.contains(&leader.broker) && !self.elected.contains(&leader.partition)
        });
        let Some(next) = left.max_by_key(|leader| leader.is_ready) else {
            return false;
        };
        if next.is_ready
            && let Some(id) = send(next.election())
        {
            self.sent = Some(SentCommand::new(id));
            self.elected.insert(next.partition);
        }
        true
    }
}
