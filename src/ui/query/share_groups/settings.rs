//! A share group's settings, in the form in which the Config tab lists them, and whether its dead-letter topic can be used.

use klar_diagnosis::{DEAD_LETTERS_ENABLED_CONFIG, DeadLetterTopicFault};
use klar_model::{ClusterSnapshot, ConfigValue, ShareGroupSettings};

pub const AUTO_OFFSET_RESET: &str = "share.auto.offset.reset";

struct GroupSettingRow {
    name: &'static str,
    /// Empty for a number or free text.
    choices: &'static [&'static str],
    doc: &'static str,
    value: fn(&ShareGroupSettings) -> String,
}

const FLAG: &[&str] = &["true", "false"];

const SETTINGS: &[GroupSettingRow] = &[
    GroupSettingRow {
        name: AUTO_OFFSET_RESET,
        choices: &["earliest", "latest", "by_duration:PT1H", "by_duration:P1D"],
        doc: "Where the group starts in a partition that it has never read. To move it later, reset its offsets.",
        value: |settings| settings.auto_offset_reset.clone(),
    },
    GroupSettingRow {
        name: "share.record.lock.duration.ms",
        choices: &[],
        doc: "How long a member has to acknowledge a record before another member can get it.",
        value: |settings| settings.lock_duration_ms.to_string(),
    },
    GroupSettingRow {
        name: "share.delivery.count.limit",
        choices: &[],
        doc: "A record that was delivered this often without being accepted is archived.",
        value: |settings| settings.delivery_count_limit.to_string(),
    },
    GroupSettingRow {
        name: "errors.deadletterqueue.topic.name",
        choices: &[],
        doc: "The topic for records that are rejected or reach the delivery limit. By default its name must begin \
              with `dlq.`, and it needs `errors.deadletterqueue.group.enable=true`.",
        value: |settings| settings.dead_letter_topic.clone().unwrap_or_default(),
    },
    GroupSettingRow {
        name: "errors.deadletterqueue.copy.record.enable",
        choices: FLAG,
        doc: "Whether a dead letter has its record's key and value, and not only headers that name the record.",
        value: |settings| settings.copies_dead_letters.to_string(),
    },
    GroupSettingRow {
        name: "share.partition.max.record.locks",
        choices: &[],
        doc: "The most records of one partition that can be in flight.",
        value: |settings| settings.max_record_locks.to_string(),
    },
    GroupSettingRow {
        name: "share.isolation.level",
        choices: &["read_uncommitted", "read_committed"],
        doc: "Whether members get the records of open and aborted transactions.",
        value: |settings| settings.isolation.name().to_owned(),
    },
    GroupSettingRow {
        name: "share.renew.acknowledge.enable",
        choices: FLAG,
        doc: "Whether a member may renew a lock to get more time.",
        value: |settings| settings.allows_renewal.to_string(),
    },
    GroupSettingRow {
        name: "share.session.timeout.ms",
        choices: &[],
        doc: "A member that sends no heartbeat for this long is removed.",
        value: |settings| settings.session_timeout_ms.to_string(),
    },
    GroupSettingRow {
        name: "share.heartbeat.interval.ms",
        choices: &[],
        doc: "How often members send a heartbeat.",
        value: |settings| settings.heartbeat_interval_ms.to_string(),
    },
];

/// The settings in effect, by Kafka's names.
pub fn config_values(settings: &ShareGroupSettings) -> Vec<ConfigValue> {
    let value = |row: &GroupSettingRow| ConfigValue {
        name: row.name,
        value: (row.value)(settings),
        set: settings.overrides.iter().any(|(name, _)| name == row.name),
        doc: row.doc,
    };
    SETTINGS.iter().map(value).collect()
}

/// The values that are offered for a setting; empty if it takes a number or free text, or is not a share group's.
pub fn setting_choices(name: &str) -> &'static [&'static str] {
    let row = SETTINGS.iter().find(|row| row.name == name);
    row.map_or(&[], |row| row.choices)
}

/// Why a topic cannot take dead letters.
pub struct DeadLetterProblem {
    /// For a card, each in a long and a short form.
    pub reason: [String; 2],
    pub remedy: [String; 2],
    pub sentence: String,
}

pub fn dead_letter_problem(snapshot: &ClusterSnapshot, name: &str) -> Option<DeadLetterProblem> {
    let problem = |reason: [&str; 2], remedy: [&str; 2], why: &str| {
        Some(DeadLetterProblem {
            reason: reason.map(str::to_owned),
            remedy: remedy.map(str::to_owned),
            sentence: format!("Dead letters will be lost, because {name} {why}."),
        })
    };
    match DeadLetterTopicFault::find(snapshot, name)? {
        DeadLetterTopicFault::LacksPrefix(prefix) => problem(
            [&format!("must start with {prefix}"), "wrong name"],
            ["choose another topic in Config", "see Config"],
            &format!("does not start with `{prefix}`. Choose another topic in the Config tab"),
        ),
        DeadLetterTopicFault::Missing => problem(
            ["does not exist", "missing"],
            ["create it, or dead letters are lost", "create it"],
            &format!("does not exist. Create it with `{DEAD_LETTERS_ENABLED_CONFIG}=true`"),
        ),
        DeadLetterTopicFault::NotEnabled => problem(
            ["not enabled for dead letters", "not enabled"],
            ["enable it in the topic's Config", "enable it"],
            &format!(
                "is not enabled for them. Set `{DEAD_LETTERS_ENABLED_CONFIG}=true` on that topic"
            ),
        ),
    }
}
