//! Whether a lesson affects other users of the cluster.

use super::file::{Lesson, LessonStep};

/// The JSON names of commands that affect more than a lesson's own topics, groups and clients. Adding a broker is
/// harmless, and so is a clean stop, which hands everything over first.
const DISRUPTIVE_COMMANDS: &[&str] = &[
    "kill_broker",
    "restart_broker",
    "pause_broker",
    "pull_plug",
    "cut_link",
    "isolate_broker",
    "slow_link",
    "slow_time",
    "pause_time",
    "step",
    "freeze_replication",
];

impl Lesson {
    /// Whether the lesson breaks brokers or links or changes the clock, which affects every user of the cluster.
    pub fn is_disruptive(&self) -> bool {
        let actions = self.steps.iter().flat_map(LessonStep::all_actions);
        actions
            .filter_map(|action| action.command())
            .any(|command| {
                let name = command.get("command").and_then(toml::Value::as_str);
                name.is_some_and(|name| DISRUPTIVE_COMMANDS.contains(&name))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lessons::facts::LessonFacts;

    #[test]
    fn every_name_is_that_of_a_command() {
        for name in DISRUPTIVE_COMMANDS {
            let table: toml::Table = toml::from_str(&format!("command = \"{name}\"")).unwrap();
            // A command is recognized even without its `broker` field.
            let read = LessonFacts::default().fill_command(&table);
            let unknown = read.is_err_and(|error| error.to_string().contains("unknown variant"));
            assert!(!unknown, "{name}");
        }
    }

    #[test]
    fn killing_a_broker_is_disruptive() {
        let is_disruptive = |number| {
            let mut all = crate::lessons::all().into_iter();
            let lesson = all.find(|lesson| lesson.number == Some(number));
            lesson.unwrap().is_disruptive()
        };
        assert!(is_disruptive(5));
        assert!(!is_disruptive(1));
    }
}
