//! Describes pause, slow motion and frozen replication, and lists the commands that return to real time.

use std::collections::BTreeSet;

use klar_model::{ClusterSnapshot, Command, PaceSnapshot};

use crate::format;
use crate::replicas::is_inter_broker;

/// The slowdown factors on offer, fastest first.
pub const SLOWDOWNS: [u32; 10] = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000];

/// A smaller lag of the cluster's clock behind the machine's is not mentioned.
const MIN_REPORTED_CLOCK_LAG_MS: u64 = 100;

/// The speed as a factor: `1×`, `1/20×`.
pub fn speed_label(slowdown: u32) -> String {
    match slowdown {
        1 => "1×".to_owned(),
        _ => format!("1/{slowdown}×"),
    }
}

/// The status while time is not real: a title, and its details in a long and a short form. `None` in real time.
pub fn status_text(snapshot: &ClusterSnapshot) -> Option<(String, [String; 2])> {
    let pace = &snapshot.pace;
    if pace.is_real() {
        return None;
    }
    let title = match pace {
        PaceSnapshot {
            searching: true, ..
        } => "Running until a broker sends a message".to_owned(),
        PaceSnapshot { paused: true, .. } => "Time paused".to_owned(),
        PaceSnapshot { slowdown: 1, .. } => "Replication frozen".to_owned(),
        PaceSnapshot { slowdown, .. } => format!("Running at 1/{slowdown} speed"),
    };
    // Each part has a long and a short form, so that the affected clients are mentioned even when there is no space for
    // the next message.
    let mut parts: Vec<[String; 2]> = Vec::new();
    let both = |text: &str| [text.to_owned(), text.to_owned()];
    if pace.replication_frozen && (pace.paused || pace.slowdown > 1) {
        parts.push(both("replication is frozen"));
    }
    if let Some(next) = pace.held.first() {
        let count = pace.held.len() as u64;
        let messages = format::counted_as(count, "message waiting", "messages waiting");
        parts.push([format!("{messages}, next: {}", next.describe()), messages]);
    } else if pace.paused {
        parts.push(both("no messages in flight between brokers"));
    } else if pace.replication_frozen {
        parts.push(both("followers receive nothing"));
    }
    if pace.paused || pace.slowdown > 1 {
        parts.extend(external_clients_warning(snapshot));
    }
    if pace.behind_ms >= MIN_REPORTED_CLOCK_LAG_MS {
        let behind = pace.behind_ms as f64 / 1_000.0;
        parts.push(both(&format!(
            "the cluster's clock is {behind:.1} s behind"
        )));
    }
    let joined = |form: usize| {
        parts
            .iter()
            .map(|part| part[form].as_str())
            .collect::<Vec<_>>()
            .join(" · ")
    };
    Some((title, [joined(0), joined(1)]))
}

/// The warning about external clients, which keep running in real time.
fn external_clients_warning(snapshot: &ClusterSnapshot) -> Option<[String; 2]> {
    let foreign = snapshot.connections.iter();
    let foreign =
        foreign.filter(|connection| !connection.own && !is_inter_broker(snapshot, connection));
    let names: BTreeSet<(&str, &str)> = foreign
        .map(|connection| (connection.client_id.as_str(), connection.software.as_str()))
        .collect();
    let count = names.len() as u64;
    let clients = format::counted_as(count, "external client runs", "external clients run");
    let shorter = format!("{clients} in real time");
    (count > 0).then(|| [format!("{shorter} and may time out"), shorter])
}

/// The index in [`SLOWDOWNS`] that is nearest to this slowdown.
pub fn nearest_slowdown_index(slowdown: u32) -> usize {
    let slower = SLOWDOWNS.partition_point(|offered| *offered < slowdown);
    slower.min(SLOWDOWNS.len() - 1)
}

/// The commands that lead back to real time, each with its button label.
pub fn real_time_commands(pace: &PaceSnapshot) -> Vec<(&'static str, Command)> {
    let mut commands = Vec::new();
    if pace.searching {
        commands.push(("Pause", Command::PauseTime));
    }
    if pace.paused {
        commands.push(("Resume", Command::ResumeTime));
    }
    if pace.slowdown > 1 {
        commands.push(("Full speed", Command::SlowTime { times: 1 }));
    }
    if pace.replication_frozen {
        commands.push(("Resume replication", Command::ThawReplication));
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_speed_has_a_neighbour_on_the_scale() {
        for (slowdown, expected) in [(1, 0), (3, 2), (20, 4), (999, 9), (1_000, 9)] {
            assert_eq!(nearest_slowdown_index(slowdown), expected, "{slowdown}");
        }
        assert_eq!([speed_label(1), speed_label(20)], ["1×", "1/20×"]);
    }

    #[test]
    fn every_time_control_can_be_reverted() {
        let names = |pace: PaceSnapshot| -> Vec<&str> {
            real_time_commands(&pace)
                .into_iter()
                .map(|(name, _)| name)
                .collect()
        };
        assert!(names(PaceSnapshot::default()).is_empty());
        let all = PaceSnapshot {
            slowdown: 20,
            paused: true,
            replication_frozen: true,
            ..PaceSnapshot::default()
        };
        assert_eq!(names(all), ["Resume", "Full speed", "Resume replication"]);
    }
}
