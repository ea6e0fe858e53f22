//! The rules for an incident: a lesson with one task, which the learner solves in the ordinary views.

use super::file::{Lesson, LessonStep};
use super::validate::{LessonMistake, mistake};

const MAX_HINTS: usize = 5;
/// An incident has more buttons than an experiment, since most of them are wrong repairs.
const MAX_INCIDENT_BUTTONS: usize = 6;

pub(super) fn check_step(lesson: &Lesson, step: &LessonStep) -> Result<(), LessonMistake> {
    if !step.is_task() && !step.prepare_again.is_empty() {
        return mistake("prepare_again", "only a task can have `prepare_again`");
    }
    if !lesson.is_incident() {
        if step.hints.is_empty() {
            return Ok(());
        }
        return mistake("hints", "only the layout `views` can show `hints`");
    }
    if lesson.steps.len() > 1 || !step.is_task() {
        return mistake("", "an incident has one step, which is a `task`");
    }
    let has_empty_hint = step.hints.iter().any(|hint| hint.trim().is_empty());
    if has_empty_hint || !(1..=MAX_HINTS).contains(&step.hints.len()) {
        let cause = format!("an incident needs 1 to {MAX_HINTS} `hints`, none of them empty");
        return mistake("hints", cause);
    }
    if step.buttons.len() > MAX_INCIDENT_BUTTONS {
        let cause = format!("an incident has at most {MAX_INCIDENT_BUTTONS} buttons");
        return mistake("button", cause);
    }
    Ok(())
}
