//! Whether a lesson affects other users of the cluster.

use super::file::{Act, Lesson};

/// Commands that change more than a lesson's own topics, groups and clients, by their names in JSON. One more broker
/// harms nobody, and one that is stopped hands everything over first.
const FELT_BY_ALL: &[&str] = &[
    "kill_broker",
    "restart_broker",
    "pause_broker",
    "pull_plug",
    "cut_link",
    "slow_link",
    "slow_time",
    "pause_time",
    "step",
    "freeze_replication",
];

impl Lesson {
    /// It breaks brokers or links or changes how time passes, which everybody in the cluster feels.
    pub fn is_felt_by_all(&self) -> bool {
        let mut acts = self.steps.iter().flat_map(|step| &step.acts);
        acts.any(|act| {
            let Act::Run(command) = act else {
                return false;
            };
            let name = command.get("command").and_then(toml::Value::as_str);
            name.is_some_and(|name| FELT_BY_ALL.contains(&name))
        })
    }
}

#[cfg(test)]
mod tests {
    use klar_inspect::Command;
    use serde::Deserialize as _;

    use super::*;

    #[test]
    fn every_name_is_that_of_a_command() {
        for name in FELT_BY_ALL {
            let table: toml::Table = toml::from_str(&format!("command = \"{name}\"")).unwrap();
            // One that lacks its broker is known all the same.
            let read = Command::deserialize(toml::Value::Table(table));
            let unknown = read.is_err_and(|error| error.to_string().contains("unknown variant"));
            assert!(!unknown, "{name}");
        }
    }

    #[test]
    fn who_kills_a_broker_is_felt() {
        let felt = |name: &str| {
            let mut all = crate::lessons::all().into_iter();
            all.find(|lesson| lesson.name == name)
                .unwrap()
                .is_felt_by_all()
        };
        assert!(felt("Who takes over?"));
        assert!(!felt("Where does a record go?"));
    }
}
