//! What the preferences store for lessons.

use klar_lessons::LessonFacts;
use serde::Deserialize;
use serde::Serialize;

/// The latest result of one step. There is at most one for each step of the course.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedAnswer {
    /// The lesson's number.
    pub lesson: u32,
    pub step: usize,
    /// The result is ignored if a later release asks something else in this step.
    pub question: String,
    pub is_right: bool,
    pub facts: LessonFacts,
}
