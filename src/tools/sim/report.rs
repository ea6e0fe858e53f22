//! The result of a run: its violations, its counters and the hash of its trace.

use std::collections::BTreeMap;
use std::fmt;

/// A violation's description is cut off here when it is displayed.
const MAX_DISPLAYED_CHARS: usize = 400;

#[derive(Debug, Clone, PartialEq)]
pub struct SimReport {
    pub seed: u64,
    /// Empty when all went well; the first one is the cause, the others may follow from it.
    pub violations: Vec<SimViolation>,
    /// The number of simulation events.
    pub events: u64,
    /// The same schedule gives the same hash.
    pub hash: u64,
    pub counters: SimCounters,
}

/// A violated invariant, and when it was detected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SimViolation {
    /// Number of the event after which it was noticed.
    pub event: u64,
    /// A short label that is the same for the same bug, so that shrinking keeps to that bug.
    pub kind: String,
    pub what: String,
}

/// Counters by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SimCounters {
    counts: BTreeMap<String, u64>,
}

/// Counters that must be above zero over many runs. A zero means that the generator never reaches that case.
pub const COVERAGE_COUNTERS: &[&str] = &[
    "start after a clean stop",
    "start after a kill",
    "torn tail recovered",
    "segment rolled",
    "log compacted",
    "died while compacting",
    "duplicate answered",
    "produce sent again",
    "died in a disk operation",
    "acks taken by a power loss",
    "write failed",
    "write healed",
    "fault: disk filled",
    "reserve used up",
    "sync failed",
    "reset seen by a client",
    "piece lost on a wire",
    "piece held on a wire",
    "records deleted",
    "reader moved to the log start",
    "client replaced",
    "broker joined",
    "topics made",
    "topics grown",
    "topics deleted",
    "configurations changed",
    "preferred leader elected",
    "moves begun",
    "snapshot written",
    "moves ended",
    "broker fenced",
    "controller elected",
    "leader elected",
    "leader elected uncleanly",
    "partition without a leader",
    "ISR shrank",
    "ISR grew",
    "divergent log truncated",
    "group joined",
    "group stable",
    "group empty",
    "commits accepted",
    "commits refused",
    "coordinator lost",
    "partitions lost",
    "partitions revoked",
    "member died",
    "member told to leave",
    "deliveries seen as fetched again",
    "deliveries seen as unknown",
    "share deliveries repeated",
    "share acknowledgements confirmed",
    "share acknowledgements refused",
    "share acknowledgements unknown",
    "share locks renewed",
    "share consumer hung",
    "share consumer crashed",
    "share consumer left",
    "dead letters read",
    "clock set back",
    "clock set ahead",
    "bit flipped",
    "damage found",
    "replica fetched again",
    "replica cut to what was synced",
];

impl SimReport {
    /// Whether the run had no violation.
    pub fn passed(&self) -> bool {
        self.violations.is_empty()
    }

    /// The kind of the first violation.
    pub fn kind(&self) -> Option<&str> {
        self.violations.first().map(|v| v.kind.as_str())
    }
}

impl SimCounters {
    /// Adds one to a counter.
    pub fn count(&mut self, name: &str) {
        self.add(name, 1);
    }

    /// Adds `number` to a counter.
    pub fn add(&mut self, name: &str, number: u64) {
        match self.counts.get_mut(name) {
            Some(count) => *count += number,
            None => {
                self.counts.insert(name.to_owned(), number);
            }
        }
    }

    /// Adds all counters of `other`.
    pub fn merge(&mut self, other: &SimCounters) {
        for (name, count) in &other.counts {
            self.add(name, *count);
        }
    }

    /// The value of a counter.
    pub fn get(&self, name: &str) -> u64 {
        self.counts.get(name).copied().unwrap_or(0)
    }

    /// All counters, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u64)> {
        self.counts
            .iter()
            .map(|(name, count)| (name.as_str(), *count))
    }
}

impl fmt::Display for SimViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "event {}: ", self.event)?;
        match self.what.char_indices().nth(MAX_DISPLAYED_CHARS) {
            Some((end, _)) => write!(f, "{}… (--trace prints the rest)", &self.what[..end]),
            None => f.write_str(&self.what),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_description_is_cut_off() {
        let shown = "→".repeat(MAX_DISPLAYED_CHARS);
        for (rest, ending) in [("", ""), ("→", "… (--trace prints the rest)")] {
            let violation = SimViolation {
                event: 7,
                kind: "C6".to_owned(),
                what: format!("{shown}{rest}"),
            };
            assert_eq!(violation.to_string(), format!("event 7: {shown}{ending}"));
        }
    }
}
