//! The form that writes the records of a file to a topic: what is chosen, whether it is valid, and the plan it becomes.

use std::path::PathBuf;

use klar_formats::{ALONE, BASE64};
use klar_inspect::{
    ClusterSnapshot, Column, ColumnUse, Command, DateOrder, FileFormat, FileReading, ImportPlan,
    ProducerSettings,
};

use super::create_topic::CreateTopicForm;

/// What is chosen. klar finds out from the file what is not.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImportForm {
    /// The topic, with its number of partitions if it is a new one.
    pub topic: CreateTopicForm,
    pub wished: FileReading,
    /// The time zone as typed, once it is.
    pub zone: Option<String>,
    /// Have the topic keep records for ever where its retention would delete these. Unless chosen, a new topic does.
    pub keeps: Option<bool>,
    /// Leave out what cannot become a record.
    pub skip_wrong: bool,
    /// Records left out at the beginning of the file.
    pub skip: u64,
}

const RETENTION: &str = "retention.ms";
/// Kafka's default of it.
const WEEK_MS: i64 = 7 * 24 * 3_600_000;

impl ImportForm {
    /// A form for this topic, or for none yet.
    pub fn to(topic: Option<&str>) -> ImportForm {
        let mut form = ImportForm::default();
        topic.unwrap_or_default().clone_into(&mut form.topic.name);
        form
    }

    /// The columns of another format have other names and other uses.
    pub fn set_format(&mut self, format: FileFormat) {
        self.wished = FileReading {
            format: Some(format),
            encoding: self.wished.encoding.take(),
            date_order: self.wished.date_order,
            time_zone: self.wished.time_zone.take(),
            ..FileReading::default()
        };
    }

    pub fn set_encoding(&mut self, label: &str) {
        self.wished.encoding = Some(label.to_owned());
        self.wished.columns = None;
    }

    pub fn set_separator(&mut self, separator: char) {
        self.wished.separator = Some(separator);
        self.wished.has_header = None;
        self.wished.columns = None;
    }

    pub fn set_has_header(&mut self, has_header: bool) {
        self.wished.has_header = Some(has_header);
        self.wished.columns = None;
    }

    pub fn set_date_order(&mut self, order: DateOrder) {
        self.wished.date_order = Some(order);
    }

    /// An empty text leaves the zone to klar.
    pub fn set_time_zone(&mut self, zone: String) {
        let wished = zone.trim().to_owned();
        self.wished.time_zone = Some(wished).filter(|wished| !wished.is_empty());
        self.zone = Some(zone);
    }

    /// Gives a column another use. Those that cannot keep theirs beside it change with it.
    pub fn use_column(&mut self, columns: &[Column], index: usize, is: ColumnUse) {
        let mut columns = columns.to_vec();
        if let Some(column) = columns.get_mut(index) {
            column.is = is;
        }
        let is_base64 = |column: &Column| column.name.ends_with(BASE64);
        let chosen = columns.get(index).is_some_and(is_base64);
        let is_member = |is| matches!(is, ColumnUse::Member | ColumnUse::Number);
        let has_value = columns.iter().any(|column| column.is == ColumnUse::Value);
        // Either one column is the whole value, or several are its members.
        let becomes_whole = has_value && !is_member(is);
        let rest = if becomes_whole {
            ColumnUse::Ignored
        } else {
            ColumnUse::Member
        };
        for (at, column) in columns.iter_mut().enumerate() {
            let is_same = column.is == is && is_base64(column) == chosen;
            let is_taken = is_same && ALONE.contains(&is);
            let goes = if becomes_whole {
                is_member(column.is)
            } else {
                column.is == ColumnUse::Value
            };
            if at != index && (is_taken || goes) {
                column.is = rest;
            }
        }
        self.wished.columns = Some(columns);
    }

    /// The topic has to be created first.
    pub fn is_new(&self, picture: &ClusterSnapshot) -> bool {
        picture.topic(&self.topic.name).is_none()
    }

    /// Partitions of the topic, as it is or will be.
    pub fn partitions(&self, picture: &ClusterSnapshot) -> i32 {
        let topic = picture.topic(&self.topic.name);
        topic.map_or(self.topic.partitions, |topic| {
            i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)
        })
    }

    /// How long the topic keeps records, milliseconds, if it would soon delete one of this time.
    pub fn deletes(&self, picture: &ClusterSnapshot, time_ms: i64, now_ms: i64) -> Option<u64> {
        let topic = picture.topic(&self.topic.name);
        let config = |name| Some(topic?.config(name)?.value.as_str());
        let has_retention = config("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
        let own = config(RETENTION).and_then(|value| value.parse().ok());
        let kept_ms: i64 = own.unwrap_or_else(|| retention_ms(picture));
        let is_over = kept_ms >= 0 && time_ms < now_ms.saturating_sub(kept_ms);
        (has_retention && is_over).then_some(kept_ms.unsigned_abs())
    }

    /// Whether the topic shall keep records for ever if it would delete these.
    pub fn keeps(&self, picture: &ClusterSnapshot) -> bool {
        self.keeps.unwrap_or_else(|| self.is_new(picture))
    }

    /// What has to be done to the topic before these records are written to it.
    pub fn preparation(&self, picture: &ClusterSnapshot, deletes: bool) -> Option<Command> {
        let (name, for_ever) = (RETENTION.to_owned(), "-1".to_owned());
        let keeps = deletes && self.keeps(picture);
        if self.is_new(picture) {
            let mut topic = self.topic.clone();
            topic.configs.extend(keeps.then_some((name, for_ever)));
            return Some(topic.command(picture));
        }
        keeps.then(|| Command::AlterTopic {
            name: self.topic.name.clone(),
            configs: vec![(name, Some(for_ever))],
        })
    }

    /// Why nothing can be written to the topic as it is typed.
    pub fn refusal(&self, picture: &ClusterSnapshot) -> Option<String> {
        let name = &self.topic.name;
        match picture.topic(name) {
            _ if name.is_empty() => Some("Choose a topic, or name a new one.".to_owned()),
            None => self.topic.refusal(picture),
            Some(topic) if topic.internal => {
                Some(format!("{name} is internal: only brokers write to it."))
            }
            Some(_) if picture.deleting.iter().any(|(gone, _)| gone == name) => {
                Some(format!("{name} is being deleted."))
            }
            Some(_) => None,
        }
    }

    /// The plan for a file that is read like this.
    pub fn plan(&self, file: PathBuf, reading: FileReading) -> ImportPlan {
        ImportPlan {
            file,
            topic: self.topic.name.clone(),
            reading,
            settings: ProducerSettings::default(),
            skip: self.skip,
            skip_wrong: self.skip_wrong,
        }
    }
}

/// How long the brokers have new topics keep records, milliseconds; negative is for ever.
fn retention_ms(picture: &ClusterSnapshot) -> i64 {
    let units = [
        ("log.retention.ms", 1),
        ("log.retention.minutes", 60_000),
        ("log.retention.hours", 3_600_000),
    ];
    let settings = picture.brokers.iter().flat_map(|broker| &broker.settings);
    let value = |(name, unit): (&str, i64)| {
        let mut set = settings.clone().filter(|(set, ..)| set == name);
        let value: i64 = set.next()?.1.parse().ok()?;
        Some(value.saturating_mul(unit))
    };
    units.into_iter().find_map(value).unwrap_or(WEEK_MS)
}

#[cfg(test)]
mod tests {
    use ColumnUse::{Ignored, Key, Member, Number, Timestamp, Value};

    use super::*;

    /// What becomes of four columns when one of them gets another use.
    fn changed(before: [ColumnUse; 4], index: usize, is: ColumnUse) -> Vec<ColumnUse> {
        let column = |is| Column {
            name: "price".into(),
            is,
        };
        let mut form = ImportForm::default();
        form.use_column(&before.map(column), index, is);
        let columns = form.wished.columns.unwrap();
        columns.iter().map(|column| column.is).collect()
    }

    #[test]
    fn columns_never_contradict_each_other() {
        for (before, (index, is), after) in [
            // Another key: the first one stays in the value.
            (
                [Key, Member, Member, Timestamp],
                (1, Key),
                [Member, Key, Member, Timestamp],
            ),
            // One column is the whole value.
            (
                [Key, Member, Number, Timestamp],
                (1, Value),
                [Key, Value, Ignored, Timestamp],
            ),
            (
                [Key, Value, Ignored, Timestamp],
                (2, Value),
                [Key, Ignored, Value, Timestamp],
            ),
            (
                [Key, Value, Ignored, Timestamp],
                (2, Key),
                [Ignored, Value, Key, Timestamp],
            ),
            // And back: it is one of several members.
            (
                [Key, Value, Ignored, Timestamp],
                (2, Number),
                [Key, Member, Number, Timestamp],
            ),
            (
                [Member, Member, Member, Member],
                (0, Member),
                [Member, Member, Member, Member],
            ),
        ] {
            assert_eq!(
                changed(before, index, is),
                after,
                "{before:?}, {index} {is:?}"
            );
        }
    }

    #[test]
    fn what_depends_on_the_separator_is_found_out_anew() {
        let mut form = ImportForm::default();
        form.set_encoding("windows-1252");
        form.set_has_header(false);
        form.use_column(&[], 0, Key);
        form.set_separator(';');
        assert_eq!(
            form.wished,
            FileReading {
                encoding: Some("windows-1252".into()),
                separator: Some(';'),
                ..FileReading::default()
            }
        );
    }

    #[test]
    fn a_new_topic_is_created_and_an_internal_one_refused() {
        let topic = |name: &str, internal| {
            std::sync::Arc::new(klar_inspect::TopicSnapshot {
                name: name.into(),
                internal,
                ..Default::default()
            })
        };
        let picture = ClusterSnapshot {
            topics: vec![topic("__consumer_offsets", true), topic("orders", false)],
            ..ClusterSnapshot::default()
        };
        for (name, is_new, refusal) in [
            ("orders", false, None),
            ("returns", true, None),
            ("", true, Some("Choose a topic")),
            ("two words", true, Some("' ' cannot be")),
            ("__consumer_offsets", false, Some("is internal")),
        ] {
            let form = ImportForm::to(Some(name));
            assert_eq!(form.is_new(&picture), is_new, "{name}");
            let said = form.refusal(&picture);
            assert_eq!(said.is_some(), refusal.is_some(), "{name}: {said:?}");
            assert!(
                said.unwrap_or_default()
                    .contains(refusal.unwrap_or_default())
            );
        }
    }

    #[test]
    fn records_that_retention_would_delete_are_kept_where_that_is_wanted() {
        let week_ms = WEEK_MS;
        let picture = ClusterSnapshot {
            topics: vec![std::sync::Arc::new(klar_inspect::TopicSnapshot {
                name: "orders".into(),
                ..Default::default()
            })],
            ..ClusterSnapshot::default()
        };
        let mut form = ImportForm::to(Some("orders"));
        let now_ms = 10 * week_ms;
        assert_eq!(form.deletes(&picture, now_ms - week_ms, now_ms), None);
        let kept_ms = form.deletes(&picture, now_ms - week_ms - 1, now_ms);
        assert_eq!(kept_ms, Some(week_ms.unsigned_abs()));
        // A topic that is there stays as it is unless somebody wants it otherwise.
        assert_eq!(form.preparation(&picture, true), None);
        form.keeps = Some(true);
        assert_eq!(form.preparation(&picture, false), None);
        let altered = form.preparation(&picture, true);
        assert!(matches!(altered, Some(Command::AlterTopic { .. })));
        let configs = |form: &ImportForm| match form.preparation(&picture, true) {
            Some(Command::CreateTopic { configs, .. }) => configs,
            other => panic!("{other:?}"),
        };
        let mut form = ImportForm::to(Some("returns"));
        assert_eq!(configs(&form), [("retention.ms".into(), "-1".into())]);
        form.keeps = Some(false);
        assert_eq!(configs(&form), []);
    }
}
