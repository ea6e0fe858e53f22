//! Rules that make selected requests fail, and their state in a snapshot.
//!
//! A rule is plain data with Kafka's names for APIs and errors. `klar-inject` checks it against the protocol.

use std::fmt::Write as _;
use std::time::Duration;

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use serde::{Deserialize, Serialize};

use super::one_line;

/// The most rules that a cluster keeps. A new rule replaces the oldest finished one.
pub const MAX_INJECTIONS: usize = 64;
/// The longest delay that a rule can inject.
pub const MAX_INJECTED_DELAY_MS: u64 = 600_000;

/// Makes selected requests fail: with an error, a delay or a broken connection.
///
/// Start with a fault, then narrow the selection and say how often it fires. Without a limit, a rule fires on every
/// matching request until it is removed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct InjectionRule {
    pub fault: InjectedFault,
    #[serde(default)]
    pub selector: RequestSelector,
    #[serde(default)]
    pub schedule: InjectionSchedule,
}

/// What happens to a request that a rule hits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InjectedFault {
    /// The response has the error with this name, such as `NOT_LEADER_OR_FOLLOWER`.
    Error(String),
    /// The broker handles the request this many milliseconds later.
    DelayMs(u64),
    /// The connection closes before the broker handles the request.
    Disconnect,
    /// The broker handles the request, and the connection closes instead of the response.
    DropResponse,
    /// The broker handles the request, and the connection stays open and silent.
    NoResponse,
    /// The preset with this name. It supplies the fault, and the APIs and the schedule unless the rule has its own.
    Preset(String),
}

/// Selects requests. A request must match every field that is set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestSelector {
    /// Kafka's API names, such as `Produce`. If empty, every API is selected that the fault fits.
    pub apis: Vec<String>,
    /// A client id. Brokers (`broker-2`) and klar's administration (`klar-admin`) are selected only by this field.
    pub client: Option<String>,
    pub topic: Option<String>,
    pub partition: Option<PartitionIndex>,
    pub group: Option<String>,
    pub transactional_id: Option<String>,
    /// The broker that receives the request.
    pub broker: Option<BrokerId>,
}

/// Which of the matching requests a rule hits, counted across all brokers.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct InjectionSchedule {
    /// The rule ends after this many hits.
    pub times: Option<u64>,
    /// The first match that is hit, counted from 1. Without `times`, it is the only one.
    pub nth: Option<u64>,
    /// The chance of a hit for each match, above 0 and at most 1.
    pub probability: Option<f64>,
    /// The rule ends this long after it was added, on the cluster's clock.
    pub duration_ms: Option<u64>,
}

impl InjectionRule {
    pub fn new(fault: InjectedFault) -> InjectionRule {
        InjectionRule {
            fault,
            selector: RequestSelector::default(),
            schedule: InjectionSchedule::default(),
        }
    }

    /// Responds with the error of this name, such as `NOT_LEADER_OR_FOLLOWER`.
    pub fn error(name: &str) -> InjectionRule {
        InjectionRule::new(InjectedFault::Error(name.to_owned()))
    }

    /// Holds the request back before the broker handles it.
    pub fn delay(delay: Duration) -> InjectionRule {
        InjectionRule::new(InjectedFault::DelayMs(milliseconds(delay)))
    }

    /// Closes the connection before the broker handles the request.
    pub fn disconnect() -> InjectionRule {
        InjectionRule::new(InjectedFault::Disconnect)
    }

    /// Lets the broker handle the request, then closes the connection without the response.
    pub fn drop_response() -> InjectionRule {
        InjectionRule::new(InjectedFault::DropResponse)
    }

    /// Lets the broker handle the request, and leaves the client waiting for the response.
    pub fn no_response() -> InjectionRule {
        InjectionRule::new(InjectedFault::NoResponse)
    }

    /// A ready-made rule, such as `leader-election`.
    pub fn preset(name: &str) -> InjectionRule {
        InjectionRule::new(InjectedFault::Preset(name.to_owned()))
    }

    /// Selects an API, such as `Produce`. Call it again to select several.
    #[must_use]
    pub fn api(mut self, name: &str) -> InjectionRule {
        self.selector.apis.push(name.to_owned());
        self
    }

    /// Selects the requests with this `client.id`.
    #[must_use]
    pub fn client(mut self, client_id: &str) -> InjectionRule {
        self.selector.client = Some(client_id.to_owned());
        self
    }

    #[must_use]
    pub fn topic(mut self, name: &str) -> InjectionRule {
        self.selector.topic = Some(name.to_owned());
        self
    }

    #[must_use]
    pub fn partition(mut self, index: i32) -> InjectionRule {
        self.selector.partition = Some(PartitionIndex(index));
        self
    }

    #[must_use]
    pub fn group(mut self, group_id: &str) -> InjectionRule {
        self.selector.group = Some(group_id.to_owned());
        self
    }

    #[must_use]
    pub fn transactional_id(mut self, id: &str) -> InjectionRule {
        self.selector.transactional_id = Some(id.to_owned());
        self
    }

    /// Selects the requests that this broker receives.
    #[must_use]
    pub fn broker(mut self, id: i32) -> InjectionRule {
        self.selector.broker = Some(BrokerId(id));
        self
    }

    /// Ends the rule after this many hits.
    #[must_use]
    pub fn times(mut self, hits: u64) -> InjectionRule {
        self.schedule.times = Some(hits);
        self
    }

    /// Hits only the nth matching request, counted from 1. With [`InjectionRule::times`], the hits begin there.
    #[must_use]
    pub fn nth(mut self, position: u64) -> InjectionRule {
        self.schedule.nth = Some(position);
        self
    }

    /// Hits each matching request with this probability.
    #[must_use]
    pub fn probability(mut self, probability: f64) -> InjectionRule {
        self.schedule.probability = Some(probability);
        self
    }

    /// Ends the rule this long after it is added.
    #[must_use]
    pub fn lasting(mut self, duration: Duration) -> InjectionRule {
        self.schedule.duration_ms = Some(milliseconds(duration));
        self
    }

    /// The fault and the selection in one line, such as `NOT_LEADER_OR_FOLLOWER on Produce, topic orders`.
    pub fn description(&self) -> String {
        let (fault, requests) = (self.fault.description(), self.selector.description());
        let is_any_api =
            self.selector.apis.is_empty() && matches!(self.fault, InjectedFault::Error(_));
        let limit = if is_any_api {
            ", where Kafka can return it"
        } else {
            ""
        };
        format!("{fault} on {requests}{limit}")
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl InjectedFault {
    pub fn description(&self) -> String {
        match self {
            InjectedFault::Error(name) => one_line(name).to_string(),
            InjectedFault::DelayMs(delay_ms) => format!("a delay of {delay_ms} ms"),
            InjectedFault::Disconnect => "a disconnect".to_owned(),
            InjectedFault::DropResponse => "a lost response".to_owned(),
            InjectedFault::NoResponse => "no response".to_owned(),
            InjectedFault::Preset(name) => format!("the preset {}", one_line(name)),
        }
    }
}

impl RequestSelector {
    pub fn description(&self) -> String {
        let mut text = if self.apis.is_empty() {
            "any request".to_owned()
        } else {
            self.apis.join(" or ")
        };
        let conditions = [
            ("client", self.client.clone()),
            ("topic", self.topic.clone()),
            ("partition", self.partition.map(|index| index.to_string())),
            ("group", self.group.clone()),
            ("transactional id", self.transactional_id.clone()),
            ("broker", self.broker.map(|id| id.to_string())),
        ];
        for (name, value) in conditions {
            if let Some(value) = value {
                // Writing to a string cannot fail.
                let _ = write!(text, ", {name} {value}");
            }
        }
        one_line(&text).to_string()
    }
}

impl InjectionSchedule {
    /// The number of hits after which the rule ends.
    pub fn max_hits(&self) -> Option<u64> {
        self.times.or(self.nth.map(|_| 1))
    }

    /// When the rule fires, such as `3 times, from match 2 on` or `until removed`.
    pub fn description(&self) -> String {
        let count = match (self.max_hits(), self.nth) {
            (Some(1), Some(nth)) => Some(format!("on match {nth}")),
            (Some(1), None) => Some("once".to_owned()),
            (Some(times), Some(nth)) => Some(format!("{times} times, from match {nth} on")),
            (Some(times), None) => Some(format!("{times} times")),
            (None, _) => None,
        };
        let chance = self.probability.map(|p| format!("with probability {p}"));
        let end = match self.duration_ms {
            Some(ms) if ms % 1_000 == 0 => Some(format!("for {} s", ms / 1_000)),
            Some(ms) => Some(format!("for {ms} ms")),
            None => count.is_none().then(|| "until removed".to_owned()),
        };
        let parts: Vec<String> = [count, chance, end].into_iter().flatten().collect();
        parts.join(", ")
    }
}

/// A rule that was added to the cluster, with its hits.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct InjectionSnapshot {
    pub id: u64,
    /// The rule as it is applied: a preset is resolved, and names are spelt as Kafka spells them.
    pub rule: InjectionRule,
    /// The preset that the rule was made from.
    pub preset: Option<String>,
    pub added_at: Time,
    /// How many requests matched the selection.
    pub matches: u64,
    /// How many of them were made to fail.
    pub hits: u64,
    /// False once the rule has had all its hits, or its time is over.
    pub is_armed: bool,
}

impl InjectionSnapshot {
    /// An armed rule without matches.
    pub fn new(id: u64, rule: InjectionRule, added_at: Time) -> InjectionSnapshot {
        InjectionSnapshot {
            id,
            rule,
            preset: None,
            added_at,
            matches: 0,
            hits: 0,
            is_armed: true,
        }
    }
}
