//! A start whose retention or cleanup policy is not that of the last run.
//!
//! Only running brokers can count the records that the new values would delete, and they must not begin to delete them.
//! So a trial cluster runs first, on loopback, in which each changed setting keeps everything.

use std::collections::BTreeMap;
use std::io;

use klar_model::configs::topic_config_def;
use klar_model::{Command, Durability};
use klar_storage::{BrokerRoster, RealDisk};

use crate::{
    Cluster, ClusterConfig, LISTENER_SETTINGS, PortChoice, StartError, StartExtras,
    remembered_settings,
};

/// The topic configurations that decide which records stay, each with the value that keeps everything.
const CLEANUP_CONFIGS: [(&str, &str); 3] = [
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("cleanup.policy", ""),
];

pub struct CleanupChange {
    trial: ClusterConfig,
    /// The command that would apply the new values to the trial cluster.
    pub command: Command,
}

impl CleanupChange {
    /// `None` if nothing changes, or if the start finds no records of an earlier run.
    ///
    /// # Errors
    /// The file of the remembered settings cannot be read.
    pub fn of(config: &ClusterConfig) -> io::Result<Option<CleanupChange>> {
        let Some(dir) = &config.data_dir else {
            return Ok(None);
        };
        let roster = BrokerRoster::load(&mut RealDisk::default(), dir);
        let has_run = roster.is_ok_and(|roster| roster.is_some());
        if config.durability == Durability::Memory || !has_run {
            return Ok(None);
        }

        let mut trial = ClusterConfig {
            data_dir: Some(dir.clone()),
            durability: config.durability,
            settings: config.settings.clone(),
            ..ClusterConfig::default()
        };
        remembered_settings::recall(dir, &mut trial, &StartExtras::default())?;
        let mut named: BTreeMap<String, String> = trial.settings.into_iter().collect();
        named.retain(|name, _| !LISTENER_SETTINGS.contains(&name.as_str()));

        // A setting that this start leaves out is recalled, or else its default keeps more.
        let last = remembered_settings::last_cleanup_defaults(dir)?;
        let mut configs = Vec::new();
        for (topic_config, keeping) in CLEANUP_CONFIGS {
            let Some((name, value)) = broker_default(&named, topic_config) else {
                continue;
            };
            if last.get(&name) != Some(&value) && value != keeping {
                named.insert(name.clone(), keeping.to_owned());
                configs.push((name, Some(value)));
            }
        }
        if configs.is_empty() {
            return Ok(None);
        }

        trial.settings = named.into_iter().collect();
        let command = Command::AlterBrokers { configs };
        Ok(Some(CleanupChange { trial, command }))
    }

    /// # Errors
    /// As for any start on this directory.
    pub fn start_trial(&self) -> Result<Cluster, StartError> {
        let extras = StartExtras {
            is_unlisted: true,
            is_trial: true,
            ..StartExtras::default()
        };
        Cluster::start_with(self.trial.clone(), PortChoice::Temporary, &extras)
    }
}

/// The brokers' defaults that `named` sets for retention and the cleanup policy.
pub fn cleanup_defaults(named: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let configs = CLEANUP_CONFIGS.into_iter();
    configs
        .filter_map(|(topic_config, _)| broker_default(named, topic_config))
        .collect()
}

/// The default that `named` sets for a topic configuration, as a value of the synonym that overrides the others.
fn broker_default(
    named: &BTreeMap<String, String>,
    topic_config: &str,
) -> Option<(String, String)> {
    let synonyms = topic_config_def(topic_config)?.falls_back_to;
    let (value, factor) = synonyms
        .iter()
        .find_map(|(name, factor)| Some((named.get(*name)?, factor)))?;

    let value = match value.trim().parse::<i64>() {
        Ok(number) => number.saturating_mul(*factor).max(-1).to_string(),
        Err(_) => value.clone(),
    };
    Some((synonyms[0].0.to_owned(), value))
}
