//! Guesses one format for the keys of a topic. A single key says too little: the four bytes of a random integer are
//! sometimes text, and the eight of a long sometimes a plausible double.

use std::collections::{BTreeMap, BTreeSet};

use klar_model::RecordFormat;
use klar_protocol::records::murmur2;

use crate::cursor::ByteCursor;
use crate::primitive::{as_plain_text, guess_format};
use crate::protobuf::looks_like_protobuf;

/// The guess is final after this many records.
const MAX_SAMPLED_RECORDS: usize = 256;
/// Keys of eight bytes that seem to name more schemas than this are longs.
const MAX_KEY_SCHEMAS: usize = 8;

#[derive(Debug, Clone, Default)]
pub struct KeySample {
    records: usize,
    /// Each key counts once, because records may be sampled again when they are read.
    hashes: BTreeSet<u32>,
    /// How many keys suggest each format.
    counts: BTreeMap<RecordFormat, usize>,
    /// What the keys of eight bytes have in the place of a magic byte and a schema id.
    prefixes: BTreeSet<[u8; 5]>,
    /// The format that more than half of the keys suggest.
    format: Option<RecordFormat>,
    has_only_longs: bool,
}

impl KeySample {
    /// A sample whose result is known.
    pub fn decided(format: Option<RecordFormat>) -> KeySample {
        KeySample {
            records: MAX_SAMPLED_RECORDS,
            format,
            has_only_longs: format == Some(RecordFormat::Long),
            ..KeySample::default()
        }
    }

    pub fn is_full(&self) -> bool {
        self.records == MAX_SAMPLED_RECORDS
    }

    pub fn is_empty(&self) -> bool {
        self.hashes.is_empty()
    }

    /// Whether both samples make every key read the same.
    pub fn agrees_with(&self, other: &KeySample) -> bool {
        (self.format, self.has_only_longs) == (other.format, other.has_only_longs)
    }

    /// Makes two samples of a topic agree. The one with more keys wins, and else this one.
    pub fn share_with(&mut self, other: &mut KeySample) {
        if other.hashes.len() > self.hashes.len() {
            self.clone_from(other);
        } else if other.hashes.len() < self.hashes.len() || !self.agrees_with(other) {
            other.clone_from(self);
        }
    }

    /// Adds a key that is offered again and again while it is in view.
    pub fn add_if_new(&mut self, key: &[u8]) {
        if !self.hashes.contains(&murmur2(key)) {
            self.add(Some(key));
        }
    }

    pub fn add(&mut self, key: Option<&[u8]>) {
        if self.is_full() {
            return;
        }
        self.records += 1;
        let Some(key) = key.filter(|key| self.hashes.insert(murmur2(key))) else {
            return;
        };

        *self.counts.entry(guess_format(key)).or_default() += 1;
        self.prefixes
            .extend(key.first_chunk::<5>().filter(|_| key.len() == 8));

        let keys = self.hashes.len();
        let majority = self.counts.iter().find(|(_, count)| **count * 2 > keys);
        self.format = majority.map(|(format, _)| *format);
        self.has_only_longs =
            self.format == Some(RecordFormat::Long) && self.prefixes.len() > MAX_KEY_SCHEMAS;
    }

    /// Whether what looks like a schema id in this key is part of a number.
    pub fn rules_out_schema(&self, key: &[u8]) -> bool {
        self.has_only_longs && key.len() == 8
    }

    /// The topic's format, if it is binary and this key can have it.
    pub fn format_of(&self, key: &[u8]) -> Option<RecordFormat> {
        self.format.filter(|format| match format {
            RecordFormat::Integer => key.len() == 4,
            RecordFormat::Long | RecordFormat::Double => key.len() == 8,
            RecordFormat::Protobuf => looks_like_protobuf(ByteCursor::new(key, 0)),
            // Text that is longer than a number is no coincidence.
            RecordFormat::Bytes => key.len() <= 8 || as_plain_text(key).is_none(),
            _ => false,
        })
    }
}
