//! Records, read one after another from a batch's bytes.
//!
//! Compressed records are read one at a time (`decompressor`), so a batch that expands to gigabytes costs its reader a
//! decoder's window and its largest record, and ends at the caller's limit. A [`RecordSummary`] costs only the key.

use klar_base::ids::Offset;

use super::build::{nullable_bytes, put_nullable};
use super::decompressor::RecordDecompressor;
use super::varint::{put_varlong, take_varint, take_varlong, varlong_bytes};
use super::{BatchError, BatchHeader, CompressionCodec};

/// Export, search, copy, compaction and the record view decompress at most this much of one batch.
pub const MAX_DECOMPRESSED_BYTES: usize = 128 * 1024 * 1024;

/// A record header's key and value. Keys repeat and need not be UTF-8.
pub type HeaderSlice<'a> = (&'a [u8], Option<&'a [u8]>);

/// One record, borrowed from the bytes it was read from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordView<'a> {
    pub offset: Offset,
    /// Milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    /// `None` is a tombstone.
    pub value: Option<&'a [u8]>,
    /// Bytes of the record in the batch, uncompressed, its length field included.
    pub bytes: usize,
    header_count: i32,
    headers: &'a [u8],
}

/// A record without its headers, and without its value if that is too large to hold in memory just to read this.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordSummary<'a> {
    pub offset: Offset,
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    /// The length of the value; `None` is a tombstone.
    pub value_bytes: Option<usize>,
    /// The value, unless the record is so large that a decompressor would stream it; then this is empty.
    pub short_value: &'a [u8],
}

impl RecordSummary<'_> {
    /// The control type, if the record's batch is a control batch. `None` if its key is not a control key.
    pub fn control_type(&self) -> Option<ControlType> {
        let [_, _, number @ ..] = *self.key?.first_chunk::<4>()?;
        Some(ControlType::from_number(i16::from_be_bytes(number)))
    }
}

/// A record that owns its bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OwnedRecord {
    pub offset: Offset,
    pub timestamp_ms: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// The type of a control record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ControlType {
    Abort,
    Commit,
    LeaderChange,
    SnapshotHeader,
    SnapshotFooter,
    KRaftVersion,
    KRaftVoters,
    Unknown(i16),
}

impl ControlType {
    /// The number a control record's key carries.
    pub fn number(self) -> i16 {
        match self {
            ControlType::Abort => 0,
            ControlType::Commit => 1,
            ControlType::LeaderChange => 2,
            ControlType::SnapshotHeader => 3,
            ControlType::SnapshotFooter => 4,
            ControlType::KRaftVersion => 5,
            ControlType::KRaftVoters => 6,
            ControlType::Unknown(number) => number,
        }
    }

    fn from_number(number: i16) -> ControlType {
        [
            ControlType::Abort,
            ControlType::Commit,
            ControlType::LeaderChange,
            ControlType::SnapshotHeader,
            ControlType::SnapshotFooter,
            ControlType::KRaftVersion,
            ControlType::KRaftVoters,
        ]
        .into_iter()
        .find(|control| control.number() == number)
        .unwrap_or(ControlType::Unknown(number))
    }

    /// The key of a control record of this type: a version and the number.
    pub fn key(self) -> [u8; 4] {
        let [high, low] = self.number().to_be_bytes();
        [0, 0, high, low]
    }
}

impl<'a> RecordView<'a> {
    /// The headers in their order, duplicates included.
    pub fn headers(&self) -> RecordHeaders<'a> {
        RecordHeaders {
            left: self.header_count,
            bytes: self.headers,
        }
    }

    /// The control type, if the record's batch is a control batch. `None` if its key is not a control key.
    pub fn control_type(&self) -> Option<ControlType> {
        self.summary().control_type()
    }

    #[inline(always)]
    pub fn summary(&self) -> RecordSummary<'a> {
        RecordSummary {
            offset: self.offset,
            timestamp_ms: self.timestamp_ms,
            key: self.key,
            value_bytes: self.value.map(<[u8]>::len),
            short_value: match self.value {
                Some(value) if self.bytes <= super::decompressor::STREAMED_RECORD_BYTES => value,
                _ => &[],
            },
        }
    }

    /// A copy that outlives the batch.
    pub fn to_owned(&self) -> OwnedRecord {
        OwnedRecord {
            offset: self.offset,
            timestamp_ms: self.timestamp_ms,
            key: self.key.map(<[u8]>::to_vec),
            value: self.value.map(<[u8]>::to_vec),
            headers: self
                .headers()
                .map(|(key, value)| (key.to_vec(), value.map(<[u8]>::to_vec)))
                .collect(),
        }
    }

    /// Appends the record as it stands in a batch with this header, uncompressed.
    pub(super) fn encode(&self, batch: &BatchHeader, out: &mut Vec<u8>) {
        let timestamp_delta = self.timestamp_ms.wrapping_sub(batch.base_timestamp_ms);
        let offset_delta = self.offset - batch.base_offset;
        let header_count = i64::from(self.header_count);
        let length = 1
            + varlong_bytes(timestamp_delta)
            + varlong_bytes(offset_delta)
            + nullable_bytes(self.key)
            + nullable_bytes(self.value)
            + varlong_bytes(header_count)
            + self.headers.len();
        put_varlong(out, length as i64);
        out.push(0);
        put_varlong(out, timestamp_delta);
        put_varlong(out, offset_delta);
        put_nullable(out, self.key);
        put_nullable(out, self.value);
        put_varlong(out, header_count);
        out.extend_from_slice(self.headers);
    }

    /// Reads a record's fields from `body`, which is all that its length field counts.
    #[inline(always)]
    pub(super) fn parse(
        mut body: &'a [u8],
        bytes: usize,
        batch: &BatchHeader,
    ) -> Result<Self, BatchError> {
        let rest = &mut body;
        take_bytes(rest, 1)?;
        let timestamp_delta = take_varlong(rest)?;
        let offset_delta = take_varint(rest)?;
        let key = take_nullable(rest)?;
        let value = take_nullable(rest)?;
        let header_count = take_varint(rest)?;
        let headers = *rest;
        skip_headers(rest, header_count)?;
        if !rest.is_empty() {
            return Err(BatchError::RecordExcess);
        }
        Ok(RecordView {
            offset: batch.offset_at(offset_delta),
            timestamp_ms: batch.timestamp_at(timestamp_delta),
            key,
            value,
            bytes,
            header_count,
            headers,
        })
    }
}

/// Walks over the headers, so that reading them later cannot fail.
#[inline(always)]
fn skip_headers(rest: &mut &[u8], count: i32) -> Result<(), BatchError> {
    if count < 0 {
        return Err(BatchError::RecordLength);
    }
    for _ in 0..count {
        take_nullable(rest)?.ok_or(BatchError::RecordLength)?;
        take_nullable(rest)?;
    }
    Ok(())
}

#[inline(always)]
fn take_bytes<'a>(rest: &mut &'a [u8], count: usize) -> Result<&'a [u8], BatchError> {
    let (taken, left) = rest.split_at_checked(count).ok_or(BatchError::RecordCut)?;
    *rest = left;
    Ok(taken)
}

#[inline(always)]
fn take_nullable<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, BatchError> {
    match take_varint(rest)? {
        -1 => Ok(None),
        length => {
            let length = usize::try_from(length).map_err(|_| BatchError::RecordLength)?;
            take_bytes(rest, length).map(Some)
        }
    }
}

/// Iterates over a record's headers.
#[derive(Debug, Clone)]
pub struct RecordHeaders<'a> {
    left: i32,
    bytes: &'a [u8],
}

impl<'a> Iterator for RecordHeaders<'a> {
    type Item = HeaderSlice<'a>;

    fn next(&mut self) -> Option<HeaderSlice<'a>> {
        if self.left <= 0 {
            return None;
        }
        self.left -= 1;
        // The record's parser walked over these bytes: neither can be missing.
        let key = take_nullable(&mut self.bytes).ok()??;
        let value = take_nullable(&mut self.bytes).ok()?;
        Some((key, value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = usize::try_from(self.left).unwrap_or(0);
        (left, Some(left))
    }
}

impl ExactSizeIterator for RecordHeaders<'_> {}

/// Reads the records of one batch in order. Each borrows the reader until the next is asked for.
pub struct BatchRecordReader<'a> {
    batch: BatchHeader,
    /// Records not yet read; negative after the end.
    left: i32,
    source: RecordInput<'a>,
}

enum RecordInput<'a> {
    Plain(&'a [u8]),
    Compressed(RecordDecompressor<'a>),
}

impl<'a> BatchRecordReader<'a> {
    /// The value of `left` when there is nothing more to read.
    const ENDED: i32 = -1;

    pub(super) fn new(
        batch: BatchHeader,
        body: &'a [u8],
        limit: usize,
    ) -> Result<BatchRecordReader<'a>, BatchError> {
        let source = match batch.codec()? {
            CompressionCodec::None => RecordInput::Plain(body),
            codec => RecordInput::Compressed(RecordDecompressor::new(codec, body, limit)?),
        };
        Ok(BatchRecordReader {
            batch,
            left: batch.record_count,
            source,
        })
    }

    /// The next record; `None` after the last one. After an error there is nothing more to read.
    pub fn next_record(&mut self) -> Result<Option<RecordView<'_>>, BatchError> {
        if !self.advance()? {
            return Ok(None);
        }
        let record = match &mut self.source {
            RecordInput::Plain(rest) => take_record(rest, &self.batch),
            RecordInput::Compressed(decompressor) => decompressor.next_record(&self.batch),
        };
        if record.is_err() {
            self.left = Self::ENDED;
        }
        record.map(Some)
    }

    /// As [`Self::next_record`], for callers that need neither the value nor the headers.
    pub fn next_summary(&mut self) -> Result<Option<RecordSummary<'_>>, BatchError> {
        if !self.advance()? {
            return Ok(None);
        }
        let summary = match &mut self.source {
            RecordInput::Plain(rest) => {
                take_record(rest, &self.batch).map(|record| record.summary())
            }
            RecordInput::Compressed(decompressor) => decompressor.next_summary(&self.batch),
        };
        if summary.is_err() {
            self.left = Self::ENDED;
        }
        summary.map(Some)
    }

    /// Counts one record as read; false if none is left.
    #[inline]
    fn advance(&mut self) -> Result<bool, BatchError> {
        if self.left == 0 {
            self.left = Self::ENDED;
            if !self.source.is_empty()? {
                return Err(BatchError::BatchExcess);
            }
        }
        if self.left < 0 {
            return Ok(false);
        }
        self.left -= 1;
        Ok(true)
    }

    /// Passes each remaining record to `visit`, until one cannot be read or `visit` fails.
    ///
    /// Every produced record comes through here. Uncompressed ones are parsed in one inlined loop: a call and a
    /// returned record for each of them doubled the broker's own work on small records.
    pub(super) fn try_for_each(
        &mut self,
        mut visit: impl FnMut(&RecordSummary<'_>) -> Result<(), BatchError>,
    ) -> Result<(), BatchError> {
        if let RecordInput::Plain(mut rest) = self.source
            && self.left > 0
        {
            for _ in 0..std::mem::replace(&mut self.left, Self::ENDED) {
                visit(&take_record(&mut rest, &self.batch)?.summary())?;
            }
            (self.source, self.left) = (RecordInput::Plain(rest), 0);
        }
        while let Some(record) = self.next_summary()? {
            visit(&record)?;
        }
        Ok(())
    }

    /// Bytes the records take uncompressed, as far as they were read.
    pub fn uncompressed_bytes(&self, whole_body: usize) -> u64 {
        match &self.source {
            RecordInput::Plain(rest) => (whole_body - rest.len()) as u64,
            RecordInput::Compressed(decompressor) => decompressor.consumed_bytes(),
        }
    }
}

impl RecordInput<'_> {
    fn is_empty(&mut self) -> Result<bool, BatchError> {
        match self {
            RecordInput::Plain(rest) => Ok(rest.is_empty()),
            RecordInput::Compressed(decompressor) => decompressor.is_empty(),
        }
    }
}

#[inline(always)]
fn take_record<'a>(rest: &mut &'a [u8], batch: &BatchHeader) -> Result<RecordView<'a>, BatchError> {
    let before = rest.len();
    let length = usize::try_from(take_varint(rest)?).map_err(|_| BatchError::RecordLength)?;
    let body = take_bytes(rest, length)?;
    RecordView::parse(body, before - rest.len(), batch)
}
