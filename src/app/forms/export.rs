//! The form that writes records of a topic to a file: what is chosen, whether it is valid, and the plan it becomes.

use std::path::{Path, PathBuf};

use klar_base::ids::{Offset, PartitionIndex};
use klar_formats::RecordWriter;
use klar_inspect::{BrowseFrom, BrowseQuery, ExportEnd, ExportPlan, FileFormat, TopicSnapshot};

use super::records::{NO_OFFSET, parse_offset};
use crate::query::time::parse_time;

/// What a file of records can be, with the ending of its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileKind {
    pub name: &'static str,
    pub ending: &'static str,
    format: FileFormat,
    separator: char,
}

const fn kind(
    name: &'static str,
    ending: &'static str,
    format: FileFormat,
    separator: char,
) -> FileKind {
    FileKind {
        name,
        ending,
        format,
        separator,
    }
}

/// In the order they are offered in.
pub const KINDS: [FileKind; 5] = [
    kind("CSV", "csv", FileFormat::Table, ','),
    kind("TSV", "tsv", FileFormat::Table, '\t'),
    kind("JSON lines", "jsonl", FileFormat::JsonLines, ','),
    kind("JSON array", "json", FileFormat::JsonArray, ','),
    kind("Values alone", "txt", FileFormat::Lines, ','),
];

impl FileKind {
    /// What a file of this name becomes.
    pub fn of(file: &Path) -> Option<FileKind> {
        let name = file.file_name()?.to_string_lossy();
        let (format, separator) = RecordWriter::for_name(&name);
        let is = |kind: &&FileKind| kind.format == format && kind.separator == separator;
        KINDS.iter().find(is).copied()
    }
}

/// Where one end of the records is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum EndKind {
    /// Of the log.
    #[default]
    Log,
    Offset,
    Time,
}

/// One end, as typed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct End {
    pub kind: EndKind,
    pub offset: String,
    pub time: String,
}

impl End {
    fn read(&self, now_ms: i64) -> Result<ExportEnd, &'static str> {
        Ok(match self.kind {
            EndKind::Log => ExportEnd::Log,
            EndKind::Offset => ExportEnd::Offset(parse_offset(&self.offset).ok_or(NO_OFFSET)?),
            EndKind::Time => ExportEnd::TimeMs(parse_time(&self.time, now_ms)?),
        })
    }
}

/// What is chosen.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ExportForm {
    pub topic: String,
    /// `None` is all partitions.
    pub partition: Option<i32>,
    pub from: End,
    pub until: End,
    pub filter: String,
    pub in_key: bool,
    pub in_value: bool,
    pub in_headers: bool,
}

impl ExportForm {
    /// The whole topic.
    pub fn of_topic(topic: &str) -> ExportForm {
        ExportForm {
            topic: topic.to_owned(),
            in_key: true,
            in_value: true,
            in_headers: true,
            ..ExportForm::default()
        }
    }

    /// What a search finds, also beyond the rows that it lists.
    pub fn of_search(query: &BrowseQuery) -> ExportForm {
        let from = match query.from {
            BrowseFrom::Newest | BrowseFrom::Earliest | BrowseFrom::LiveTail => End::default(),
            BrowseFrom::Offset(offset) => End {
                kind: EndKind::Offset,
                offset: offset.to_string(),
                ..End::default()
            },
            BrowseFrom::TimeMs(ms) => End {
                kind: EndKind::Time,
                time: crate::format::date_time(ms),
                ..End::default()
            },
        };
        ExportForm {
            topic: query.topic.clone(),
            partition: query.partition.map(|partition| partition.0),
            from,
            until: End::default(),
            filter: query.filter.clone(),
            in_key: query.in_key,
            in_value: query.in_value,
            in_headers: query.in_headers,
        }
    }

    /// The plan that writes to a file; `Err` says which field cannot be read.
    pub fn plan(&self, file: PathBuf, replace: bool, now_ms: i64) -> Result<ExportPlan, String> {
        let (from, until) = (self.from.read(now_ms)?, self.until.read(now_ms)?);
        let is_empty = match (from, until) {
            (ExportEnd::Offset(from), ExportEnd::Offset(until)) => from >= until,
            (ExportEnd::TimeMs(from), ExportEnd::TimeMs(until)) => from >= until,
            _ => false,
        };
        if is_empty {
            return Err("Nothing lies between: the end must come after the beginning.".to_owned());
        }
        let filter = self.filter.trim().to_owned();
        if !(filter.is_empty() || self.in_key || self.in_value || self.in_headers) {
            return Err("Choose where to look for the text: key, value or headers.".to_owned());
        }
        Ok(ExportPlan {
            topic: self.topic.clone(),
            partition: self.partition.map(PartitionIndex),
            from,
            until,
            filter,
            in_key: self.in_key,
            in_value: self.in_value,
            in_headers: self.in_headers,
            file,
            format: None,
            separator: None,
            replace,
        })
    }
}

/// Records that lie between two ends of a topic at most: some may be gone, and not all may have the text. `None` where times
/// bound them.
pub fn most(topic: &TopicSnapshot, plan: &ExportPlan) -> Option<u64> {
    let bound = |end: ExportEnd, of_log: Offset| match end {
        ExportEnd::Log => Some(of_log),
        ExportEnd::Offset(offset) => Some(offset),
        ExportEnd::TimeMs(_) => None,
    };
    let partitions = topic.partitions.iter();
    let wanted = partitions.filter(|p| plan.partition.is_none_or(|index| index == p.index));
    let counts = wanted.map(|p| {
        let from = bound(plan.from, p.log_start)?.max(p.log_start);
        let until = bound(plan.until, p.log_end)?.min(p.log_end);
        Some(u64::try_from(until - from).unwrap_or(0))
    });
    counts.sum()
}

#[cfg(test)]
mod tests {
    use klar_inspect::PartitionSnapshot;

    use super::*;

    #[test]
    fn a_files_name_says_what_it_becomes() {
        for kind in KINDS {
            let path = Path::new("/tmp/orders").with_extension(kind.ending);
            assert_eq!(FileKind::of(&path), Some(kind), "{}", path.display());
        }
        let plain = FileKind::of(Path::new("/tmp/orders.log"));
        assert_eq!(plain.map(|kind| kind.name), Some("Values alone"));
        assert_eq!(FileKind::of(Path::new("/")), None);
    }

    #[test]
    fn a_searchs_hits_are_all_that_it_would_find() {
        let query = BrowseQuery {
            topic: "orders".into(),
            partition: Some(PartitionIndex(2)),
            from: BrowseFrom::Offset(Offset(700)),
            filter: "bike".into(),
            in_key: true,
            limit: 500,
            ..BrowseQuery::default()
        };
        let form = ExportForm::of_search(&query);
        let plan = form.plan("/tmp/bikes.csv".into(), false, 0).unwrap();
        let expected = ExportPlan {
            topic: "orders".into(),
            partition: Some(PartitionIndex(2)),
            from: ExportEnd::Offset(Offset(700)),
            filter: "bike".into(),
            in_key: true,
            file: "/tmp/bikes.csv".into(),
            ..ExportPlan::default()
        };
        assert_eq!(plan, expected);
    }

    #[test]
    fn a_range_without_records_is_refused_with_its_reason() {
        let mut form = ExportForm::of_topic("orders");
        let offset = |offset: &str| End {
            kind: EndKind::Offset,
            offset: offset.into(),
            ..End::default()
        };
        (form.from, form.until) = (offset("700"), offset("1,000"));
        assert!(form.plan(PathBuf::new(), false, 0).is_ok());
        form.until = offset("700");
        let refusal = form.plan(PathBuf::new(), false, 0).unwrap_err();
        assert!(refusal.contains("after the beginning"), "{refusal}");
        form.until = offset("x");
        let refusal = form.plan(PathBuf::new(), false, 0).unwrap_err();
        assert!(refusal.contains("An offset is a whole number"), "{refusal}");
    }

    #[test]
    fn what_an_export_can_have_at_most_is_counted() {
        let partition = |index, from, to| PartitionSnapshot {
            index: PartitionIndex(index),
            log_start: Offset(from),
            log_end: Offset(to),
            ..PartitionSnapshot::default()
        };
        let topic = TopicSnapshot {
            partitions: vec![partition(0, 100, 500), partition(1, 0, 50)],
            ..TopicSnapshot::default()
        };
        let plan = |from, until| ExportPlan {
            from,
            until,
            ..ExportPlan::default()
        };
        let offset = |offset| ExportEnd::Offset(Offset(offset));
        for (plan, expected) in [
            (plan(ExportEnd::Log, ExportEnd::Log), Some(450)),
            (plan(offset(20), offset(110)), Some(40)),
            (plan(ExportEnd::Log, ExportEnd::TimeMs(7)), None),
        ] {
            assert_eq!(most(&topic, &plan), expected, "{plan:?}");
        }
        let one = ExportPlan {
            partition: Some(PartitionIndex(1)),
            ..ExportPlan::default()
        };
        assert_eq!(most(&topic, &one), Some(50));
    }
}
