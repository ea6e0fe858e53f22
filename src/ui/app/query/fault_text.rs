//! A fault report as plain text: its full text for the clipboard and its accessible name.

use klar_diagnosis::faults::TrackedFault;

use crate::format;

/// `Broker 2 was killed at 22:16:58.213`.
pub fn name(fault: &TrackedFault) -> String {
    let began = format::time_of_day(fault.began.as_ms());
    format!("{} at {began}", fault.summary().trim_end_matches('.'))
}

/// The full report, with timestamps.
pub fn text(fault: &TrackedFault) -> String {
    fault.report().text(&format::date_time(fault.began.as_ms()))
}
