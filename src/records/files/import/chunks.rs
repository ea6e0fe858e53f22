//! Reads the records of a file in chunks of a limited size.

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
/// A chunk ends once its records have this many bytes. Records can be far larger than their rows, since each value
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
    file: File,
    reader: RecordReader,
    selection: ImportSelection,
    /// The position of the next record. Invalid ones count too, because another run may judge them differently.
    position: u64,
    time_warnings: TimeWarnings,
    /// The keys whose partitions the file names, and that have not been checked yet.
    named_keys: NamedKeySample,
    highest_partition: Option<PartitionIndex>,
    buffer: Vec<u8>,
    bytes_read: u64,
    /// The reader has records left that did not fit into the last chunk.
    has_more: bool,
    is_at_end: bool,
}

impl ChunkReader {
    pub fn new(file: File, reader: RecordReader, selection: ImportSelection) -> ChunkReader {
        ChunkReader {
            file,
            reader,
            named_keys: selection
                .preparer
                .as_ref()
                .map(RecordPreparer::named_keys)
                .unwrap_or_default(),
            highest_partition: None,
            selection,
            position: 0,
            time_warnings: TimeWarnings::default(),
            buffer: vec![0; READ_BYTES],
            bytes_read: 0,
            has_more: false,
            is_at_end: false,
        }
    }

    /// Reads the next chunk of records, each after its position. The last one has an `end`.
    pub fn next_chunk<Records: Default + Extend<(u64, FileRecord)>>(
        &mut self,
    ) -> RecordChunk<Records> {
        let fed = if self.has_more { Ok(()) } else { self.feed() };
        let mut chunk = RecordChunk::<Records> {
            bytes_read: self.bytes_read,
            end: fed.err().map(ReadEnd::Unreadable),
            ..RecordChunk::default()
        };
        let mut bytes = 0;
        while chunk.end.is_none() && bytes < CHUNK_BYTES {
            let Some(next) = self.reader.next() else {
                if self.is_at_end {
                    let end = self.check_named_keys().err();
                    chunk.end =
                        end.or_else(|| Some(ReadEnd::EndOfFile(self.reader.left_out().to_vec())));
                }
                break;
            };
            bytes += next.as_ref().map_or(0, FileRecord::bytes);
            let position = self.position + self.reader.placeholders();
            self.position += 1;
            if next.is_ok() && self.selection.already_sent.contains(None, position) {
                continue;
            }

            let next = next.map_err(|error| ReadEnd::InvalidRecord(error.into()));
            match next.and_then(|record| self.prepare(record)) {
                Ok(record) => chunk.records.extend([(position, record)]),
                Err(ReadEnd::InvalidRecord(rejected)) if self.may_skip(&rejected.error) => {
                    chunk.invalid_count += 1;
                    chunk.first_invalid.get_or_insert(rejected.error);
                }
                Err(end) => chunk.end = Some(end),
            }
        }
        self.has_more = bytes >= CHUNK_BYTES;
        if chunk.end.is_some() {
            chunk.time_warnings = self.time_warnings.counted();
        }
        chunk
    }

    fn may_skip(&self, error: &RecordFormatError) -> bool {
        self.selection.skip_wrong && error.setting.is_none() && !self.reader.has_failed()
    }

    fn prepare(&mut self, mut record: FileRecord) -> Result<FileRecord, ReadEnd> {
        let selection = &self.selection;
        let named = record.partition.filter(|_| selection.partition.is_none());
        selection.prepare(&mut record, &mut self.time_warnings)?;
        self.named_keys.add(record.key.as_deref(), named);
        self.highest_partition = self.highest_partition.max(named);

        // A missing topic gets its number of partitions from the whole file, so only the end can judge its keys.
        let is_created = selection
            .limits
            .as_ref()
            .is_some_and(TopicLimits::is_created_by_write);
        if self.named_keys.is_full() && !is_created {
            self.check_named_keys()?;
        }
        Ok(record)
    }

    fn check_named_keys(&mut self) -> Result<(), ReadEnd> {
        let Some(preparer) = &self.selection.preparer else {
            return Ok(());
        };
        let limits = self.selection.limits.as_ref().zip(self.highest_partition);
        let partitions = limits.and_then(|(limits, highest)| limits.partitions_after(highest));

        let keys = std::mem::replace(&mut self.named_keys, preparer.named_keys());
        match preparer.check_named(&keys, partitions) {
            Some(doubt) => Err(ReadEnd::Doubt(0, Box::new(doubt))),
            None => Ok(()),
        }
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
