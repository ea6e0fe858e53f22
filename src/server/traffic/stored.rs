//! The copy of a frame that the log keeps: without secrets, and without record data beyond the frame's start.

use std::ops::Range;

use bytes::Bytes;
use klar_protocol::records::{BatchHeader, batches};

use crate::frame::SHOWN_FRAME_BYTES;
use crate::secrets::FrameSecrets;

/// The most that is kept of one frame. Fields beyond it are lost.
pub(crate) const MAX_STORED_FRAME_BYTES: usize = 64 * 1024;
/// How many batches of a partition keep their header.
pub(crate) const MAX_STORED_BATCH_HEADERS: usize = 8;

/// The content of a `records` field.
#[derive(Debug, Clone)]
pub(crate) struct RecordsField {
    pub range: Range<usize>,
    pub batches: u64,
    pub records: u64,
}

#[derive(Debug)]
pub(crate) struct StoredFrame {
    /// The length of the whole frame.
    pub length: usize,
    /// The copy covers the frame up to here.
    pub end: usize,
    /// The frame up to `end`, without the `gaps`.
    bytes: Vec<u8>,
    /// The record data that was left out, in order.
    gaps: Vec<Range<usize>>,
    pub secrets: FrameSecrets,
    pub records: Vec<RecordsField>,
}

impl StoredFrame {
    /// `records` must be in the order of the frame.
    pub fn new(
        frame: &Bytes,
        secrets: FrameSecrets,
        mut records: Vec<RecordsField>,
    ) -> StoredFrame {
        let mut gaps = Vec::new();
        let mut omitted = 0;
        for gap in records.iter().flat_map(|field| record_data(frame, field)) {
            if gap.start - omitted >= MAX_STORED_FRAME_BYTES {
                break;
            }
            omitted += gap.len();
            gaps.push(gap);
        }
        let end = frame.len().min(omitted + MAX_STORED_FRAME_BYTES);
        let mut bytes = Vec::with_capacity(end - omitted);
        let rest = secrets.hidden_from.map(|from| from..frame.len());
        for run in runs(&gaps, end) {
            let at = bytes.len();
            bytes.extend_from_slice(&frame[run.clone()]);
            for secret in secrets.values.iter().chain(&rest) {
                let (from, to) = (secret.start.max(run.start), secret.end.min(run.end));
                if from < to {
                    bytes[at + from - run.start..at + to - run.start].fill(b'*');
                }
            }
        }
        records.retain(|field| field.range.end <= end);
        records.shrink_to_fit();
        StoredFrame {
            length: frame.len(),
            end,
            bytes,
            gaps,
            secrets,
            records,
        }
    }

    pub fn shown_bytes(&self) -> &[u8] {
        &self.bytes[..self.bytes.len().min(SHOWN_FRAME_BYTES)]
    }

    /// The frame as far as its fields can be decoded, with zeros for the record data that was left out.
    pub fn restore(&self) -> Bytes {
        let mut frame = vec![0; self.end];
        let mut at = 0;
        for run in runs(&self.gaps, self.end) {
            frame[run.clone()].copy_from_slice(&self.bytes[at..at + run.len()]);
            at += run.len();
        }
        frame.truncate(self.secrets.hidden_from.unwrap_or(self.end));
        frame.into()
    }

    pub fn heap_bytes(&self) -> usize {
        let ranges = self.gaps.capacity() + self.secrets.values.capacity();
        self.bytes.capacity()
            + ranges * size_of::<Range<usize>>()
            + self.records.capacity() * size_of::<RecordsField>()
    }
}

/// The ranges up to `end` that lie between the gaps.
fn runs(gaps: &[Range<usize>], end: usize) -> impl Iterator<Item = Range<usize>> {
    let starts = [0].into_iter().chain(gaps.iter().map(|gap| gap.end));
    let ends = gaps.iter().map(|gap| gap.start).chain([end]);
    starts.zip(ends).map(|(start, end)| start..end)
}

/// The parts of a `records` field that need not be kept.
fn record_data(frame: &[u8], field: &RecordsField) -> Vec<Range<usize>> {
    let mut data = Vec::new();
    if field.range.end <= SHOWN_FRAME_BYTES {
        return data;
    }
    let mut at = field.range.start;
    let whole_batches = batches(&frame[field.range.clone()]).map_while(Result::ok);
    for batch in whole_batches.take(MAX_STORED_BATCH_HEADERS) {
        data.push(at + BatchHeader::BYTES..at + batch.bytes().len());
        at += batch.bytes().len();
    }
    data.push(at..field.range.end);
    for range in &mut data {
        range.start = range.start.max(SHOWN_FRAME_BYTES);
    }
    data.retain(|range| range.start < range.end);
    data
}
