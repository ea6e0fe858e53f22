//! Keeps the few cells of each column that decide what the column is.
//!
//! Every guess about a column asks whether any of its cells has some property. So the first cell with each property
//! stands for all others, and a file of any length gives the same answers with bounded memory.

use std::collections::BTreeSet;

use klar_base::typed_time::is_bare_number;
use klar_decode::JsonOutline;
use klar_model::CellHabit;
use klar_schema::json_tokens;

use super::time_columns::{self, DateParser};
use super::{MAX_COLUMNS, SAMPLE_BYTES, json, numbers};

/// The records whose cells are all kept, as examples.
pub const EXAMPLES: usize = 10;
/// Once the kept cells have this many bytes, further ones are cut to [`SHORT_CELL_BYTES`].
const MAX_KEPT_BYTES: usize = 16 * 1024 * 1024;
/// No time is longer.
const SHORT_CELL_BYTES: usize = 96;

type CellTest = fn(&str, &DateParser) -> bool;

/// The properties that guesses ask for. A test is dropped for a column once a cell has passed it.
const PROPERTIES: [CellTest; 7] = [
    |cell, _| cell.contains(|c: char| c.is_ascii_digit()),
    |cell, _| is_bare_number(cell.trim()),
    |cell, _| cell.starts_with('{'),
    |cell, _| !cell.starts_with('{'),
    |cell, _| !time_columns::is_serial(cell),
    |cell, _| !time_columns::is_date_only(cell),
    |cell, _| !time_columns::is_time_only(cell),
];

/// Further properties, which no instant in ISO 8601 has. Instants skip these tests, because each would parse them again.
const NON_INSTANT_PROPERTIES: [CellTest; 4] = [
    |cell, _| !time_columns::has_zone(cell),
    |cell, dates| !dates.is_plausible(cell),
    |cell, dates| dates.is_implausible(cell),
    |cell, dates| !dates.is_exact(cell),
];

/// A cell that is not empty.
#[derive(Debug, Clone)]
pub struct KeptCell {
    /// Where its record begins.
    pub line: u64,
    pub text: String,
}

#[derive(Debug, Clone, Default)]
pub struct ColumnCells {
    /// In the order of the file.
    pub cells: Vec<KeptCell>,
    /// The cells of the first records, even empty ones.
    pub examples: Vec<String>,
    pub habits: BTreeSet<CellHabit>,
    /// The line of the first record in which the column is empty or missing.
    pub first_gap: Option<u64>,
    pub largest_integer: Option<i32>,
    has_property: [bool; PROPERTIES.len()],
    has_non_instant_property: [bool; NON_INSTANT_PROPERTIES.len()],
    /// The number of the last record that filled it, from 1.
    last_record: usize,
}

impl ColumnCells {
    pub fn texts(&self) -> impl Iterator<Item = &str> + Clone {
        self.cells.iter().map(|cell| cell.text.as_str())
    }

    /// Whether it has cells that are not empty, and all of those pass the test.
    pub fn holds_only(&self, is: impl Fn(&str) -> bool) -> bool {
        !self.cells.is_empty() && self.texts().all(is)
    }

    /// Notes what the cell shows. Returns whether any of it is new.
    fn learn(&mut self, text: &str, dates: &DateParser) -> bool {
        let habit =
            time_columns::habit_of(text).or_else(|| numbers::new_habit_of(text, &self.habits));
        let mut is_new = habit.is_some_and(|habit| self.habits.insert(habit));

        let mut run_tests = |tests: &[CellTest], found: &mut [bool]| {
            for (is_found, test) in found.iter_mut().zip(tests) {
                if !*is_found && test(text, dates) {
                    *is_found = true;
                    is_new = true;
                }
            }
        };
        run_tests(&PROPERTIES, &mut self.has_property);
        if !time_columns::is_instant(text) {
            run_tests(&NON_INSTANT_PROPERTIES, &mut self.has_non_instant_property);
        }

        self.largest_integer = self.largest_integer.max(text.parse().ok());
        is_new
    }
}

/// Takes the records of a file one by one. A record costs time for its own cells only, however many columns there are.
pub struct CellCollector {
    dates: DateParser,
    columns: Vec<ColumnCells>,
    /// The columns without a gap so far.
    full_columns: Vec<usize>,
    pub records: usize,
    first_line: Option<u64>,
    kept_bytes: usize,
    /// How the dates inside nested JSON are written, by the name of their member.
    pub nested_habits: BTreeSet<(String, CellHabit)>,
    pub outline: JsonOutline,
}

impl CellCollector {
    pub fn new(dates: DateParser) -> CellCollector {
        CellCollector {
            dates,
            columns: Vec::new(),
            full_columns: Vec::new(),
            records: 0,
            first_line: None,
            kept_bytes: 0,
            nested_habits: BTreeSet::new(),
            outline: JsonOutline::default(),
        }
    }

    /// Adds a record, whose cells come with the positions of their columns.
    pub fn add_record(&mut self, line: u64, cells: impl Iterator<Item = (usize, impl AsRef<str>)>) {
        self.records += 1;
        for (at, text) in cells.filter(|(_, text)| !text.as_ref().is_empty()) {
            self.widen(at + 1);
            self.add_cell(at, line, text.as_ref());
        }

        if self.first_line.is_none() {
            self.first_line = Some(line);
            self.full_columns.extend(0..self.columns.len());
        }
        self.full_columns.retain(|at| {
            let column = &mut self.columns[*at];
            if column.last_record != self.records {
                column.first_gap = Some(line);
            }
            column.first_gap.is_none()
        });
    }

    fn widen(&mut self, width: usize) {
        while self.columns.len() < width {
            self.columns.push(ColumnCells {
                first_gap: self.first_line,
                ..ColumnCells::default()
            });
        }
    }

    fn add_cell(&mut self, at: usize, line: u64, text: &str) {
        self.outline.add(at, text);

        let column = &mut self.columns[at];
        column.last_record = self.records;
        let is_example = self.records <= EXAMPLES;
        // JSON may repeat a name any number of times.
        let is_example = is_example && column.examples.len() < self.records;
        if !column.learn(text, &self.dates) && !is_example {
            return;
        }

        let limit = match self.kept_bytes {
            0..MAX_KEPT_BYTES => SAMPLE_BYTES,
            _ => SHORT_CELL_BYTES,
        };
        let text = text[..text.floor_char_boundary(limit)].to_owned();
        self.kept_bytes += text.len();
        if is_example {
            column.examples.resize(self.records - 1, String::new());
            column.examples.push(text.clone());
        }
        column.cells.push(KeptCell { line, text });
    }

    /// Notes the dates inside a JSON object, which may be the nested fields of a schema.
    pub fn add_nested(&mut self, object: &str) {
        let (mut name, mut before) = ("", "");
        for (_, token) in json_tokens(object) {
            if token == ":" {
                name = before;
            } else if before == ":"
                && self.nested_habits.len() < MAX_COLUMNS
                && let Some(habit) = time_columns::habit_of(token.trim_matches('"'))
            {
                self.nested_habits.insert((json::unquote(name), habit));
            }
            before = token;
        }
    }

    /// The columns up to the last one that a record has filled.
    pub fn width(&self) -> usize {
        self.columns.len()
    }

    pub fn take_columns(&mut self, width: usize) -> Vec<ColumnCells> {
        self.widen(width);
        self.columns.truncate(width);
        let examples = self.records.min(EXAMPLES);
        for column in &mut self.columns {
            column.examples.resize(examples, String::new());
        }
        std::mem::take(&mut self.columns)
    }
}
