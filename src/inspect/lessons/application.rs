//! The applications of an incident's story: which of klar's own clients play them, and what the learner can set.
//!
//! An application is an entry of a start file. A restart applies that entry with all chosen settings.

use serde::Deserialize;
use toml::{Table, Value};

use super::file::{Lesson, LessonAction};
use super::validate::{LessonMistake, mistake};

const MAX_CHOICES: usize = 8;

/// A setting's key in a start file, its label, and its default. Without a default, it is shown only if it is set.
type SettingRow = (&'static str, &'static str, Option<&'static str>);

const CONSUMER_SETTINGS: &[SettingRow] = &[
    ("members", "Consumers", Some("1")),
    ("rate", "Records/s, each", None),
    ("auto_offset_reset", "auto.offset.reset", Some("latest")),
    (
        "isolation_level",
        "isolation.level",
        Some("read_uncommitted"),
    ),
    (
        "max_poll_interval_ms",
        "max.poll.interval.ms",
        Some("300000"),
    ),
    ("max_poll_records", "max.poll.records", Some("500")),
    ("session_timeout_ms", "session.timeout.ms", Some("45000")),
];
const PRODUCER_SETTINGS: &[SettingRow] = &[
    ("rate", "Records/s", None),
    ("key", "Record key", None),
    ("acks", "acks", Some("all")),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ApplicationKind {
    Consumer,
    Producer,
    /// A job that reads the stage's topic once, as the user of its name.
    #[default]
    UserJob,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IncidentApplication {
    /// The name of a consumer group, a producer or a user.
    pub name: String,
    #[serde(default)]
    pub about: String,
    /// A start file with its entry, if only the learner starts it.
    pub start: Option<String>,
    /// The values that each setting offers, as they are written.
    #[serde(default)]
    choices: Table,
    #[serde(skip)]
    pub kind: ApplicationKind,
    #[serde(skip)]
    pub settings: Vec<ApplicationSetting>,
    #[serde(skip)]
    entry: Table,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ApplicationSetting {
    key: &'static str,
    pub label: &'static str,
    /// A setting with only one choice is fixed.
    pub choices: Vec<SettingChoice>,
    /// The index of the choice with which the incident begins.
    pub initial: usize,
}

#[derive(Debug, Clone, PartialEq)]
pub struct SettingChoice {
    pub label: String,
    /// What replaces the setting's key in the application's entry.
    keys: Table,
}

impl IncidentApplication {
    /// Finds the application's entry in the lesson's start files, and reads its settings.
    pub(super) fn resolve(&mut self, lesson: &Lesson) -> Result<(), LessonMistake> {
        let name = self.name.as_str();
        let find = |kind: &str, key: &str| {
            let starts = lesson.start_files().flat_map(toml::from_str::<Table>);
            let lists = starts.filter_map(|start| start.get(kind)?.as_array().cloned());
            let named = lists
                .flatten()
                .filter(|entry| entry.get(key).and_then(Value::as_str) == Some(name));
            Vec::from_iter(named.filter_map(|entry| entry.as_table().cloned()))
        };

        // A restart would replace all entries by one.
        let (mut consumers, mut producers) = (find("consumer", "group"), find("producer", "name"));
        let namesakes = lesson
            .applications
            .iter()
            .filter(|other| other.name == name);
        if consumers.len() + producers.len() > 1 || namesakes.count() > 1 {
            return mistake(
                name,
                format!("the application `{name}` is defined more than once"),
            );
        }

        let rows = if let Some(entry) = consumers.pop() {
            (self.kind, self.entry) = (ApplicationKind::Consumer, entry);
            CONSUMER_SETTINGS
        } else if let Some(entry) = producers.pop() {
            (self.kind, self.entry) = (ApplicationKind::Producer, entry);
            PRODUCER_SETTINGS
        } else if lesson.users().contains(name) {
            &[]
        } else {
            let cause = format!(
                "`{name}` is not a consumer's group, a producer's name or a user of this lesson"
            );
            return mistake(name, cause);
        };

        if let Some(key) = self
            .choices
            .keys()
            .find(|key| rows.iter().all(|(known, ..)| known != key))
        {
            let known = Vec::from_iter(rows.iter().map(|(known, ..)| *known)).join(", ");
            return mistake(
                key,
                format!("`{key}` is not among the settings of `{name}` ({known})"),
            );
        }

        for row in rows {
            let setting = self.read_setting(*row)?;
            self.settings.extend(setting);
        }
        Ok(())
    }

    fn read_setting(
        &self,
        (key, label, default): SettingRow,
    ) -> Result<Option<ApplicationSetting>, LessonMistake> {
        let value_in = |keys: &Table| keys.get(key).map(plain_text).or(default.map(str::to_owned));
        let current = value_in(&self.entry);
        let written = match (self.choices.get(key), &current) {
            (Some(Value::Array(list)), _) if list.len() <= MAX_CHOICES => list.clone(),
            (Some(_), _) => {
                return mistake(
                    key,
                    format!("`{key}` needs a list of at most {MAX_CHOICES} choices"),
                );
            }
            (None, Some(value)) => vec![value.as_str().into()],
            (None, None) => return Ok(None),
        };

        let choices = written.into_iter().map(|value| read_choice(key, value));
        let choices = choices.collect::<Result<Vec<_>, _>>()?;
        let Some(initial) = choices
            .iter()
            .position(|choice| value_in(&choice.keys) == current)
        else {
            return mistake(
                key,
                format!(
                    "the choices of `{key}` lack the value that `{}` starts with",
                    self.name
                ),
            );
        };

        Ok(Some(ApplicationSetting {
            key,
            label,
            choices,
            initial,
        }))
    }

    pub(super) fn initial_choices(&self) -> Vec<usize> {
        self.settings
            .iter()
            .map(|setting| setting.initial)
            .collect()
    }

    /// The actions that restart it with one choice for each setting. `release` must differ for each restart.
    pub(super) fn restart(&self, chosen: &[usize], release: usize) -> Vec<LessonAction> {
        let make = LessonAction::Make(self.start_file(chosen, release));
        match self.kind {
            ApplicationKind::Consumer => vec![LessonAction::StopConsumers(self.name.clone()), make],
            ApplicationKind::Producer => vec![make],
            ApplicationKind::UserJob => vec![LessonAction::Read {
                user: self.name.clone(),
            }],
        }
    }

    /// Each choice as a start file of one line, with the key of its setting.
    pub(super) fn start_file_variants(&self) -> Vec<(&str, String)> {
        let mut variants = Vec::new();
        for (index, setting) in self.settings.iter().enumerate() {
            let mut chosen = self.initial_choices();
            for choice in 0..setting.choices.len() {
                chosen[index] = choice;
                if choice != setting.initial {
                    variants.push((setting.key, self.start_file(&chosen, 0)));
                }
            }
        }
        variants
    }

    fn start_file(&self, chosen: &[usize], release: usize) -> String {
        let mut entry = self.entry.clone();
        for (setting, &choice) in self.settings.iter().zip(chosen) {
            if choice != setting.initial {
                entry.remove(setting.key);
                entry.extend(setting.choices[choice].keys.clone());
            }
        }
        if self.kind != ApplicationKind::Producer {
            return format!("consumer = [{}]", inline_toml(&entry.into()));
        }

        // A start file leaves an equal producer alone, even one that has finished or is only retrying its last records.
        let (name, release) = ("release".to_owned(), release.to_string());
        match entry.entry("headers").or_insert(Table::new().into()) {
            Value::Table(headers) => drop(headers.insert(name, release.into())),
            Value::Array(pairs) => pairs.push(vec![name, release].into()),
            _ => {}
        }
        format!("producer = [{}]", inline_toml(&entry.into()))
    }
}

/// Reads a plain value, or a table with a label.
fn read_choice(key: &str, written: Value) -> Result<SettingChoice, LessonMistake> {
    let Value::Table(mut keys) = written else {
        let label = plain_text(&written);
        let keys = Table::from_iter([(key.to_owned(), written)]);
        return Ok(SettingChoice { label, keys });
    };

    // Other keys could lead the application to topics that are not the lesson's.
    match keys.remove("label") {
        Some(Value::String(label)) if keys.keys().all(|other| other == key || other == "value") => {
            Ok(SettingChoice { label, keys })
        }
        _ => mistake(
            key,
            format!("a choice in braces needs a `label`, and may set only `{key}` and `value`"),
        ),
    }
}

fn plain_text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| inline_toml(value), str::to_owned)
}

fn inline_toml(value: &Value) -> String {
    match value {
        Value::Table(table) => {
            let pairs = table
                .iter()
                .map(|(key, value)| format!("{} = {}", serde_json::json!(key), inline_toml(value)));
            format!("{{ {} }}", Vec::from_iter(pairs).join(", "))
        }
        Value::Array(list) => format!(
            "[{}]",
            Vec::from_iter(list.iter().map(inline_toml)).join(", ")
        ),
        Value::Datetime(time) => time.to_string(),
        // JSON writes texts, numbers and booleans as TOML does.
        scalar => serde_json::json!(scalar).to_string(),
    }
}
