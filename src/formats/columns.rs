//! Detects from the names and the first fields of columns what each becomes in a record.

use klar_inspect::{Column, ColumnUse, FileReading};

use super::dumps::DumpFormat;
use super::meaning::Meaning;
use super::names::TimeFields;
use super::numbers::{self, Numbers};
use super::times::{self, Dates};
use super::{Wrong, names};

/// The columns of a sample, or the members of its objects, with all their fields as text.
pub struct Columns<'a> {
    pub names: Vec<String>,
    pub fields: Vec<Vec<&'a str>>,
    /// Where each record begins.
    pub lines: Vec<u64>,
    pub dump: Option<DumpFormat>,
    pub is_json: bool,
}

impl Columns<'_> {
    /// Decides what each column is, and how its dates and numbers are meant.
    pub fn meaning(
        &self,
        reading: &mut FileReading,
        mut numbers: Numbers,
        notes: &mut Vec<String>,
    ) -> Result<Meaning, Wrong> {
        let mut dates = Dates::new(reading.date_order, reading.time_zone.as_deref())?;
        dates.counts_ms = self.dump.is_some();
        let mut columns = self.detect(&dates);
        let wished = reading.columns.take().unwrap_or_default();
        notes.extend(self.note_on_dump(&columns, &wished));
        for (column, wished) in columns.iter_mut().zip(wished) {
            *column = wished;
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
                let in_place = |wrong: Wrong| {
                    let line = self.lines[wrong.line as usize];
                    wrong.at(line).in_column(&self.names[*at])
                };
                dates.order = order.map_err(in_place)?.or(dates.order);
            }
        }
        for at in of_use(ColumnUse::Number) {
            let mut marks = self.fields[at]
                .iter()
                .filter_map(|field| numbers::mark_of(field));
            numbers.mark = numbers.mark.or_else(|| marks.next());
        }
        if let Some(at) = times.first() {
            let name = &columns[*at].name;
            notes.push(format!(
                "Column `{name}` becomes the timestamps, by which a topic's retention deletes records."
            ));
        }
        let mut meaning = Meaning::new(&columns, dates.clone(), numbers)?;
        meaning.dump = self.dump;
        reading.date_order = dates.order;
        reading.columns = Some(columns);
        Ok(meaning)
    }

    /// What each column is, unless the user chooses otherwise.
    fn detect(&self, dates: &Dates) -> Vec<Column> {
        if self.dump.is_some() {
            return self
                .names
                .iter()
                .map(|name| DumpFormat::column(name))
                .collect();
        }
        // In a record as start files have it, `timestamp` is the timestamp, however small.
        let is_record = self.is_json
            && self.names.iter().any(|name| name == "key")
            && self.names.iter().all(|name| names::is_exact(name));
        let times = |at: usize| {
            let mut fields = self.fields[at].iter().filter(|field| !field.is_empty());
            if fields.clone().all(|field| dates.can_be(field)) {
                TimeFields::AllTimes
            } else if !is_record && fields.any(|field| dates.is_implausible(field)) {
                TimeFields::Implausible
            } else {
                TimeFields::Unreadable
            }
        };
        let mut columns = names::uses(&self.names, times);
        self.add_clock(&mut columns);
        columns
    }

    /// Says that the file is taken for a dump, which is the only reason to leave out a column unasked.
    fn note_on_dump(&self, detected: &[Column], wished: &[Column]) -> Option<String> {
        if let Some(dump) = self.dump {
            return Some(dump.note().to_owned());
        }
        let is_ignored = |column: &Column| column.is == ColumnUse::Ignored;
        let columns = detected.iter().enumerate();
        let ignored = columns
            .filter(|(at, column)| is_ignored(column) && wished.get(*at).is_none_or(is_ignored));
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

    /// Date and time of day may stand in two columns.
    fn add_clock(&self, columns: &mut [Column]) {
        let is_all = |at: usize, is: fn(&str) -> bool| {
            let mut fields = self.fields[at].iter().filter(|field| !field.is_empty());
            fields.clone().next().is_some() && fields.all(|field| is(field))
        };
        let has_day = columns
            .iter()
            .position(|column| column.is == ColumnUse::Timestamp);
        if !has_day.is_some_and(|at| is_all(at, times::is_day)) {
            return;
        }
        let is_clock = |at: usize| {
            names::of_name(&self.names[at]) == Some(ColumnUse::Timestamp)
                && is_all(at, times::is_clock)
        };
        if let Some(at) = (0..columns.len()).find(|at| is_clock(*at)) {
            columns[at].is = ColumnUse::Timestamp;
        }
    }
}
