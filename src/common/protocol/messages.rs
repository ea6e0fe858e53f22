//! The messages, generated from `src/common/protocol/definitions/` by the build script in `src/common/protocol/codegen`.
//!
//! One module per API with its request and response, one per kind of record value. Fields have the names
//! and types of the definitions; `Default` gives the protocol's defaults, empty where it names none.

#![allow(clippy::all, clippy::pedantic, clippy::too_many_lines)]

mod prelude {
    pub use bytes::Bytes;
    pub use klar_base::ids::TopicId;

    pub(super) use super::super::codec::message;
    pub use super::super::{DecodeError, EncodeError, Item, RecordRanges, WireReader, WireWriter};
}

include!(concat!(env!("OUT_DIR"), "/messages.rs"));
