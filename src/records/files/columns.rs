//! Detects each column's role in a record from its name and its first fields.

use klar_model::{ColumnUse, FileReadSettings, ImportColumn};

use super::dumps::DumpFormat;
use super::mapping::ColumnMapping;
use super::names::TimeFields;
use super::numbers::{self, NumberFormat};
use super::times::{self, DateParser};
use super::{RecordFormatError, names};

/// The columns of a sample, or the members of its objects, with all their fields as text.
pub struct SampledColumns<'a> {
    pub names: Vec<String>,
    pub fields: Vec<Vec<&'a str>>,
    /// Where each record begins.
    pub lines: Vec<u64>,
    pub dump: Option<DumpFormat>,
    pub is_json: bool,
}

impl SampledColumns<'_> {
    /// Decides each column's role, and the formats of dates and numbers.
    pub fn resolve_mapping(
        &self,
        reading: &mut FileReadSettings,
        mut numbers: NumberFormat,
        notes: &mut Vec<String>,
    ) -> Result<ColumnMapping, RecordFormatError> {
        let mut dates = DateParser::new(reading.date_order, reading.time_zone.as_deref())?;
        dates.counts_ms = self.dump.is_some();
        let mut columns = self.detect(&dates);
        let chosen = reading.columns.take().unwrap_or_default();
        notes.extend(self.note_on_dump(&columns, &chosen));
        for (column, chosen) in columns.iter_mut().zip(chosen) {
            *column = chosen;
        }
        let of_use = |is: ColumnUse| {
            let columns = columns.iter().enumerate();
            let found = columns.filter(move |(_, column)| column.is == is);
            found.map(|(at, _)| at).collect::<Vec<usize>>()
        };
        let times = of_use(ColumnUse::Timestamp);
        if dates.order.is_none() {
            for at in &times {
                let order = times::find_order(self.fields[*at].iter().copied());
                let locate = |error: RecordFormatError| {
                    let line = self.lines[error.line as usize];
                    error.at(line).in_column(&self.names[*at])
                };
                dates.order = order.map_err(locate)?.or(dates.order);
            }
        }
        for at in of_use(ColumnUse::Number) {
            let mut marks = self.fields[at]
                .iter()
                .filter_map(|field| numbers::decimal_mark_of(field));
            numbers.decimal_mark = numbers.decimal_mark.or_else(|| marks.next());
        }
        if let Some(at) = times.first() {
            let name = &columns[*at].name;
            notes.push(format!(
                "Column `{name}` is used as the timestamp, which retention is based on."
            ));
        }
        let mut mapping = ColumnMapping::new(&columns, dates.clone(), numbers)?;
        mapping.dump = self.dump;
        reading.date_order = dates.order;
        reading.columns = Some(columns);
        Ok(mapping)
    }

    /// The detected role of each column, before the user's choices.
    fn detect(&self, dates: &DateParser) -> Vec<ImportColumn> {
        if self.dump.is_some() {
            return self
                .names
                .iter()
                .map(|name| DumpFormat::column(name))
                .collect();
        }
        // In the record format of start files, `timestamp` is always the timestamp, however small it is.
        let is_record = self.is_json
            && self.names.iter().any(|name| name == "key")
            && self.names.iter().all(|name| names::is_native_member(name));
        let times = |at: usize| {
            let mut fields = self.fields[at].iter().filter(|field| !field.is_empty());
            if fields.clone().all(|field| dates.is_plausible(field)) {
                TimeFields::AllTimes
            } else if !is_record && fields.any(|field| dates.is_implausible(field)) {
                TimeFields::Implausible
            } else {
                TimeFields::Unreadable
            }
        };
        let mut columns = names::infer_roles(&self.names, times);
        self.add_time_of_day_column(&mut columns);
        columns
    }

    /// A note that the file is read as a dump, which is the only reason to ignore a column by default.
    fn note_on_dump(&self, detected: &[ImportColumn], chosen: &[ImportColumn]) -> Option<String> {
        if let Some(dump) = self.dump {
            return Some(dump.note().to_owned());
        }
        let is_ignored = |column: &ImportColumn| column.is == ColumnUse::Ignored;
        let columns = detected.iter().enumerate();
        let ignored = columns
            .filter(|(_, column)| !names::is_explanation(&column.name))
            .filter(|(at, column)| is_ignored(column) && chosen.get(*at).is_none_or(is_ignored));
        let names: Vec<String> = ignored
            .map(|(_, column)| format!("`{}`", column.name))
            .collect();
        let note = || {
            format!(
                "The file is read as a dump of Kafka records, without {}.",
                names.join(" and ")
            )
        };
        (!names.is_empty()).then(note)
    }

    /// Marks a time-of-day column that complements a date column.
    fn add_time_of_day_column(&self, columns: &mut [ImportColumn]) {
        let is_all = |at: usize, is: fn(&str) -> bool| {
            let mut fields = self.fields[at].iter().filter(|field| !field.is_empty());
            fields.clone().next().is_some() && fields.all(|field| is(field))
        };
        let has_day = columns
            .iter()
            .position(|column| column.is == ColumnUse::Timestamp);
        if !has_day.is_some_and(|at| is_all(at, times::is_date_only)) {
            return;
        }
        let is_clock = |at: usize| {
            names::role_for_name(&self.names[at]) == Some(ColumnUse::Timestamp)
                && is_all(at, times::is_time_only)
        };
        if let Some(at) = (0..columns.len()).find(|at| is_clock(*at)) {
            columns[at].is = ColumnUse::Timestamp;
        }
    }
}
