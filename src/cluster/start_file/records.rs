//! The records of a topic in a start file: inline, or in a file. `formats` reads them all.

use std::path::{Path, PathBuf};

use klar_base::ids::{PartitionIndex, partition_for_key};
use klar_formats::{
    ColumnOptions, FileRecord, PreparedReader, ReadOptions, RecordReader, UNKNOWN_KEY,
    exact_record, reader_by_name,
};
use klar_inspect::{Compression, DateOrder, FileReading};
use serde::Deserialize;
use toml::Spanned;
use toml::de::{DeValue, ValueDeserializer};

use super::format::{MAX_PARTITIONS, RecordsOrigin, Wrong, toml_error};
use super::values::{OneOrMany, json_of};
use crate::transfers::{End, OpenFile, PieceReader, RecordSelection, left_out};

/// Bytes that the records of one start file may have together.
pub const RECORDS_BYTES: u64 = 64 * 1024 * 1024;
/// Records one start file may have.
pub const RECORDS: usize = 1_000_000;

/// `records = { file = "FILE", … }`, with the options of `klar ctl produce --file`.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct FileOptions {
    file: PathBuf,
    format: Option<String>,
    encoding: Option<String>,
    separator: Option<String>,
    header_row: Option<bool>,
    key_column: Option<String>,
    value_column: Option<String>,
    time_column: Option<String>,
    partition_column: Option<String>,
    header_column: Option<OneOrMany>,
    text_column: Option<OneOrMany>,
    number_column: Option<OneOrMany>,
    ignore_column: Option<OneOrMany>,
    date_order: Option<String>,
    time_zone: Option<String>,
    partition: Option<i32>,
    #[serde(default)]
    compression: Compression,
    #[serde(default)]
    skip: u64,
    #[serde(default)]
    skip_wrong: bool,
}

impl FileOptions {
    fn reading(&self) -> Result<ReadOptions, String> {
        let date_order = match self.date_order.as_deref() {
            None => None,
            Some("day-first") => Some(DateOrder::DayFirst),
            Some("month-first") => Some(DateOrder::MonthFirst),
            Some(_) => return Err("date_order is \"day-first\" or \"month-first\"".into()),
        };
        let separator = self
            .separator
            .as_deref()
            .map(klar_formats::separator)
            .transpose();
        fn many(names: &Option<OneOrMany>) -> &[String] {
            names.as_ref().map_or(&[], OneOrMany::as_slice)
        }
        Ok(ReadOptions {
            form: self
                .format
                .as_deref()
                .map(klar_formats::file_form)
                .transpose()?,
            reading: FileReading {
                encoding: self.encoding.clone(),
                separator: separator.map_err(|why| format!("separator: {why}"))?,
                has_header: self.header_row,
                date_order,
                time_zone: self.time_zone.clone(),
                ..FileReading::default()
            },
            columns: ColumnOptions {
                key: self.key_column.as_slice(),
                value: self.value_column.as_slice(),
                time: self.time_column.as_slice(),
                partition: self.partition_column.as_slice(),
                header: many(&self.header_column),
                text: many(&self.text_column),
                number: many(&self.number_column),
                ignore: many(&self.ignore_column),
            }
            .uses(),
        })
    }
}

/// Reads the records of all topics of one start file, within its limits.
pub struct RecordsLoader<'a> {
    text: &'a str,
    /// Where files are found; without it there may be none.
    dir: Option<&'a Path>,
    bytes_left: u64,
    records_left: usize,
    /// What the user should know about how files were read.
    pub notes: Vec<String>,
}

impl<'a> RecordsLoader<'a> {
    pub fn new(text: &'a str, dir: Option<&'a Path>) -> RecordsLoader<'a> {
        RecordsLoader {
            text,
            dir,
            bytes_left: RECORDS_BYTES,
            records_left: RECORDS,
            notes: Vec::new(),
        }
    }

    /// Reads what a topic's `records` has or names.
    pub(super) fn read(
        &mut self,
        written: Spanned<DeValue<'_>>,
    ) -> Result<(Vec<FileRecord>, RecordsOrigin), Wrong> {
        let at = written.span();
        let read = match written.get_ref() {
            DeValue::Array(records) => {
                return Ok((self.inline(records)?, RecordsOrigin::default()));
            }
            DeValue::String(name) => {
                let file = PathBuf::from(&**name);
                self.file(
                    &FileOptions {
                        file,
                        ..FileOptions::default()
                    },
                    None,
                )
            }
            DeValue::Table(_) => {
                let options = FileOptions::deserialize(ValueDeserializer::from(written));
                let options = options.map_err(|error| toml_error(&error, at.clone()))?;
                options
                    .reading()
                    .and_then(|reading| self.file(&options, Some(&reading)))
            }
            _ => Err(
                "records is a list of records, the name of a file, or { file = \"NAME\" }".into(),
            ),
        };
        read.map_err(|why| Wrong { at, why })
    }

    fn inline(&mut self, written: &[Spanned<DeValue<'_>>]) -> Result<Vec<FileRecord>, Wrong> {
        let (mut records, mut line, mut counted) = (Vec::new(), 1, 0);
        for one in written {
            let at = one.span();
            let between = self.text.get(counted..at.start).unwrap_or_default();
            line += between.matches('\n').count() as u64;
            counted = counted.max(at.start);
            let record = json_of(one.get_ref()).and_then(|json| {
                let record = exact_record(json, line);
                record.map_err(|wrong| klar_formats::Wrong { line: 0, ..wrong }.to_string())
            });
            let record = record.and_then(|record| self.charge(1, 0).map(|()| record));
            records.push(record.map_err(|why| Wrong { at, why })?);
        }
        Ok(records)
    }

    /// Without `reading`, the file's name decides its format.
    fn file(
        &mut self,
        options: &FileOptions,
        reading: Option<&ReadOptions>,
    ) -> Result<(Vec<FileRecord>, RecordsOrigin), String> {
        let name = options.file.to_string_lossy();
        let dir = self
            .dir
            .ok_or_else(|| format!("{name} is beside no file: write the records inline"))?;
        let path = dir.join(&options.file);
        let shown = path.display();
        let file = OpenFile::open(&path).map_err(|error| format!("{shown}: {error}"))?;
        self.charge(0, file.bytes)
            .map_err(|why| format!("{shown}: {why}"))?;
        let prepared =
            prepare(&path, &file, reading).map_err(|wrong| format!("{shown}, {wrong}"))?;
        let mut notes = prepared.notes;
        if prepared.looks_like_table {
            notes.push(format!(
                "It looks like a table, but each line is one value. To read its columns, write records = {{ file = {name:?} }}."
            ));
        }
        let selection = RecordSelection {
            skip: options.skip,
            skip_wrong: options.skip_wrong,
            partition: options.partition.map(PartitionIndex),
            limits: None,
        };
        let pieces = PieceReader::new(file.file, prepared.reader, selection);
        let records = self.collect(&name, pieces, file.bytes, &mut notes);
        let records = records.map_err(|why| format!("{shown}, {why}"))?;
        if !notes.is_empty() {
            self.notes.push(format!("{name}: {}", notes.join(" ")));
        }
        let origin = RecordsOrigin {
            file: Some(name.into_owned()),
            compression: options.compression,
            skip_wrong: options.skip_wrong,
            columns: prepared.columns,
        };
        Ok((records, origin))
    }

    /// The size of the file has been charged. Records that are larger than their rows are charged the difference.
    fn collect(
        &mut self,
        name: &str,
        mut pieces: PieceReader,
        mut charged: u64,
        notes: &mut Vec<String>,
    ) -> Result<Vec<FileRecord>, String> {
        let (mut records, mut wrong, mut first_wrong) = (Vec::new(), 0, None);
        loop {
            let piece = pieces.next_piece();
            let bytes = piece.records.iter().map(FileRecord::bytes).sum::<usize>() as u64;
            self.charge(piece.records.len(), bytes.saturating_sub(charged))?;
            charged = charged.saturating_sub(bytes);
            records.extend(piece.records);
            wrong += piece.wrong;
            first_wrong = first_wrong.or(piece.first_wrong);
            match piece.end {
                None => {}
                Some(End::Wrong(refusal)) if refusal.wrong.why.starts_with(UNKNOWN_KEY) => {
                    return Err(format!(
                        "{}. To import other objects, write records = {{ file = {name:?} }}",
                        refusal.wrong
                    ));
                }
                Some(End::Wrong(refusal)) => return Err(refusal.wrong.to_string()),
                Some(End::Unreadable(error)) => return Err(error.to_string()),
                Some(End::Whole(more)) => {
                    notes.extend(
                        more.into_iter()
                            .chain(left_out(wrong, first_wrong.as_ref())),
                    );
                    return Ok(records);
                }
            }
        }
    }

    fn charge(&mut self, records: usize, bytes: u64) -> Result<(), String> {
        let limit = RECORDS_BYTES / 1024 / 1024;
        let left = self.bytes_left.checked_sub(bytes);
        self.bytes_left = left.ok_or_else(|| {
            format!("the records of a start file may have {limit} MiB, and here are more")
        })?;
        let left = self.records_left.checked_sub(records);
        self.records_left = left.ok_or_else(|| {
            format!("a start file has at most {RECORDS} records, and here are more")
        })?;
        Ok(())
    }
}

fn prepare(
    path: &Path,
    file: &OpenFile,
    options: Option<&ReadOptions>,
) -> Result<PreparedReader, klar_formats::Wrong> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let Some(options) = options else {
        return reader_by_name(&name, &file.beginning, file.is_whole);
    };
    let mut sample = options.sample(&name, &file.beginning, file.is_whole)?;
    sample.name_header_option("header_row = false");
    Ok(PreparedReader {
        reader: RecordReader::new(&sample.reading),
        notes: sample.notes,
        columns: sample.reading.columns.unwrap_or_default(),
        looks_like_table: false,
    })
}

/// Gives each record its partition: the one it names, that of its key as Kafka's clients choose it, or by turns.
///
/// # Errors
/// A record names a partition that does not exist. With `skip_wrong`, one beyond the last is left out later instead, together
/// with the other records that the topic would refuse.
pub fn place(records: &mut [FileRecord], partitions: i32, skip_wrong: bool) -> Result<(), String> {
    let named = records.iter().filter_map(|record| record.partition);
    let needed = named
        .map(|named| named.0.saturating_add(1))
        .max()
        .unwrap_or(0);
    let mut turn = 0;
    for (number, record) in (1..).zip(records) {
        let partition = match (record.partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_for_key(key, partitions),
            (None, None) => {
                turn += 1;
                PartitionIndex((turn - 1) % partitions)
            }
        };
        if partition.0 < 0 || (partition.0 >= partitions && !skip_wrong) {
            let remedy = if partition.0 >= 0 && needed <= MAX_PARTITIONS {
                format!("; write partitions = {needed}")
            } else {
                String::new()
            };
            return Err(format!(
                "record {number} names partition {partition}, and the last one is {}{remedy}",
                partitions - 1
            ));
        }
        record.partition = Some(partition);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
