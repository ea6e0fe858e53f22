//! What a test shows when its cluster did not do what it was asked.

use std::fmt::{self, Write as _};
use std::time::Duration;

use klar_inspect::{BrokerState, ClusterSnapshot, Failure, PartitionSnapshot};

use crate::StartError;

/// Events that an error has when something took too long.
const EVENTS: usize = 8;
/// Partitions it names.
const PARTITIONS: usize = 8;

/// Why a cluster did not do what it was asked, as text for people.
///
/// `Debug` prints the same as `Display`, because `unwrap`, `expect` and a test that returns an error show that.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterError {
    name: String,
    text: String,
}

impl ClusterError {
    pub(super) fn new(asked: &str, failure: Failure) -> ClusterError {
        let what = failure.what.trim_end_matches('.');
        let mut text = format!("cannot {asked}: {what} ({})", failure.name);
        if !failure.what_to_do.is_empty() {
            let _ = write!(text, ". {}.", failure.what_to_do.trim_end_matches('.'));
        }
        ClusterError {
            name: failure.name,
            text,
        }
    }

    /// `what` was not so within the limit, and this is how the cluster is instead.
    pub(super) fn too_late(what: &str, limit: Duration, picture: &ClusterSnapshot) -> ClusterError {
        let state = state_of(picture);
        ClusterError {
            name: "TIMED_OUT".into(),
            text: format!("{what}, within {limit:?}\n{state}"),
        }
    }

    /// Kafka's name of the error with its code, such as `TOPIC_ALREADY_EXISTS (36)`, or klar's own; `TIMED_OUT` if it took
    /// too long.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for ClusterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for ClusterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for ClusterError {}

impl From<StartError> for ClusterError {
    fn from(error: StartError) -> ClusterError {
        ClusterError {
            name: "NOT_STARTED".into(),
            text: format!("cannot start the cluster: {error}"),
        }
    }
}

/// Brokers, faults and the newest events, a line each.
fn state_of(picture: &ClusterSnapshot) -> String {
    let brokers = picture.brokers.iter();
    let brokers = brokers.map(|broker| format!("{} {}", broker.id, words(&broker.state)));
    let mut lines = vec![format!("brokers: {}", listed(brokers))];
    if !picture.links.is_empty() {
        let links = picture.links.iter().map(|link| {
            if link.cut {
                format!("{} → {} cut", link.from, link.to)
            } else {
                format!("{} → {} {} ms slower", link.from, link.to, link.delay_ms)
            }
        });
        lines.push(format!("links: {}", listed(links)));
    }
    if picture.pace.paused {
        lines.push("time stands still".into());
    }
    let leaderless = picture.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter().filter(|p| !p.is_led());
        partitions.map(|p: &PartitionSnapshot| format!("{}-{}", topic.name, p.index))
    });
    let leaderless: Vec<String> = leaderless.take(PARTITIONS).collect();
    if !leaderless.is_empty() {
        lines.push(format!("without a leader: {}", leaderless.join(", ")));
    }
    let skipped = picture.events.len().saturating_sub(EVENTS);
    lines.extend(picture.events.iter().skip(skipped).map(|event| {
        let sentence = event.kind.sentence();
        match event.broker {
            Some(broker) => format!("broker {broker}: {sentence}"),
            None => sentence,
        }
    }));
    lines.iter().map(|line| format!("  {line}\n")).collect()
}

fn listed(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

fn words(state: &BrokerState) -> &'static str {
    match state {
        BrokerState::Starting => "starts",
        BrokerState::Running => "runs",
        BrokerState::Stopping => "is stopping",
        BrokerState::Paused => "is paused",
        BrokerState::Stopped => "was stopped",
        BrokerState::Killed => "was killed",
        BrokerState::Crashed { .. } => "has crashed",
    }
}
