//! Reads the records of a compressed batch from a decoder, one at a time.
//!
//! A whole record costs a buffer of its size, which grows as its bytes arrive. For a summary only the key of a large
//! record is kept, and the rest passes through a small buffer. Both end at the caller's limit for the batch.

use std::io::{self, Read};

use super::codec::OVER_LIMIT;
use super::varint::{MAX_VARLONG_BYTES, take_varint, take_varlong};
use super::{BatchError, BatchHeader, CompressionCodec, RecordSummary, RecordView};

/// Bytes taken from a decoder at a time.
const CHUNK_BYTES: usize = 16 * 1024;

/// The summary of a record of more than this many bytes is read without holding the record.
pub(super) const STREAMED_RECORD_BYTES: usize = 64 * 1024;

/// The buffer of a large record grows by this factor as its bytes arrive, never from the declared length alone.
const BUFFER_GROWTH: usize = 4;

/// A decoder, and a buffer with the bytes that came out of it and were not consumed yet.
pub(super) struct RecordDecompressor<'a> {
    codec: CompressionCodec,
    reader: Box<dyn Read + 'a>,
    buffer: Vec<u8>,
    /// Where the bytes in `buffer` begin that were not consumed yet.
    start: usize,
    /// The key of the last streamed record.
    key: Vec<u8>,
    consumed_bytes: u64,
    limit: u64,
    ended: bool,
}

impl<'a> RecordDecompressor<'a> {
    pub fn new(
        codec: CompressionCodec,
        compressed: &'a [u8],
        limit: usize,
    ) -> Result<Self, BatchError> {
        let reader = codec.decompress(compressed, limit);
        Ok(RecordDecompressor {
            codec,
            reader: reader.map_err(|_| BatchError::Unpack(codec))?,
            buffer: Vec::new(),
            start: 0,
            key: Vec::new(),
            consumed_bytes: 0,
            limit: limit as u64,
            ended: false,
        })
    }

    pub fn consumed_bytes(&self) -> u64 {
        self.consumed_bytes
    }

    pub fn is_empty(&mut self) -> Result<bool, BatchError> {
        Ok(self.fill(1)?.is_empty())
    }

    pub fn next_record(&mut self, batch: &BatchHeader) -> Result<RecordView<'_>, BatchError> {
        let (prefix, total) = self.peek_length()?;
        self.take_record(prefix, total, batch)
    }

    /// Checks the next record as [`Self::next_record`] does.
    pub fn next_summary(&mut self, batch: &BatchHeader) -> Result<RecordSummary<'_>, BatchError> {
        let (prefix, total) = self.peek_length()?;
        if total <= STREAMED_RECORD_BYTES {
            return Ok(self.take_record(prefix, total, batch)?.summary());
        }
        let end = self.consumed_bytes + total as u64;
        // The length is followed by one byte of attributes, which are unused.
        self.stream(prefix + 1, end, false)?;
        let timestamp_delta = self.take_number(end, take_varlong)?;
        let offset_delta = self.take_number(end, take_varint)?;
        self.key.clear();
        let key_bytes = self.stream_nullable(end, true)?;
        let value_bytes = self.stream_nullable(end, false)?;
        let header_count = self.take_number(end, take_varint)?;
        for _ in 0..u32::try_from(header_count).map_err(|_| BatchError::RecordLength)? {
            let name = self.stream_nullable(end, false)?;
            name.ok_or(BatchError::RecordLength)?;
            self.stream_nullable(end, false)?;
        }
        if self.consumed_bytes < end {
            return Err(BatchError::RecordExcess);
        }
        Ok(RecordSummary {
            offset: batch.offset_at(offset_delta),
            timestamp_ms: batch.timestamp_at(timestamp_delta),
            key: key_bytes.map(|_| &self.key[..]),
            value_bytes,
            short_value: &[],
        })
    }

    /// The bytes of the next record's length field, and of the whole record.
    fn peek_length(&mut self) -> Result<(usize, usize), BatchError> {
        let mut head = self.fill(MAX_VARLONG_BYTES)?;
        let available = head.len();
        let length = take_varint(&mut head)?;
        let prefix = available - head.len();
        let total = prefix + usize::try_from(length).map_err(|_| BatchError::RecordLength)?;
        let (bytes, limit) = (total as u64, self.limit);
        if bytes > limit {
            return Err(BatchError::RecordTooLarge { bytes, limit });
        }
        Ok((prefix, total))
    }

    fn take_record(
        &mut self,
        prefix: usize,
        total: usize,
        batch: &BatchHeader,
    ) -> Result<RecordView<'_>, BatchError> {
        if self.fill(total)?.len() < total {
            return Err(BatchError::RecordCut);
        }
        let from = self.start;
        self.consume(total);
        RecordView::parse(&self.buffer[from + prefix..from + total], total, batch)
    }

    /// Reads a varint of the record that ends when `end` bytes are consumed.
    fn take_number<T>(
        &mut self,
        end: u64,
        take: impl Fn(&mut &[u8]) -> Result<T, BatchError>,
    ) -> Result<T, BatchError> {
        let left = self.bytes_until(end);
        let head = self.fill(MAX_VARLONG_BYTES)?;
        let available = head.len().min(left);
        let mut head = &head[..available];
        let number = take(&mut head)?;
        let used = available - head.len();
        self.consume(used);
        Ok(number)
    }

    /// Passes over a field that begins with its length, and returns that length; `None` if the field is null.
    fn stream_nullable(&mut self, end: u64, is_key: bool) -> Result<Option<usize>, BatchError> {
        let length = match self.take_number(end, take_varint)? {
            -1 => return Ok(None),
            length => usize::try_from(length).map_err(|_| BatchError::RecordLength)?,
        };
        self.stream(length, end, is_key)?;
        Ok(Some(length))
    }

    /// Passes over bytes of a record. Only those of its key are kept.
    fn stream(&mut self, mut bytes: usize, end: u64, is_key: bool) -> Result<(), BatchError> {
        if bytes > self.bytes_until(end) {
            return Err(BatchError::RecordCut);
        }
        while bytes > 0 {
            let step = self.fill(1)?.len().min(bytes);
            if step == 0 {
                return Err(BatchError::RecordCut);
            }
            if is_key {
                let part = &self.buffer[self.start..self.start + step];
                self.key.extend_from_slice(part);
            }
            self.consume(step);
            bytes -= step;
        }
        Ok(())
    }

    fn bytes_until(&self, end: u64) -> usize {
        usize::try_from(end - self.consumed_bytes).unwrap_or(usize::MAX)
    }

    fn consume(&mut self, bytes: usize) {
        self.start += bytes;
        self.consumed_bytes += bytes as u64;
    }

    /// Brings at least `wanted` bytes into the buffer unless the input ends before; returns what is there.
    fn fill(&mut self, wanted: usize) -> Result<&[u8], BatchError> {
        if self.buffer.len() - self.start < wanted && self.start > 0 {
            self.buffer.drain(..self.start);
            self.start = 0;
        }
        while self.buffer.len() - self.start < wanted && !self.ended {
            let kept = self.buffer.len();
            if self.buffer.capacity() < kept + CHUNK_BYTES {
                let enough = self.start + wanted + CHUNK_BYTES;
                let capacity = enough.min(kept * BUFFER_GROWTH).max(kept + CHUNK_BYTES);
                self.buffer.reserve_exact(capacity - kept);
            }
            self.buffer.resize(kept + CHUNK_BYTES, 0);
            let read = self.reader.read(&mut self.buffer[kept..]);
            let read = read.map_err(|error| self.batch_error(&error));
            self.buffer.truncate(kept + *read.as_ref().unwrap_or(&0));
            self.ended = read? == 0;
            if self.consumed_bytes + (self.buffer.len() - self.start) as u64 > self.limit {
                return Err(BatchError::ExpandsTooMuch { limit: self.limit });
            }
        }
        Ok(&self.buffer[self.start..])
    }

    fn batch_error(&self, error: &io::Error) -> BatchError {
        match error.kind() {
            OVER_LIMIT => BatchError::ExpandsTooMuch { limit: self.limit },
            _ => BatchError::Unpack(self.codec),
        }
    }
}
