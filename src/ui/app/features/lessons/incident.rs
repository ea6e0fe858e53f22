//! The window's side of an incident: which hints the learner has requested, and whether klar's own diagnosis is hidden.
//!
//! An incident is set up and cleaned up behind the stage, like any lesson. In between it is open, in the ordinary views.

use klar_lessons::LessonPhase;

use super::active_lesson::ActiveLesson;
use super::find_panel;
use super::state::LessonController;
use crate::context::state::{LessonStatus, SelectedItem, UiState};

#[derive(Debug, Clone, Default)]
pub struct IncidentState {
    was_open: bool,
    pub requested_hints: usize,
    /// The index of the hint in the panel.
    pub shown_hint: Option<usize>,
    /// What the learner last did to an application.
    pub last_change: Option<String>,
    pub page: Option<IncidentPage>,
    /// The selection for which `page` was chosen.
    pub selection: SelectedItem,
    /// The index of the cause that is chosen in the form, and the reply to its question.
    pub cause: Option<usize>,
    pub evidence: String,
}

/// What the side panel shows in place of the inspector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IncidentPage {
    Application(usize),
    Cause,
}

impl UiState {
    /// The incident that the learner is investigating or has just solved.
    pub fn open_incident(&self) -> Option<&ActiveLesson> {
        self.features
            .get::<LessonController>()
            .active()
            .filter(|active| {
                use LessonPhase::{Answered, Asking};
                active.run.lesson().is_incident() && matches!(active.shown_phase, Asking | Answered)
            })
    }

    /// Whether an unsolved incident has a hint that the learner has not requested.
    pub fn has_next_hint(&self) -> bool {
        self.open_incident().is_some_and(|active| {
            active.shown_phase == LessonPhase::Asking
                && self.features.get::<IncidentState>().requested_hints
                    < active.run.step().hints.len()
        })
    }

    pub fn show_next_hint(&mut self) {
        if self.has_next_hint() {
            self.features.get_mut::<IncidentState>().shown_hint =
                Some(self.features.get::<IncidentState>().requested_hints);
            self.features.get_mut::<IncidentState>().requested_hints += 1;
            self.publish_lesson_status();
        }
    }

    /// Whether problems, fault banners and fault cards are hidden, because they would give an incident's cause away.
    pub fn hides_diagnosis(&self) -> bool {
        let is_preparing = self
            .features
            .get::<LessonController>()
            .active()
            .is_some_and(|active| {
                active.run.lesson().is_incident() && active.shown_phase == LessonPhase::Preparing
            });
        is_preparing || self.has_next_hint()
    }

    /// Switches to the ordinary views when an incident opens, and back to the stage when it closes. Call once per frame.
    pub fn track_incident(&mut self) {
        let is_open = self.open_incident().is_some();
        if is_open != self.features.get::<IncidentState>().was_open {
            *self.features.get_mut::<IncidentState>() = IncidentState {
                was_open: is_open,
                ..IncidentState::default()
            };
            self.select(SelectedItem::Nothing);
            if is_open {
                self.leave_stage();
            } else {
                self.show_lesson();
            }
        }
        self.publish_lesson_status();
    }

    /// Updates what other features know about the lesson. Call after each change of it.
    pub(super) fn publish_lesson_status(&mut self) {
        find_panel::track(self);
        self.lesson = LessonStatus {
            is_visible: self.features.get::<LessonController>().visible().is_some(),
            is_running: self.features.get::<LessonController>().active().is_some(),
            is_incident_open: self.open_incident().is_some(),
            is_in_views: self.open_incident().is_some() || find_panel::open_task(self).is_some(),
            hides_diagnosis: self.hides_diagnosis(),
        };
        self.fault_cards.is_hidden = self.lesson.hides_diagnosis;
    }
}
