//! Gives each broker its own rack, although all brokers of a cluster share one list of settings.

use std::collections::BTreeMap;

use klar_base::ids::BrokerId;
use klar_model::configs::InvalidConfigValue;

/// klar's own setting behind `--racks`: a list of racks that the brokers take in turn.
pub const RACKS_SETTING: &str = "klar.racks";
const REPLICA_SELECTOR: &str = "replica.selector.class";
const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
const MAX_RACK_BYTES: usize = 255;

/// Replaces [`RACKS_SETTING`] by this broker's `broker.rack`, and by Kafka's rack-aware selector unless one is set.
///
/// # Errors
/// A rack's name is empty or too long, or the selector is another class.
pub(super) fn resolve_racks(
    broker: BrokerId,
    statics: &mut BTreeMap<String, String>,
) -> Result<(), InvalidConfigValue> {
    let refuse = |name: &str, value: &str, why: String| InvalidConfigValue {
        name: name.to_owned(),
        value: value.to_owned(),
        why,
    };
    if let Some(list) = statics.remove(RACKS_SETTING) {
        let racks = parse_racks(&list).map_err(|why| refuse(RACKS_SETTING, &list, why))?;
        let turn = usize::try_from(broker.0 - 1).unwrap_or(0);
        let rack = racks[turn % racks.len()];
        statics.insert("broker.rack".to_owned(), rack.to_owned());
        let selector = statics.entry(REPLICA_SELECTOR.to_owned());
        selector.or_insert_with(|| RACK_AWARE_SELECTOR.to_owned());
    }
    match statics.get(REPLICA_SELECTOR).map(|class| class.trim()) {
        None | Some("" | RACK_AWARE_SELECTOR) => Ok(()),
        Some(class) => {
            let why = format!("klar cannot load Java classes, and has only {RACK_AWARE_SELECTOR}");
            Err(refuse(REPLICA_SELECTOR, class, why))
        }
    }
}

/// The racks of a list such as `a,b,c`; at least one.
///
/// # Errors
/// A name is empty or too long.
pub fn parse_racks(list: &str) -> Result<Vec<&str>, String> {
    let racks: Vec<&str> = list.split(',').map(str::trim).collect();
    let is_name = |rack: &&str| (1..=MAX_RACK_BYTES).contains(&rack.len());
    if racks.iter().all(is_name) {
        Ok(racks)
    } else {
        Err(format!(
            "write names of 1 to {MAX_RACK_BYTES} bytes with commas between them, such as a,b,c"
        ))
    }
}
