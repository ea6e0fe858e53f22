//! The configurations of groups and of client metrics subscriptions, with the limits on their values.
//!
//! Of the group configurations, klar obeys `consumer.session.timeout.ms` and `consumer.heartbeat.interval.ms`, and those
//! of share groups (`share_settings`). Those about the delay of assignments and about streams groups are only checked, kept
//! and described as Kafka does. Client metrics subscriptions have no effect in Kafka either, unless a plugin receives the metrics.

use klar_model::configs::ConfigConstraint::{self, Any, AtLeast, OneOf};
use klar_model::configs::ConfigType::{self, Boolean, Int, List, Long, String as Text};
use klar_model::configs::{BrokerConfigDef, broker_config_def};

/// One configuration of groups.
#[derive(Debug)]
pub struct GroupConfigDef {
    pub name: &'static str,
    pub kind: ConfigType,
    pub allowed: ConfigConstraint,
    pub fallback: GroupConfigFallback,
}

/// Where the value comes from for a group that does not set it.
#[derive(Debug, Clone, Copy)]
pub enum GroupConfigFallback {
    Default(&'static str),
    /// The broker configuration `group.` + name.
    Broker,
    /// The same, and the value lies between what two other broker configurations say: `group.consumer.min.…` and
    /// `group.consumer.max.…`.
    Bounded,
    /// Like `Bounded`, with an upper bound only.
    Capped,
    /// The first element of a broker configuration's list; a group's value must be in that list.
    FirstOf(&'static str),
}

use GroupConfigFallback::{Bounded, Broker, Capped, Default, FirstOf};

const fn row(
    name: &'static str,
    kind: ConfigType,
    allowed: ConfigConstraint,
    fallback: GroupConfigFallback,
) -> GroupConfigDef {
    GroupConfigDef {
        name,
        kind,
        allowed,
        fallback,
    }
}

/// Every configuration of groups, by name.
#[rustfmt::skip]
pub const GROUP_CONFIGS: &[GroupConfigDef] = &[
    row("consumer.assignment.interval.ms", Int, AtLeast(0), Bounded),
    row("consumer.assignor.offload.enable", Boolean, Any, Broker),
    row("consumer.heartbeat.interval.ms", Int, AtLeast(1), Bounded),
    row("consumer.session.timeout.ms", Int, AtLeast(1), Bounded),
    row("errors.deadletterqueue.copy.record.enable", Boolean, Any, Default("false")),
    row("errors.deadletterqueue.topic.name", Text, Any, Default("")),
    row("share.assignment.interval.ms", Int, AtLeast(0), Bounded),
    row("share.assignor.offload.enable", Boolean, Any, Broker),
    row("share.auto.offset.reset", Text, ConfigConstraint::OffsetReset, Default("latest")),
    row("share.delivery.count.limit", Int, AtLeast(2), Bounded),
    row("share.heartbeat.interval.ms", Int, AtLeast(1), Bounded),
    row("share.isolation.level", Text, OneOf(&["read_committed", "read_uncommitted"]), Default("read_uncommitted")),
    row("share.partition.max.record.locks", Int, AtLeast(100), Bounded),
    row("share.record.lock.duration.ms", Int, AtLeast(1_000), Bounded),
    row("share.renew.acknowledge.enable", Boolean, Any, Default("true")),
    row("share.session.timeout.ms", Int, AtLeast(1), Bounded),
    row("streams.acceptable.recovery.lag", Long, AtLeast(0), Broker),
    row("streams.assignment.interval.ms", Int, AtLeast(0), Bounded),
    row("streams.assignor.name", Text, Any, FirstOf("group.streams.assignors")),
    row("streams.assignor.offload.enable", Boolean, Any, Broker),
    row("streams.heartbeat.interval.ms", Int, AtLeast(1), Bounded),
    row("streams.initial.rebalance.delay.ms", Int, AtLeast(0), Broker),
    row("streams.num.standby.replicas", Int, AtLeast(0), Capped),
    row("streams.num.warmup.replicas", Int, AtLeast(0), Capped),
    row("streams.rack.aware.assignment.tags", List, Any, Broker),
    row("streams.session.timeout.ms", Int, AtLeast(1), Bounded),
    row("streams.task.offset.interval.ms", Int, AtLeast(1), Broker),
];

/// Name, type and default of each configuration of a client metrics subscription.
pub const CLIENT_METRICS_CONFIGS: &[(&str, ConfigType, &str)] = &[
    ("interval.ms", Int, "300000"),
    ("match", List, ""),
    ("metrics", List, ""),
];

/// The configuration of groups with this name.
pub fn group_config_def(name: &str) -> Option<&'static GroupConfigDef> {
    let at = GROUP_CONFIGS
        .binary_search_by(|row| row.name.cmp(name))
        .ok()?;
    Some(&GROUP_CONFIGS[at])
}

impl GroupConfigDef {
    /// The broker configuration that decides for groups without a value.
    pub fn synonym(&self) -> Option<&'static BrokerConfigDef> {
        match self.fallback {
            Default(_) => None,
            FirstOf(name) => broker_config_def(name),
            _ => broker_config_def(&format!("group.{}", self.name)),
        }
    }

    /// What it does here.
    pub fn doc(&self) -> &'static str {
        match self.name {
            "errors.deadletterqueue.copy.record.enable" => {
                "Whether a dead letter has the key and value of its record, and not only headers that name it."
            }
            "errors.deadletterqueue.topic.name" => {
                "The topic to which a share group writes the records that were rejected or reached the delivery limit."
            }
            "share.auto.offset.reset" => {
                "Where a share group starts in a partition: latest, earliest, or by_duration: and an ISO 8601 duration."
            }
            "share.isolation.level" => "Whether a share group gets only committed records.",
            "share.renew.acknowledge.enable" => "Whether members may renew their locks on records.",
            _ => self.synonym().map_or("", |row| row.doc),
        }
    }

    /// The broker configurations that bound a group's value from below and from above.
    pub fn bounds(
        &self,
    ) -> (
        Option<&'static BrokerConfigDef>,
        Option<&'static BrokerConfigDef>,
    ) {
        let bound = |which: &str| {
            let (protocol, rest) = self.name.split_once('.')?;
            let rest = rest.trim_start_matches("num.");
            broker_config_def(&format!("group.{protocol}.{which}.{rest}"))
        };
        match self.fallback {
            Bounded => (bound("min"), bound("max")),
            Capped => (None, bound("max")),
            _ => (None, None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fallback_is_a_broker_configuration() {
        assert!(GROUP_CONFIGS.is_sorted_by(|a, b| a.name < b.name));
        for row in GROUP_CONFIGS {
            let (low, high) = row.bounds();
            let name = row.name;
            assert_eq!(
                row.synonym().is_none(),
                matches!(row.fallback, Default(_)),
                "{name}"
            );
            assert_eq!(low.is_some(), matches!(row.fallback, Bounded), "{name}");
            assert_eq!(
                high.is_some(),
                matches!(row.fallback, Bounded | Capped),
                "{name}"
            );
        }
    }
}
