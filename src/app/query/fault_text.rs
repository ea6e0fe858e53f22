//! A fault's effects as text to copy, and its name for users who cannot see its card.

use klar_inspect::faults::Fault;

use crate::format;

/// `Broker 2 was killed at 22:16:58.213`.
pub fn name(fault: &Fault) -> String {
    let began = format::time_of_day(fault.began.as_ms());
    format!("{} at {began}", fault.act().trim_end_matches('.'))
}

/// The whole story with its times.
pub fn text(fault: &Fault) -> String {
    fault.story().text(&format::date_time(fault.began.as_ms()))
}
