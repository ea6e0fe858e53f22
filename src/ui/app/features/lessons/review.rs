//! The review that asks a chapter's missed questions again. It uses their saved values, and runs nothing on the cluster.

use std::sync::Arc;

use klar_lessons::{Lesson, LessonPhase};

use super::state::{LessonController, LessonInput, next_in_course};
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

impl UiState {
    /// The review, if it is in view. It takes the place of the Start view's contents.
    pub fn shown_review(&self) -> Option<&ChapterReview> {
        let is_shown = self.location.view == ViewKey::Start
            && self.features.get::<LessonController>().visible().is_none()
            && self.playback.is_none();
        self.features
            .get::<LessonController>()
            .review
            .as_ref()
            .filter(|_| is_shown)
    }

    /// Whether the keys that guess and continue have something to act on.
    pub fn shows_lesson_or_review(&self) -> bool {
        self.shows_lesson()
            || super::find_panel::open_task(self).is_some()
            || self.shown_review().is_some()
    }

    /// Begins the review of a chapter, if it has missed questions. `seed` orders their guesses.
    pub fn begin_review(&mut self, chapter: &str, seed: i64, next_lesson: Option<Arc<Lesson>>) {
        let mut questions = self.preferences.missed_questions(chapter);
        for question in &mut questions {
            question.seed = seed;
        }
        self.features.get_mut::<LessonController>().review =
            (!questions.is_empty()).then_some(ChapterReview {
                questions,
                index: 0,
                next_lesson,
            });
    }

    /// Whether a review follows the shown step: it ends the last experiment of a chapter that has missed questions.
    pub fn is_review_next(&self) -> bool {
        let Some(active) = self
            .features
            .get::<LessonController>()
            .active()
            .filter(|one| one.is_last_step())
        else {
            return false;
        };
        let lesson = active.run.lesson();
        let is_experiment = |one: &Arc<Lesson>| {
            one.path.is_none() && one.chapter == lesson.chapter && !one.is_incident()
        };
        is_experiment(lesson)
            && !next_in_course(lesson).is_some_and(is_experiment)
            && !self
                .preferences
                .missed_questions(&lesson.chapter)
                .is_empty()
    }

    /// Passes input to the review or the lesson, and goes from one to the other at their ends.
    pub fn route_lesson_input(&mut self, input: LessonInput) {
        if self.shown_review().is_some() {
            return self.handle_review_input(input);
        }
        let continues = matches!(input, LessonInput::Continue | LessonInput::Skip)
            && self.features.get::<LessonController>().accepts(input);
        match self.features.get::<LessonController>().active() {
            Some(active) if continues && self.is_review_next() => {
                let StepTranscript { lesson, seed, .. } = active.transcript();
                // With the run's own seed, its guesses would be in the same places again.
                self.begin_review(&lesson.chapter, !seed, next_in_course(&lesson).cloned());
                self.features
                    .get_mut::<LessonController>()
                    .handle_input(LessonInput::Leave);
            }
            _ => self
                .features
                .get_mut::<LessonController>()
                .handle_input(input),
        }
    }

    fn handle_review_input(&mut self, input: LessonInput) {
        let Some(review) = self
            .features
            .get_mut::<LessonController>()
            .review
            .as_mut()
            .filter(|one| one.accepts(input))
        else {
            return;
        };
        match input {
            LessonInput::Guess(nth) => {
                let question = &mut review.questions[review.index];
                question.guess = Some(question.guess_order()[nth]);
                question.phase = LessonPhase::Answered;
                self.preferences.save_answer(question);
            }
            LessonInput::Back => review.index -= 1,
            LessonInput::Continue if !review.is_last_question() => review.index += 1,
            LessonInput::Continue => {
                if let Some(next) = self
                    .features
                    .get_mut::<LessonController>()
                    .review
                    .take()
                    .and_then(|one| one.next_lesson)
                {
                    self.begin_lesson(&next);
                }
            }
            _ => self.features.get_mut::<LessonController>().review = None,
        }
    }
}
