//! Puts back what a lesson changes in the window: the selection, Cluster's topic and the followed key.

use klar_model::ClusterSnapshot;
use klar_query::key_colours::RecordKey;

use crate::components::diagram_subject::ClusterTopicChoice;
use crate::context::state::{SelectedItem, UiState};
use crate::features::lessons::state::LessonController;

#[derive(Debug, Clone, Default)]
pub struct LessonReturn {
    before: Option<StateBeforeLesson>,
    /// The topic that was last chosen in Cluster for a lesson.
    lesson_topic: Option<String>,
}

#[derive(Debug, Clone)]
struct StateBeforeLesson {
    selection: SelectedItem,
    cluster_topic: ClusterTopicChoice,
    followed: Option<RecordKey>,
}

/// Call once per frame, after the lesson has advanced.
pub fn observe(state: &mut UiState, snapshot: &ClusterSnapshot) {
    if state.lesson.is_running && state.features.get::<LessonReturn>().before.is_none() {
        let before = StateBeforeLesson {
            selection: state.location.selection.clone(),
            cluster_topic: state.features.get::<ClusterTopicChoice>().clone(),
            followed: state.key_palette.followed().cloned(),
        };
        state.features.get_mut::<LessonReturn>().before = Some(before);
    }

    show_lesson_topic(state);

    // One lesson may lead straight to the next.
    if !state.lesson.is_visible
        && let Some(before) = state.features.get_mut::<LessonReturn>().before.take()
    {
        restore(state, before, snapshot);
    }
}

/// Chooses a lesson's topic in Cluster once, so that the learner can still choose another.
fn show_lesson_topic(state: &mut UiState) {
    let lesson = state.features.get::<LessonController>().visible();
    let topic = lesson.map(|lesson| lesson.stage.topic.clone());
    let kept = state.features.get_mut::<LessonReturn>();
    if kept.before.is_none() || kept.lesson_topic == topic {
        return;
    }

    kept.lesson_topic.clone_from(&topic);
    if let Some(topic) = topic {
        *state.features.get_mut() = ClusterTopicChoice::Topic(topic);
    }
}

fn restore(state: &mut UiState, before: StateBeforeLesson, snapshot: &ClusterSnapshot) {
    if before.selection.exists_in(snapshot) && !before.selection.covers_lesson() {
        state.location.selection = before.selection;
    }
    *state.features.get_mut::<ClusterTopicChoice>() = before.cluster_topic;
    match before.followed {
        Some(key) => state.key_palette.follow(key),
        None => _ = state.key_palette.unfollow(),
    }
}
