//! The format of a lesson's file.

use std::collections::BTreeSet;

use klar_inspect::ClusterSnapshot;
use serde::Deserialize;

/// A lesson as its file says it.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lesson {
    pub name: String,
    /// What it shows, in one line.
    pub says: String,
    /// How long it takes to read and to watch.
    pub minutes: u32,
    /// A start file with everything it needs.
    pub start: String,
    /// What it calls its topics and groups: nobody else may have any of that name.
    #[serde(skip)]
    pub names: BTreeSet<String>,
    #[serde(rename = "step")]
    pub steps: Vec<Step>,
}

/// One question, what is done for it, and the answer.
///
/// Texts may have `{name}` in them: what the step found under that name, or an earlier one did.
#[derive(Debug, Clone, PartialEq, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Step {
    /// What one has to know first.
    pub say: String,
    pub ask: String,
    /// Answers to choose from. Choosing one begins the acts; without any, `button` does.
    pub guesses: Vec<String>,
    pub button: String,
    /// What is looked up while the question stands.
    pub know: Vec<Finding>,
    /// Done one after another.
    #[serde(rename = "do")]
    pub acts: Vec<Act>,
    /// What must have happened before there is an answer.
    pub until: Vec<Finding>,
    /// What is waited for, in words that go on after "Waiting for".
    pub waits_for: String,
    pub answer: String,
    pub why: String,
    /// The view in which it is seen.
    pub view: Beside,
    /// What to look at there: `cars-1`, `broker 2`, `group alerts`.
    pub show: Vec<String>,
}

/// The view that a step stands beside.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Beside {
    #[default]
    Cluster,
    Topics,
    /// The files of the topic that is shown.
    Segments,
    Groups,
    Storage,
    Timeline,
}

/// Something that a step does.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Act {
    /// A command by the names that `inspect::Command` has in JSON. `"{b}"` stands for what was found under that name.
    Run(toml::Table),
    /// A start file whose contents are made, as far as they are missing.
    Make(String),
    /// Goes on once all of it is so.
    Until(Vec<Finding>),
}

/// Something that can be read off a picture, and what it has to be.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Finding {
    pub see: See,
    /// The topic, partition (`cars-1`), group, key or producer it is about; a partition as a group reads it is
    /// `alerts cars-1`.
    #[serde(default)]
    pub of: String,
    /// The name that texts and commands have for it.
    #[serde(rename = "as", default)]
    pub name: Option<String>,
    #[serde(default)]
    pub at_least: Option<i64>,
    #[serde(default)]
    pub at_most: Option<i64>,
}

/// What can be found in a picture. "Since" is since the acts of the step began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum See {
    /// The broker that leads a partition.
    Leader,
    /// The leader of a partition, once that is another one than before.
    NewLeader,
    /// A broker that has a partition's records and does not lead it.
    Follower,
    /// A key's hash (murmur2 without its sign), from which its partition follows.
    Hash,
    /// The partitions of a topic that were written to since: `1`, `0 and 2`.
    Grown,
    /// How many partitions of a topic were written to since.
    Spread,
    /// Of twenty cars, `car-0` to `car-19`: those that go to another partition since a topic got more of them.
    Rerouted,
    /// Records committed since, in a topic or a partition.
    Written,
    /// Records that a topic or a partition has.
    Records,
    /// Records that klar's own members of a group have processed since.
    Read,
    /// The same for each of them: `34 and 26`.
    Shares,
    /// Members of a group that has agreed on who reads what, or has none.
    Members,
    /// How many of them have something to read.
    Busy,
    /// A member of a group that has nothing to read, by its client id.
    Idle,
    /// klar's own consumer that reads a partition for a group, by its number.
    Reader,
    /// The same, once it is another one than before.
    NewReader,
    /// Milliseconds from the crash of klar's own member of a group until the others had shared out what it read.
    Unread,
    /// Records between what a group has committed and the end.
    Lag,
    /// Milliseconds from the end of a partition's leader to the first write that another one acknowledged.
    Silence,
    /// Milliseconds from the end of a partition's leader until the controller gave it up.
    GivenUp,
    /// Records of a topic or a partition that only its last leader had, which is dead.
    Lost,
    /// Committed records of a topic or a partition that no disk had when the plug was pulled, once all brokers are back.
    Unsynced,
    /// Records that a group has processed more than once since.
    Again,
    /// Records that a group has gone past since without having processed them.
    Missed,
    /// Milliseconds for which a group had not agreed on who reads what, when it last did not.
    Rebalance,
    /// Partitions of a topic that changed hands in a group since; `of` is the group.
    Moved,
    /// Records of a topic deleted since.
    Deleted,
    /// The error with which brokers refuse what one of klar's own producers writes, by Kafka's name.
    Refused,
    /// Records of one of klar's own producers that were acknowledged since.
    Acked,
    /// Records that the leaders of a topic or a partition have got since, committed or not.
    Appended,
    /// Files that a partition's leader keeps its records in.
    Segments,
    /// Offsets of a topic or a partition that readers of committed records do not get yet, because of open transactions.
    Unstable,
    /// Records that the cleaner has removed from a topic or a partition, in runs that ended since.
    Cleaned,
    /// Records that it has left there.
    Left,
    /// Partitions of a topic.
    Partitions,
    /// Replicas of a topic, once all of them are in sync.
    InSync,
    /// Brokers in the ISR of a partition.
    Isr,
    /// Brokers that run and are in use.
    Brokers,
    /// The newest broker, once it is in use and was not there before.
    NewBroker,
    /// A broker in use that has no replica of a partition.
    Outsider,
    /// Replicas that a broker has; `of` is its number.
    Holds,
    /// The newest of klar's own consumers in a group, by its number.
    Consumer,
    /// One of klar's own producers by its name, by its number.
    Producer,
}

impl Lesson {
    /// Reads a lesson's file.
    ///
    /// # Errors
    /// What is wrong with it, and where.
    pub fn parse(text: &str) -> Result<Lesson, String> {
        let mut lesson: Lesson = toml::from_str(text).map_err(|error| error.to_string())?;
        let start: toml::Table =
            toml::from_str(&lesson.start).map_err(|error| format!("in start: {error}"))?;
        lesson.names = names(&start);
        for act in lesson.steps.iter().flat_map(|step| &step.acts) {
            if let Act::Make(more) = act {
                let more: toml::Table =
                    toml::from_str(more).map_err(|error| format!("in make: {error}"))?;
                lesson.names.extend(names(&more));
            }
        }
        if lesson.steps.is_empty() {
            return Err("it has no step".to_owned());
        }
        Ok(lesson)
    }

    /// What it would make although somebody else has something of that name.
    pub fn taken(&self, picture: &ClusterSnapshot) -> Vec<&str> {
        let names = self.names.iter().map(String::as_str);
        names
            .filter(|name| picture.topic(name).is_some() || picture.group(name).is_some())
            .collect()
    }

    /// What the cluster calls everything that the lesson made.
    pub fn made_as(&self) -> String {
        format!("the experiment \u{201c}{}\u{201d}", self.name)
    }
}

/// The topics and groups that a start file makes.
fn names(start: &toml::Table) -> BTreeSet<String> {
    let entries = |kind: &str| match start.get(kind) {
        Some(toml::Value::Array(entries)) => entries.clone(),
        _ => Vec::new(),
    };
    let text = |entry: &toml::Value, key: &str| Some(entry.get(key)?.as_str()?.to_owned());
    let named = ["topic", "group"].into_iter().flat_map(entries);
    let named: Vec<_> = named.filter_map(|entry| text(&entry, "name")).collect();
    let joined = entries("consumer").into_iter();
    let joined = joined.filter_map(|entry| text(&entry, "group"));
    named.into_iter().chain(joined).collect()
}
