//! Reads the records of a file piece by piece: on the caller's thread, or on another one a few pieces ahead of the caller.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _, Seek as _};
use std::path::Path;

use klar_base::ids::PartitionIndex;
use klar_formats::{FileRecord, RecordReader, SAMPLE_BYTES, Wrong};
use klar_inspect::{ImportPlan, PartitionBy, shell_word};
use klar_system::open_regular;
use tokio::sync::mpsc;

use super::limits::{RecordRefusal, TopicLimits};

/// Bytes read at a time.
const READ_BYTES: usize = 256 * 1024;
/// A piece ends once its records have this many bytes. They can be far larger than their rows, since each value repeats the
/// names of the columns.
const PIECE_BYTES: usize = 4 * 1024 * 1024;
/// Pieces that wait to be taken.
const PIECES_AHEAD: usize = 4;

/// An open file at its start, and the bytes from which its format is detected.
pub struct OpenFile {
    pub file: File,
    pub bytes: u64,
    pub beginning: Vec<u8>,
    /// Whether `beginning` is all of it.
    pub is_whole: bool,
}

impl OpenFile {
    /// # Errors
    /// It cannot be read, or is not a regular file.
    pub fn open(path: &Path) -> io::Result<OpenFile> {
        let mut file = open_regular(path)?;
        let mut beginning = Vec::new();
        (&mut file)
            .take(SAMPLE_BYTES as u64)
            .read_to_end(&mut beginning)?;
        file.rewind()?;
        let bytes = file.metadata()?.len();
        let is_whole = bytes <= beginning.len() as u64;
        Ok(OpenFile {
            file,
            bytes,
            beginning,
            is_whole,
        })
    }
}

/// What the next bytes of a file held.
#[derive(Debug, Default)]
pub struct Piece {
    pub records: Vec<FileRecord>,
    /// How many were wrong and were left out, and the first of them.
    pub wrong: u64,
    pub first_wrong: Option<Wrong>,
    /// Bytes of the file read so far.
    pub read: u64,
    /// Why no piece follows.
    pub end: Option<End>,
}

/// Why reading ended.
#[derive(Debug)]
pub enum End {
    /// At the end of the file. What is no record, such as a row of totals, is named in sentences.
    Whole(Vec<String>),
    Wrong(RecordRefusal),
    Unreadable(io::Error),
}

/// Which records of a file are wanted, and where.
#[derive(Debug, Clone, Default)]
pub struct RecordSelection {
    /// Records to leave out at the beginning.
    pub skip: u64,
    /// Leave out what is wrong, as far as something can be read after it.
    pub skip_wrong: bool,
    /// Overrides the partitions that the file names.
    pub partition: Option<PartitionIndex>,
    /// A record beyond these is wrong.
    pub limits: Option<TopicLimits>,
}

impl RecordSelection {
    /// The records that an import sends. Its `reading` is the one that was detected.
    pub fn of_import(plan: &ImportPlan, mut limits: TopicLimits) -> RecordSelection {
        limits.compression = plan.settings.compression;
        let columns = plan.reading.columns.as_deref().unwrap_or_default();
        limits.name_columns(columns, |kind, names| {
            let options = names
                .iter()
                .map(|name| format!("--{kind}-column {}", shell_word(name)));
            options.collect::<Vec<_>>().join(" ")
        });
        RecordSelection {
            skip: plan.skip,
            skip_wrong: plan.skip_wrong,
            partition: match plan.settings.partition {
                PartitionBy::Fixed(partition) => Some(partition),
                PartitionBy::Automatic => None,
            },
            limits: Some(limits),
        }
    }

    fn select(&mut self, mut record: FileRecord) -> Result<Option<FileRecord>, RecordRefusal> {
        record.partition = self.partition.or(record.partition);
        // `skip` continues an earlier import, which did not count the wrong records that it left out.
        if let Some(limits) = self
            .limits
            .as_ref()
            .filter(|_| self.skip == 0 || self.skip_wrong)
        {
            limits.check(&record)?;
        }
        let is_wanted = self.skip == 0;
        self.skip = self.skip.saturating_sub(1);
        Ok(is_wanted.then_some(record))
    }
}

/// The pieces of one file.
pub struct PieceReader {
    file: File,
    reader: RecordReader,
    selection: RecordSelection,
    buffer: Vec<u8>,
    read: u64,
    /// The reader has records left that the last piece had no room for.
    has_more: bool,
    is_at_end: bool,
}

impl PieceReader {
    pub fn new(file: File, reader: RecordReader, selection: RecordSelection) -> PieceReader {
        PieceReader {
            file,
            reader,
            selection,
            buffer: vec![0; READ_BYTES],
            read: 0,
            has_more: false,
            is_at_end: false,
        }
    }

    /// Reads on another thread, until the last piece or until the receiver is dropped.
    pub fn spawn(mut self) -> io::Result<mpsc::Receiver<Piece>> {
        let (pieces, taken) = mpsc::channel(PIECES_AHEAD);
        let work = move || {
            loop {
                let piece = self.next_piece();
                let is_last = piece.end.is_some();
                // Nobody takes it when the transfer was cancelled.
                if pieces.blocking_send(piece).is_err() || is_last {
                    return;
                }
            }
        };
        std::thread::Builder::new()
            .name("read records".into())
            .spawn(work)?;
        Ok(taken)
    }

    /// The last piece has an `end`.
    pub fn next_piece(&mut self) -> Piece {
        let fed = if self.has_more { Ok(()) } else { self.feed() };
        let mut piece = Piece {
            read: self.read,
            end: fed.err().map(End::Unreadable),
            ..Piece::default()
        };
        let mut bytes = 0;
        while piece.end.is_none() && bytes < PIECE_BYTES {
            let Some(next) = self.reader.next() else {
                piece.end = self
                    .is_at_end
                    .then(|| End::Whole(self.reader.left_out().to_vec()));
                break;
            };
            bytes += next.as_ref().map_or(0, FileRecord::bytes);
            let next = next.map_err(RecordRefusal::from);
            match next.and_then(|record| self.selection.select(record)) {
                Ok(record) => piece.records.extend(record),
                Err(refusal) if self.selection.skip_wrong && !self.reader.has_failed() => {
                    piece.wrong += 1;
                    piece.first_wrong.get_or_insert(refusal.wrong);
                }
                Err(refusal) => piece.end = Some(End::Wrong(refusal)),
            }
        }
        self.has_more = bytes >= PIECE_BYTES;
        piece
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
        self.read += bytes as u64;
        self.is_at_end = bytes == 0;
        Ok(())
    }
}
