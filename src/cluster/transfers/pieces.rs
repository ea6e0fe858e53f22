//! Reads the records of a file on another thread, a few pieces ahead of the caller.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _};

use tokio::sync::mpsc;

use crate::formats::{FileRecord, RecordReader, Wrong};
use crate::inspect::FileReading;

/// Bytes read at a time.
const READ_BYTES: usize = 256 * 1024;
/// Pieces that wait to be taken.
const PIECES_AHEAD: usize = 4;

/// What the next bytes of a file held.
#[derive(Debug, Default)]
pub struct Piece {
    pub records: Vec<FileRecord>,
    /// How many could not be read and were left out, and the first of them.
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
    Wrong(Wrong),
    Unreadable(io::Error),
}

/// Begins to read. `skip_wrong` leaves out what cannot become a record, as far as something can be read after it.
pub fn read(
    file: File,
    reading: &FileReading,
    skip_wrong: bool,
) -> io::Result<mpsc::Receiver<Piece>> {
    let mut reading = Reading {
        file,
        reader: RecordReader::new(reading),
        skip_wrong,
        read: 0,
    };
    let (pieces, taken) = mpsc::channel(PIECES_AHEAD);
    let work = move || {
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let piece = reading.next_piece(&mut buffer);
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

struct Reading {
    file: File,
    reader: RecordReader,
    skip_wrong: bool,
    read: u64,
}

impl Reading {
    fn next_piece(&mut self, buffer: &mut [u8]) -> Piece {
        let bytes = loop {
            match self.file.read(buffer) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => {
                    return Piece {
                        read: self.read,
                        end: Some(End::Unreadable(error)),
                        ..Piece::default()
                    };
                }
                Ok(bytes) => break bytes,
            }
        };
        match bytes {
            0 => self.reader.finish(),
            _ => self.reader.feed(&buffer[..bytes]),
        }
        self.read += bytes as u64;
        let mut piece = Piece {
            read: self.read,
            ..Piece::default()
        };
        while let Some(next) = self.reader.next() {
            match next {
                Ok(record) => piece.records.push(record),
                Err(wrong) if self.skip_wrong && !self.reader.has_failed() => {
                    piece.wrong += 1;
                    piece.first_wrong.get_or_insert(wrong);
                }
                Err(wrong) => {
                    piece.end = Some(End::Wrong(wrong));
                    return piece;
                }
            }
        }
        if bytes == 0 {
            piece.end = Some(End::Whole(self.reader.left_out().to_vec()));
        }
        piece
    }
}
