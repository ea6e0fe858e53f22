//! Refuses the settings of a start that klar would ignore, although their user relies on them for records or access.
//!
//! `log.dirs` does not choose the data directory. It is often left over from Apache Kafka, whose brokers do not start
//! on a directory with klar's files in it. klar's image has no such neighbour, and follows the variable to a volume.

use std::path::Path;

use klar_broker::is_broker_config;
use klar_cluster::StartExtras;
use klar_model::configs::list_elements;

const DIRECTORY_SETTINGS: [&str; 3] = ["log.dirs", "log.dir", "metadata.log.dir"];

/// The beginnings of names that ask to keep records or to restrict access, each with the name that was probably meant.
const GUARDING_NAMES: [(&str, &str); 9] = [
    ("retention.", "log.retention.ms"),
    ("log.retention", "log.retention.ms"),
    ("cleanup.", "log.cleanup.policy"),
    ("log.cleanup", "log.cleanup.policy"),
    ("delete.retention", "log.cleaner.delete.retention.ms"),
    ("min.compaction", "log.cleaner.min.compaction.lag.ms"),
    ("offsets.retention", "offsets.retention.minutes"),
    ("authorizer", "authorizer.class.name"),
    ("allow.everyone", "allow.everyone.if.no.acl.found"),
];

/// `implied_dir` is the data directory, unless an option has chosen one and thereby overrides the settings.
pub fn refuse(
    settings: &[(String, String)],
    extras: &StartExtras,
    implied_dir: Option<&Path>,
) -> Result<(), String> {
    for (name, value) in settings {
        if let Some(why) = why_unmet(name, value, implied_dir) {
            return Err(match extras.origins.get(name) {
                Some(origin) => format!("{origin}: {why}"),
                None => why,
            });
        }
    }
    Ok(())
}

fn why_unmet(name: &str, value: &str, implied_dir: Option<&Path>) -> Option<String> {
    if DIRECTORY_SETTINGS.contains(&name) {
        let dir = implied_dir?;
        if list_elements(value).all(|named| Path::new(named) == dir) {
            return None;
        }
        return Some(format!(
            "klar keeps no records in {name}; name their directory with --data-dir"
        ));
    }

    why_misnamed(name)
}

/// Why a name is refused that only resembles a setting which guards records or access.
pub fn why_misnamed(name: &str) -> Option<String> {
    if is_broker_config(name) {
        return None;
    }
    let (_, meant) = GUARDING_NAMES
        .iter()
        .find(|(start, _)| name.starts_with(start))?;
    Some(format!(
        "{name} is no broker configuration, so it would have no effect; did you mean {meant}?"
    ))
}
