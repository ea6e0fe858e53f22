//! The review that asks a chapter's missed questions again. It uses their saved values, and runs nothing on the cluster.

use std::sync::Arc;

use klar_lessons::{Lesson, LessonPhase};

use super::state::{LessonController, LessonInput, begin_lesson, next_in_course, pass_to_lesson};
use super::transcript::StepTranscript;
use crate::context::state::{UiState, ViewKey};

/// One pass through the missed questions. One that is missed again is kept for the next review.
#[derive(Debug, Clone)]
pub struct ChapterReview {
    pub questions: Vec<StepTranscript>,
    pub index: usize,
    /// The lesson that begins after the review.
    pub next_lesson: Option<Arc<Lesson>>,
}

impl ChapterReview {
    pub fn current(&self) -> &StepTranscript {
        &self.questions[self.index]
    }

    pub fn is_last_question(&self) -> bool {
        self.index + 1 == self.questions.len()
    }

    pub fn accepts(&self, input: LessonInput) -> bool {
        let question = self.current();
        match input {
            LessonInput::Guess(nth) => {
                question.guess.is_none() && nth < question.step().guesses.len()
            }
            LessonInput::Continue => question.guess.is_some(),
            LessonInput::Back => self.index > 0,
            LessonInput::Leave => true,
            _ => false,
        }
    }
}

/// The review, if it is in view. It takes the place of the Start view's contents.
pub fn shown_review(state: &UiState) -> Option<&ChapterReview> {
    let lessons = state.features.get::<LessonController>();
    let is_shown = state.location.view == ViewKey::Start
        && lessons.visible().is_none()
        && state.playback.is_none();
    lessons.review.as_ref().filter(|_| is_shown)
}

/// Whether the keys that guess and continue have something to act on.
pub fn shows_lesson_or_review(state: &UiState) -> bool {
    state.shows_lesson()
        || super::find_panel::open_task(state).is_some()
        || shown_review(state).is_some()
}

/// Begins the review of a chapter, if it has missed questions. `seed` orders their guesses.
pub fn begin_review(
    state: &mut UiState,
    chapter: &str,
    seed: i64,
    next_lesson: Option<Arc<Lesson>>,
) {
    let mut questions = state.preferences.missed_questions(chapter);
    for question in &mut questions {
        question.seed = seed;
    }
    state.features.get_mut::<LessonController>().review =
        (!questions.is_empty()).then_some(ChapterReview {
            questions,
            index: 0,
            next_lesson,
        });
}

/// Whether a review follows the shown step: it ends the last experiment of a chapter that has missed questions.
pub fn is_review_next(state: &UiState) -> bool {
    let lessons = state.features.get::<LessonController>();
    let Some(active) = lessons.active().filter(|one| one.is_last_step()) else {
        return false;
    };
    let lesson = active.run.lesson();
    let is_experiment = |one: &Arc<Lesson>| {
        one.path.is_none() && one.chapter == lesson.chapter && !one.is_incident()
    };
    is_experiment(lesson)
        && !next_in_course(lesson).is_some_and(is_experiment)
        && !state
            .preferences
            .missed_questions(&lesson.chapter)
            .is_empty()
}

/// Passes input to the review or the lesson, and goes from one to the other at their ends.
pub(super) fn route_lesson_input(state: &mut UiState, input: LessonInput) {
    if shown_review(state).is_some() {
        return handle_review_input(state, input);
    }

    let lessons = state.features.get::<LessonController>();
    let continues =
        matches!(input, LessonInput::Continue | LessonInput::Skip) && lessons.accepts(input);
    let input = match lessons.active() {
        Some(active) if continues && is_review_next(state) => {
            let StepTranscript { lesson, seed, .. } = active.transcript();
            // With the run's own seed, its guesses would be in the same places again.
            begin_review(
                state,
                &lesson.chapter,
                !seed,
                next_in_course(&lesson).cloned(),
            );
            LessonInput::Leave
        }
        _ => input,
    };
    pass_to_lesson(state, input);
}

fn handle_review_input(state: &mut UiState, input: LessonInput) {
    let lessons = state.features.get_mut::<LessonController>();
    let Some(review) = lessons.review.as_mut().filter(|one| one.accepts(input)) else {
        return;
    };
    match input {
        LessonInput::Guess(nth) => {
            let question = &mut review.questions[review.index];
            question.guess = Some(question.guess_order()[nth]);
            question.phase = LessonPhase::Answered;
            state.preferences.save_answer(question);
        }
        LessonInput::Back => review.index -= 1,
        LessonInput::Continue if !review.is_last_question() => review.index += 1,
        LessonInput::Continue => {
            if let Some(next) = lessons.review.take().and_then(|one| one.next_lesson) {
                begin_lesson(state, &next);
            }
        }
        _ => lessons.review = None,
    }
}
