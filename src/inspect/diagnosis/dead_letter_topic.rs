//! Checks a share group's dead-letter topic in advance. Brokers do so only when they write a dead letter, in
//! `plan_dead_letters`.

use klar_model::{BrokerState, ClusterSnapshot};

/// The topic configuration that allows dead letters.
pub const DEAD_LETTERS_ENABLED_CONFIG: &str = "errors.deadletterqueue.group.enable";

/// Why a topic cannot take dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeadLetterTopicFault<'a> {
    LacksPrefix(&'a str),
    Missing,
    NotEnabled,
}

impl<'a> DeadLetterTopicFault<'a> {
    /// `None` if the topic can be used, or if the settings that decide it are unknown, as they are for a remote cluster.
    pub fn find(snapshot: &'a ClusterSnapshot, topic: &str) -> Option<Self> {
        let mut brokers = snapshot
            .brokers
            .iter()
            .filter(|_| snapshot.remote.is_none());
        let broker = brokers.find(|one| one.state == BrokerState::Running)?;
        let setting = |key: &str| {
            let found = broker.settings.iter().find(|(known, ..)| known == key);
            found.map_or("", |(_, value, _)| value.as_str())
        };
        let is_true = |value: &str| value.trim().eq_ignore_ascii_case("true");
        let prefix = setting("errors.deadletterqueue.topic.name.prefix");
        if !topic.starts_with(prefix) {
            return Some(Self::LacksPrefix(prefix));
        }
        let Some(topic) = snapshot.topic(topic) else {
            let is_created = is_true(setting("errors.deadletterqueue.auto.create.topics.enable"));
            return (!is_created).then_some(Self::Missing);
        };
        let mut configs = topic.configs.iter();
        let is_enabled =
            configs.any(|one| one.name == DEAD_LETTERS_ENABLED_CONFIG && is_true(&one.value));
        (!is_enabled).then_some(Self::NotEnabled)
    }
}
