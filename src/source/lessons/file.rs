//! The format of a lesson's file.

use std::collections::BTreeSet;

use klar_inspect::ClusterSnapshot;
use serde::Deserialize;

/// A lesson, as parsed from its file.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lesson {
    pub name: String,
    /// A one-line summary.
    pub says: String,
    /// How long it takes to read and to watch.
    pub minutes: u32,
    /// A start file with everything it needs.
    pub start: String,
    /// The names of its topics and groups, which must not be in use already.
    #[serde(skip)]
    pub names: BTreeSet<String>,
    #[serde(rename = "step")]
    pub steps: Vec<LessonStep>,
}

/// One question, the actions that test it, and the answer.
///
/// Texts may contain `{name}`, which stands for the value that this or an earlier step measured under that name.
#[derive(Debug, Clone, PartialEq, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LessonStep {
    /// The introduction.
    pub say: String,
    pub ask: String,
    /// The guesses to choose from. Choosing one starts the actions; if there are none, `button` does.
    pub guesses: Vec<String>,
    pub button: String,
    /// Values that are measured while the question is shown.
    pub know: Vec<LessonProbe>,
    /// The actions, performed in order.
    #[serde(rename = "do")]
    pub acts: Vec<LessonAction>,
    /// The conditions that must hold before the answer is shown.
    pub until: Vec<LessonProbe>,
    /// The text that follows "Waiting for".
    pub waits_for: String,
    pub answer: String,
    pub why: String,
    /// The view that shows the effect.
    pub view: LessonView,
    /// What to look at there: `cars-1`, `broker 2`, `group alerts`.
    pub show: Vec<String>,
}

/// The view that is shown next to a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LessonView {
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
pub enum LessonAction {
    /// A command, in the JSON form of `inspect::Command`. `"{b}"` stands for the value measured under the name `b`.
    Run(toml::Table),
    /// A start file, whose missing contents are created.
    Make(String),
    /// Waits until all conditions hold.
    Until(Vec<LessonProbe>),
}

/// A value to measure from snapshots, with optional bounds that it must be within.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LessonProbe {
    pub see: LessonMetric,
    /// The topic, partition (`cars-1`), group, key or producer to measure. A partition as read by a group is written
    /// `alerts cars-1`.
    #[serde(default)]
    pub of: String,
    /// The name under which texts and commands refer to the value.
    #[serde(rename = "as", default)]
    pub name: Option<String>,
    #[serde(default)]
    pub at_least: Option<i64>,
    #[serde(default)]
    pub at_most: Option<i64>,
}

/// What a lesson can measure. "Since" means since the step's actions began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LessonMetric {
    /// The broker that leads a partition.
    Leader,
    /// The leader of a partition, once it has changed.
    NewLeader,
    /// A broker that has a partition's records and does not lead it.
    Follower,
    /// A key's hash (murmur2 without its sign), from which its partition follows.
    Hash,
    /// The partitions of a topic that were written to since: `1`, `0 and 2`.
    Grown,
    /// How many partitions of a topic were written to since.
    Spread,
    /// How many of the keys `car-0` to `car-19` map to another partition since the topic got more partitions.
    Rerouted,
    /// Records committed since, in a topic or a partition.
    Written,
    /// Records that a topic or a partition has.
    Records,
    /// Records that klar's own members of a group have processed since.
    Read,
    /// Records that each of those members has processed: `34 and 26`.
    Shares,
    /// The member count of a group that is stable or empty.
    Members,
    /// How many of them have something to read.
    Busy,
    /// A member of a group that has nothing to read, by its client id.
    Idle,
    /// The id of klar's own consumer that reads a partition for a group.
    Reader,
    /// Like `Reader`, once the partition has moved to another consumer.
    NewReader,
    /// Milliseconds from the crash of one of klar's own group members until its partitions were reassigned.
    Unread,
    /// Records between what a group has committed and the end.
    Lag,
    /// Milliseconds from the kill of a partition's leader to the first write that its successor acknowledged.
    Silence,
    /// Milliseconds from the kill of a partition's leader until the controller fenced it.
    GivenUp,
    /// Records of a topic or a partition that only its last leader had, which is dead.
    Lost,
    /// Committed records of a topic or a partition that no disk had at the power loss, once all brokers are back.
    Unsynced,
    /// Records that a group has processed more than once since.
    Again,
    /// Records that a group has gone past since without having processed them.
    Missed,
    /// The duration of a group's last rebalance, in milliseconds.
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
    /// The number of segments on a partition's leader.
    Segments,
    /// Offsets of a topic or a partition that readers of committed records do not get yet, because of open
    /// transactions.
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
    /// The id of the newest of klar's own consumers in a group.
    Consumer,
    /// The id of klar's own producer with this name.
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
        for action in lesson.steps.iter().flat_map(|step| &step.acts) {
            if let LessonAction::Make(more) = action {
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

    /// The lesson's topic and group names that are already in use.
    pub fn conflicting_names(&self, snapshot: &ClusterSnapshot) -> Vec<&str> {
        let names = self.names.iter().map(String::as_str);
        names
            .filter(|name| snapshot.topic(name).is_some() || snapshot.group(name).is_some())
            .collect()
    }

    /// The start file name under which the cluster records what the lesson created.
    pub fn start_file_name(&self) -> String {
        format!("the experiment \u{201c}{}\u{201d}", self.name)
    }
}

/// The topics and groups that a start file creates.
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
