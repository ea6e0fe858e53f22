//! The form that changes a topic's settings.

use std::collections::BTreeMap;

use klar_inspect::{ConfigValue, TopicSnapshot};

/// The settings that were changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicSettingsForm {
    /// `None` goes back to the broker's value.
    changed: BTreeMap<&'static str, Option<String>>,
}

impl TopicSettingsForm {
    pub fn has_input(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Sets a value; `None` goes back to the broker's.
    pub fn set(&mut self, name: &'static str, value: Option<String>) {
        self.changed.insert(name, value);
    }

    /// The text in a config's field, and whether the topic would override the broker's value.
    pub fn displayed_value(&self, config: &ConfigValue) -> (String, bool) {
        match self.changed.get(config.name) {
            Some(Some(value)) => (value.clone(), true),
            Some(None) => (String::new(), false),
            None => (config.value.clone(), config.set),
        }
    }

    /// The edits that differ from the current values.
    pub fn changes(&self, topic: &TopicSnapshot) -> Vec<(String, Option<String>)> {
        let change = |config: &ConfigValue| {
            let new = self.changed.get(config.name)?;
            let is_same = match new {
                Some(value) => *value == config.value,
                None => !config.set,
            };
            (!is_same).then(|| (config.name.to_owned(), new.clone()))
        };
        topic.configs.iter().filter_map(change).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn only_what_differs_is_a_change() {
        let config = |name, value: &str, set| ConfigValue {
            name,
            value: value.to_owned(),
            set,
            doc: "",
        };
        let configs = vec![
            config("retention.ms", "1000", true),
            config("segment.ms", "5", false),
        ];
        let topic = TopicSnapshot {
            configs: Arc::new(configs),
            ..TopicSnapshot::default()
        };
        let mut form = TopicSettingsForm::default();
        form.set("retention.ms", Some("1000".into()));
        form.set("segment.ms", None);
        assert!(form.has_input() && form.changes(&topic).is_empty());
        form.set("retention.ms", None);
        form.set("segment.ms", Some("7".into()));
        let expected = [
            ("retention.ms".to_owned(), None),
            ("segment.ms".to_owned(), Some("7".to_owned())),
        ];
        assert_eq!(form.changes(&topic), expected);
        assert_eq!(
            form.displayed_value(&topic.configs[0]),
            (String::new(), false)
        );
    }
}
