//! `klar.strict`: the settings whose default or effect it changes.
//!
//! A strict broker has none of the conveniences by which a program could work here, and fail or wait on Apache Kafka.
//! docs/reference/differences.md lists them all; the code that provides one reads `BrokerSettings::is_strict`.

pub use klar_model::configs::STRICT_SETTING;

/// Apache Kafka's defaults, where klar otherwise has shorter times.
const STRICT_DEFAULTS: &[(&str, &str)] = &[
    ("broker.heartbeat.interval.ms", "2000"),
    ("broker.session.timeout.ms", "9000"),
    ("controller.quorum.election.backoff.max.ms", "1000"),
    ("controller.quorum.request.timeout.ms", "2000"),
    ("group.initial.rebalance.delay.ms", "3000"),
];

/// The settings that only a strict broker reads.
pub(super) const EFFECTIVE_IF_STRICT: &[&str] = &[
    "add.partitions.to.txn.retry.backoff.max.ms",
    "group.consumer.assignment.interval.ms",
    "group.consumer.max.assignment.interval.ms",
    "group.consumer.min.assignment.interval.ms",
    "group.share.assignment.interval.ms",
    "group.share.max.assignment.interval.ms",
    "group.share.min.assignment.interval.ms",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms",
];

/// Whether these settings turn strict mode on. A later value overrides an earlier one.
pub fn asks_for_strict<'a>(settings: impl IntoIterator<Item = (&'a String, &'a String)>) -> bool {
    let given = settings
        .into_iter()
        .filter(|(name, _)| *name == STRICT_SETTING);
    given
        .last()
        .is_some_and(|(_, value)| value.trim().eq_ignore_ascii_case("true"))
}

/// A strict broker's default for a setting, if it is another than usual.
pub(super) fn strict_default(name: &str) -> Option<&'static str> {
    let found = STRICT_DEFAULTS.iter().find(|(known, _)| *known == name);
    found.map(|(_, value)| *value)
}
