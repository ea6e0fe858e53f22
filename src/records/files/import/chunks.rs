//! Reads the records of a file in chunks of a limited size.
//!
//! A chunk is parsed, prepared and joined. The first and the last stage take the chunks in order. The second keeps no state,
//! so a caller with threads can prepare several chunks at once, and gets the same result.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _, Seek as _};
use std::path::Path;

use klar_base::ids::PartitionIndex;
use klar_model::{Failure, ImportPlan, PartitionBy, WriteDoubt};
use klar_os::open_regular;

use super::already_sent::AlreadySent;
use super::limits::{RejectedRecord, TopicLimits};
use super::packed::PackedRecords;
use crate::key_routing::NamedKeySample;
use crate::{
    FileInput, FileRecord, RecordFormatError, RecordPreparer, RecordReader, RecordRefusal,
    SAMPLE_BYTES, TimeWarnings,
};

/// Bytes read at a time.
const READ_BYTES: usize = 256 * 1024;
/// A chunk ends once its records take this many bytes. Records can be far larger than their rows, since each value
/// repeats the column names.
const CHUNK_BYTES: usize = 4 * 1024 * 1024;

/// An open file at its start, with its first bytes.
pub struct SampledFile {
    pub file: File,
    pub bytes: u64,
    pub beginning: Vec<u8>,
    /// Whether `beginning` is the entire file.
    pub is_whole: bool,
}

impl SampledFile {
    /// # Errors
    /// The file is unreadable or is not a regular file.
    pub fn open(path: &Path) -> io::Result<SampledFile> {
        let mut file = open_regular(path)?;
        let mut beginning = Vec::new();
        (&mut file)
            .take(SAMPLE_BYTES as u64)
            .read_to_end(&mut beginning)?;
        file.rewind()?;
        let bytes = file.metadata()?.len();
        let is_whole = bytes <= beginning.len() as u64;
        Ok(SampledFile {
            file,
            bytes,
            beginning,
            is_whole,
        })
    }

    /// `name` may show the format.
    pub fn input<'a>(&'a self, name: &'a str) -> FileInput<'a> {
        FileInput::from_beginning(name, &self.beginning, self.is_whole).with_file(&self.file)
    }
}

/// The records parsed from the next part of a file.
#[derive(Debug, Default)]
pub struct RecordChunk<Records = PackedRecords> {
    pub records: Records,
    /// The number of invalid records that were skipped.
    pub invalid_count: u64,
    pub first_invalid: Option<RecordFormatError>,
    /// Bytes of the file read so far.
    pub bytes_read: u64,
    /// Set on the last chunk.
    pub end: Option<ReadEnd>,
    /// Those of the whole file, on the last chunk.
    pub time_warnings: Vec<String>,
}

/// Why reading ended.
#[derive(Debug)]
pub enum ReadEnd {
    /// The end of the file, with notes about content that is not a record, such as a row of totals.
    EndOfFile(Vec<String>),
    InvalidRecord(RejectedRecord),
    /// With the line of its record, or 0 if it is about the whole file.
    Doubt(u64, Box<WriteDoubt>),
    Unreadable(io::Error),
}

/// Selects which records of a file are imported, and into which partition.
#[derive(Clone, Default)]
pub struct ImportSelection {
    /// The positions of the records to leave out.
    pub already_sent: AlreadySent,
    /// Skips invalid records, as long as reading can continue after them.
    pub skip_wrong: bool,
    /// Overrides the partitions that the file names.
    pub partition: Option<PartitionIndex>,
    /// A record that exceeds these limits is invalid.
    pub limits: Option<TopicLimits>,
    /// So is a record that this cannot encode, and its doubt ends the reading. `None` leaves all that to the caller.
    pub preparer: Option<RecordPreparer>,
}

impl ImportSelection {
    /// The selection for an import whose `reading` has been detected.
    ///
    /// # Errors
    /// The plan's `already_sent` is invalid.
    pub fn for_import(
        plan: &ImportPlan,
        mut limits: TopicLimits,
        preparer: RecordPreparer,
    ) -> Result<ImportSelection, Failure> {
        limits.compression = plan.settings.compression;
        limits.name_column_options(plan);
        Ok(ImportSelection {
            already_sent: AlreadySent::of_import(plan)?,
            skip_wrong: plan.skip_wrong,
            partition: match plan.settings.partition {
                PartitionBy::Fixed(partition) => Some(partition),
                PartitionBy::Automatic => None,
            },
            limits: Some(limits),
            preparer: Some(preparer),
        })
    }

    /// The second stage: encodes and checks the records of a chunk.
    pub fn prepare_chunk<Records: Default + Extend<(u64, FileRecord)>>(
        &self,
        parsed: ParsedChunk,
    ) -> PreparedChunk<Records> {
        let mut chunk = RecordChunk::<Records> {
            bytes_read: parsed.bytes_read,
            end: parsed.end,
            ..RecordChunk::default()
        };
        let mut time_warnings = TimeWarnings::for_part_of_file();
        let mut named_partitions = Vec::new();

        for (position, record) in parsed.records {
            let record = record.map_err(|error| ReadEnd::InvalidRecord(error.into()));
            let prepared = record.and_then(|mut record| {
                let named = record.partition;
                self.prepare(&mut record, &mut time_warnings)?;
                if self.partition.is_none() {
                    named_partitions.extend(named.map(|partition| (record.key.clone(), partition)));
                }
                Ok(record)
            });

            match prepared {
                Ok(record) => chunk.records.extend([(position, record)]),
                Err(ReadEnd::InvalidRecord(rejected))
                    if may_skip(self.skip_wrong, &rejected.error) =>
                {
                    chunk.invalid_count += 1;
                    chunk.first_invalid.get_or_insert(rejected.error);
                }
                Err(end) => {
                    chunk.end = Some(end);
                    break;
                }
            }
        }
        PreparedChunk {
            chunk,
            time_warnings,
            named_partitions,
        }
    }

    /// Encodes and checks a record.
    fn prepare(&self, record: &mut FileRecord, notes: &mut TimeWarnings) -> Result<(), ReadEnd> {
        record.partition = self.partition.or(record.partition);
        let prepared = self
            .preparer
            .as_ref()
            .map(|preparer| preparer.prepare(record, notes));
        let doubt = match prepared {
            Some(Err(RecordRefusal::EncodingFailed(kind, error))) => {
                let name = Box::new(kind.into());
                return Err(ReadEnd::InvalidRecord(RejectedRecord { name, error }));
            }
            Some(Err(RecordRefusal::Doubt(doubt))) => Some(doubt),
            _ => None,
        };

        // No option that settles a doubt helps a record that the broker would reject.
        if let Some(limits) = &self.limits {
            limits.check(record).map_err(ReadEnd::InvalidRecord)?;
        }
        doubt.map_or(Ok(()), |doubt| Err(ReadEnd::Doubt(record.line, doubt)))
    }
}

/// Reads one file in chunks.
pub struct ChunkReader {
    pub parser: ChunkParser,
    pub selection: ImportSelection,
    pub joiner: ChunkJoiner,
}

impl ChunkReader {
    pub fn new(file: File, reader: RecordReader, mut selection: ImportSelection) -> ChunkReader {
        let parser = ChunkParser {
            file,
            reader,
            already_sent: std::mem::take(&mut selection.already_sent),
            skip_wrong: selection.skip_wrong,
            position: 0,
            buffer: vec![0; READ_BYTES],
            bytes_read: 0,
            has_more: false,
            is_at_end: false,
            has_ended: false,
        };
        let preparer = selection.preparer.as_ref();
        let joiner = ChunkJoiner {
            time_warnings: TimeWarnings::default(),
            named_keys: preparer.map(RecordPreparer::named_keys).unwrap_or_default(),
            highest_partition: None,
        };
        ChunkReader {
            parser,
            selection,
            joiner,
        }
    }

    /// Reads the next chunk of records, each after its position. The last one has an `end`.
    pub fn next_chunk<Records: Default + Extend<(u64, FileRecord)>>(
        &mut self,
    ) -> RecordChunk<Records> {
        let prepared = self.selection.prepare_chunk(self.parser.parse_chunk());
        self.joiner.join(&self.selection, prepared)
    }
}

/// The records of a chunk as the file has them, each after its position. Their errors may be skipped.
pub struct ParsedChunk {
    records: Vec<(u64, Result<FileRecord, RecordFormatError>)>,
    bytes_read: u64,
    end: Option<ReadEnd>,
}

/// A chunk, with what it adds to the findings about the whole file.
pub struct PreparedChunk<Records = PackedRecords> {
    chunk: RecordChunk<Records>,
    time_warnings: TimeWarnings,
    /// The partitions that the file names, each after its record's key.
    named_partitions: Vec<(Option<Vec<u8>>, PartitionIndex)>,
}

/// The last stage: judges what only several chunks show.
pub struct ChunkJoiner {
    time_warnings: TimeWarnings,
    /// The keys whose partitions the file names, and that have not been checked yet.
    named_keys: NamedKeySample,
    highest_partition: Option<PartitionIndex>,
}

impl ChunkJoiner {
    /// Takes the chunks in the order of the file.
    pub fn join<Records>(
        &mut self,
        selection: &ImportSelection,
        prepared: PreparedChunk<Records>,
    ) -> RecordChunk<Records> {
        let mut chunk = prepared.chunk;
        self.time_warnings.merge(prepared.time_warnings);

        // These records come before the one that may have ended the chunk, so their doubt comes first too.
        let mut checked = self.add_named_partitions(selection, &prepared.named_partitions);
        if checked.is_ok() && matches!(chunk.end, Some(ReadEnd::EndOfFile(_))) {
            checked = self.check_named_keys(selection);
        }
        if let Err(doubt) = checked {
            chunk.end = Some(doubt);
        }

        if chunk.end.is_some() {
            chunk.time_warnings = self.time_warnings.counted();
        }
        chunk
    }

    fn add_named_partitions(
        &mut self,
        selection: &ImportSelection,
        named_partitions: &[(Option<Vec<u8>>, PartitionIndex)],
    ) -> Result<(), ReadEnd> {
        // A missing topic gets its number of partitions from the whole file, so only the end can judge its keys.
        let limits = selection.limits.as_ref();
        let is_created = limits.is_some_and(TopicLimits::is_created_by_write);

        for (key, partition) in named_partitions {
            self.named_keys.add(key.as_deref(), Some(*partition));
            self.highest_partition = self.highest_partition.max(Some(*partition));
            if self.named_keys.is_full() && !is_created {
                self.check_named_keys(selection)?;
            }
        }
        Ok(())
    }

    fn check_named_keys(&mut self, selection: &ImportSelection) -> Result<(), ReadEnd> {
        let Some(preparer) = &selection.preparer else {
            return Ok(());
        };
        let limits = selection.limits.as_ref().zip(self.highest_partition);
        let partitions = limits.and_then(|(limits, highest)| limits.partitions_after(highest));

        let keys = std::mem::replace(&mut self.named_keys, preparer.named_keys());
        match preparer.check_named(&keys, partitions) {
            Some(doubt) => Err(ReadEnd::Doubt(0, Box::new(doubt))),
            None => Ok(()),
        }
    }
}

/// The first stage: turns the file's bytes into records.
pub struct ChunkParser {
    file: File,
    reader: RecordReader,
    already_sent: AlreadySent,
    skip_wrong: bool,
    /// The records so far. Invalid ones count too, because another run may judge them differently.
    position: u64,
    buffer: Vec<u8>,
    bytes_read: u64,
    /// The reader has records left that did not fit into the last chunk.
    has_more: bool,
    is_at_end: bool,
    has_ended: bool,
}

impl ChunkParser {
    /// Whether it has returned its last chunk.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    pub fn parse_chunk(&mut self) -> ParsedChunk {
        let fed = if self.has_more { Ok(()) } else { self.feed() };
        let mut chunk = ParsedChunk {
            records: Vec::new(),
            bytes_read: self.bytes_read,
            end: fed.err().map(ReadEnd::Unreadable),
        };

        let mut bytes = 0;
        while chunk.end.is_none() && bytes < CHUNK_BYTES {
            let Some(next) = self.reader.next() else {
                if self.is_at_end {
                    chunk.end = Some(ReadEnd::EndOfFile(self.reader.left_out().to_vec()));
                }
                break;
            };
            bytes += size_of::<FileRecord>() + next.as_ref().map_or(0, FileRecord::bytes);
            let position = self.position + self.reader.placeholders();
            self.position += 1;

            match next {
                Ok(_) if self.already_sent.contains(None, position) => {}
                Err(error) if !may_skip(self.skip_wrong, &error) || self.reader.has_failed() => {
                    chunk.end = Some(ReadEnd::InvalidRecord(error.into()));
                }
                next => chunk.records.push((position, next)),
            }
        }

        self.has_more = bytes >= CHUNK_BYTES;
        self.has_ended = chunk.end.is_some();
        chunk
    }

    fn feed(&mut self) -> io::Result<()> {
        let bytes = loop {
            match self.file.read(&mut self.buffer) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                read => break read?,
            }
        };
        match bytes {
            0 => self.reader.finish(),
            _ => self.reader.feed(&self.buffer[..bytes]),
        }
        self.bytes_read += bytes as u64;
        self.is_at_end = bytes == 0;
        Ok(())
    }
}

fn may_skip(skip_wrong: bool, error: &RecordFormatError) -> bool {
    skip_wrong && error.setting.is_none()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use klar_model::{FileFormat, FileReadSettings};

    use super::*;

    #[test]
    fn an_invalid_record_does_not_move_the_positions_after_it() {
        for (second, positions) in [
            (r#"{"value":"b"}"#, &[1, 3][..]),
            (r#"{"value":"#, &[3]),
            (crate::PLACEHOLDER_LINE, &[3]),
        ] {
            let lines = [
                r#"{"value":"a"}"#,
                second,
                r#"{"value":"c"}"#,
                r#"{"value":"d"}"#,
            ];
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(lines.join("\n").as_bytes()).unwrap();
            file.rewind().unwrap();

            let reader = RecordReader::new(&FileReadSettings {
                format: Some(FileFormat::JsonLines),
                ..FileReadSettings::default()
            });
            let selection = ImportSelection {
                already_sent: AlreadySent::from_iter([(None, 0..1), (None, 2..3)]),
                skip_wrong: true,
                ..ImportSelection::default()
            };
            let mut chunks = ChunkReader::new(file, reader, selection);

            let mut read = Vec::new();
            loop {
                let chunk = chunks.next_chunk::<Vec<(u64, FileRecord)>>();
                read.extend(chunk.records.iter().map(|(position, _)| *position));
                if chunk.end.is_some() {
                    break;
                }
            }
            assert_eq!(read, positions, "{second}");
        }
    }
}
