//! A fault report as plain text: its full text for the clipboard and its accessible name.

use klar_diagnosis::faults::TrackedFault;
use klar_model::ClusterSnapshot;
use klar_query::format;

/// `Broker 2 was killed at 22:16:58.213`.
pub fn name(snapshot: &ClusterSnapshot, fault: &TrackedFault) -> String {
    let began = format::time_of_day(snapshot.wall_time_at(fault.began));
    format!("{} at {began}", fault.summary().trim_end_matches('.'))
}

/// The full report, with timestamps.
pub fn text(snapshot: &ClusterSnapshot, fault: &TrackedFault) -> String {
    let began = format::date_time(snapshot.wall_time_at(fault.began));
    fault.report().text(&began)
}
