//! Tests the codec with every message in every version: generated from the tables, truncated, with flipped bits and
//! false lengths, and compared with another implementation.
//!
//! `golden` writes bodies from the static field tables with a separate encoder, so a mistake in the generated code
//! cannot hide behind the same mistake here. `heap` counts what decoding allocates.

#![allow(clippy::unwrap_used)]

mod golden;
mod headers;
mod heap;
mod hostile;
mod records;
mod reference_impl;
mod round_trip;
mod seeds;
mod tree;

use bytes::Bytes;
use klar_protocol::apis::{self, ApiSpec};
use klar_protocol::fields::{FrameDirection, MessageSchema};
use klar_protocol::{ApiKey, DecodeError, RecordRanges, WireReader, WireWriter};

/// One request or response: how to take it apart and put it together again.
pub struct Message {
    pub name: &'static str,
    pub key: i16,
    pub side: FrameDirection,
    /// Decodes a body; the bytes left over.
    pub decode: fn(Bytes, i16) -> Result<usize, DecodeError>,
    /// Decodes a body and encodes what came out, twice, checking that both decode to the same.
    pub recode: fn(Bytes, i16) -> Bytes,
}

impl Message {
    pub fn api(&self) -> &'static ApiSpec {
        apis::api(ApiKey::from_code(self.key).expect("a key of the table"))
    }

    pub fn shape(&self) -> &'static MessageSchema {
        match self.side {
            FrameDirection::Request => self.api().request,
            FrameDirection::Response => self.api().response,
        }
    }

    pub fn versions(&self) -> std::ops::RangeInclusive<i16> {
        self.api().versions()
    }
}

macro_rules! side {
    (request) => {
        FrameDirection::Request
    };
    (response) => {
        FrameDirection::Response
    };
}

macro_rules! rows {
    ($(($module:ident, $name:ident, $key:literal, $side:ident))*) => {
        /// Every request and response there is.
        pub static EVERY: &[Message] = &[$(Message {
            name: stringify!($name),
            key: $key,
            side: side!($side),
            decode: |bytes, version| {
                let mut reader = WireReader::new(bytes);
                klar_protocol::messages::$module::$name::decode(&mut reader, version)?;
                Ok(reader.remaining())
            },
            recode: |bytes, version| {
                use klar_protocol::messages::$module::$name;
                let decode = |bytes| $name::decode(&mut WireReader::new(bytes), version).unwrap();
                let first = decode(bytes);
                let mut writer = WireWriter::new();
                first.encode(&mut writer, version).unwrap();
                let again = writer.finish_value();
                assert_eq!(decode(again.clone()), first);
                again
            },
        }),*];
    };
}
klar_protocol::every_message!(rows);

/// A value found inside records: decodes and encodes it, checking that nothing is left over.
pub struct RecordValue {
    pub name: &'static str,
    pub recode: fn(Bytes, i16) -> Bytes,
}

macro_rules! values {
    ($(($module:ident, $name:ident))*) => {
        /// Every record value there is.
        pub static VALUES: &[RecordValue] = &[$(RecordValue {
            name: stringify!($name),
            recode: |bytes, version| {
                let mut reader = WireReader::new(bytes);
                let value = klar_protocol::messages::$module::$name::decode(&mut reader, version);
                assert_eq!(reader.remaining(), 0);
                let mut writer = WireWriter::new();
                value.unwrap().encode(&mut writer, version).unwrap();
                writer.finish_value()
            },
        }),*];
    };
}
klar_protocol::every_value!(values);

/// A frame's parts as one piece.
pub fn joined(parts: Vec<Bytes>) -> Bytes {
    RecordRanges::from(parts).joined()
}
