//! Lessons: guided experiments on the running cluster. Each step asks for a guess, performs an action and explains what
//! happened.
//!
//! A lesson is a file in `src/source/lessons/files/` with its texts, its actions, the conditions it waits for and what
//! to highlight. A [`LessonRun`] takes a user through it. It reads snapshots and returns commands, so the window and
//! headless tests run the same file. It waits for conditions, never for a fixed time, and undoes its changes when the
//! user leaves.

mod disruption;
mod facts;
mod file;
mod groups;
mod probes;
mod producers;
mod replicas;
mod restore;
mod run;

pub use file::{Lesson, LessonAction, LessonMetric, LessonProbe, LessonStep, LessonView};
pub use run::{LessonPhase, LessonRun};

/// The texts of the lessons that are part of the program, in their order.
const TEXTS: &[&str] = &[
    include_str!("files/01-where-does-a-record-go.toml"),
    include_str!("files/02-who-gets-which-record.toml"),
    include_str!("files/03-does-a-fourth-reader-help.toml"),
    include_str!("files/04-are-read-records-gone.toml"),
    include_str!("files/05-who-takes-over.toml"),
    include_str!("files/06-is-acknowledged-safe.toml"),
    include_str!("files/07-can-you-still-write.toml"),
    include_str!("files/08-all-lose-power.toml"),
    include_str!("files/09-what-if-a-reader-crashes.toml"),
    include_str!("files/10-does-reading-stop.toml"),
    include_str!("files/11-one-second-to-live.toml"),
    include_str!("files/12-does-a-car-stay.toml"),
    include_str!("files/13-growing-while-it-runs.toml"),
    include_str!("files/14-one-stream-two-speeds.toml"),
    include_str!("files/15-does-the-money-arrive.toml"),
    include_str!("files/16-must-it-grow-for-ever.toml"),
];

/// The lessons that are part of the program, in their order.
pub fn all() -> Vec<Lesson> {
    let texts = TEXTS.iter();
    // A test checks that each of them parses.
    texts.flat_map(|text| Lesson::parse(text)).collect()
}

#[cfg(test)]
mod tests;
