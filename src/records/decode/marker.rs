//! Finds where a record names its schema: byte 0 and an id, or byte 1 and a GUID, in the payload or in a header.

use klar_model::{RecordPart, SchemaQuery};

use crate::RecordInput;

/// Registries count from 1 or from 100,001, so a larger id is probably no id.
const MAX_PLAUSIBLE_ID: i32 = 0x00ff_ffff;

/// Where a record names the schema of its key or value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaMarker {
    /// An id or a GUID.
    pub query: SchemaQuery,
    /// The header that has the marker, by position; `None` if the payload begins with it.
    pub header: Option<usize>,
    /// The length of the magic byte and the id or GUID. Protobuf's message indexes follow them.
    pub len: usize,
}

impl SchemaMarker {
    /// Whether a long or arbitrary binary data could well begin with these bytes.
    pub fn is_doubtful(&self, payload: &[u8]) -> bool {
        let is_plausible_id = matches!(self.query, SchemaQuery::Id(..=MAX_PLAUSIBLE_ID));
        self.header.is_none() && (payload.len() == 8 || !is_plausible_id)
    }
}

/// The header in which a serializer may put the marker.
pub fn schema_id_header(part: RecordPart) -> &'static str {
    match part {
        RecordPart::Key => "__key_schema_id",
        RecordPart::Value => "__value_schema_id",
    }
}

/// Finds what looks like a schema marker. Only a registry can say whether it is one.
pub fn schema_marker(record: &RecordInput<'_>, part: RecordPart) -> Option<SchemaMarker> {
    find_marker(record, part).map(|(marker, _)| marker)
}

/// The marker, and the payload or header value that begins with it.
pub fn find_marker<'a>(
    record: &RecordInput<'a>,
    part: RecordPart,
) -> Option<(SchemaMarker, &'a [u8])> {
    let payload = record.part(part)?;
    let header_name = schema_id_header(part).as_bytes();
    let marker = |header, bytes: &'a [u8]| {
        let (query, len) = parse_marker(bytes)?;
        Some((SchemaMarker { query, header, len }, bytes))
    };
    let headers = record.headers.iter().enumerate();
    let last = headers.filter(|(_, (name, _))| *name == header_name).last();
    let in_header = last.and_then(|(position, (_, value))| marker(Some(position), value?));
    in_header.or_else(|| marker(None, payload))
}

/// The id or GUID that the bytes begin with, and the length of the marker. Registries count ids from 1.
pub fn parse_marker(bytes: &[u8]) -> Option<(SchemaQuery, usize)> {
    match bytes.split_first()? {
        (0, rest) => {
            let id = i32::from_be_bytes(*rest.first_chunk()?);
            (id > 0).then_some((SchemaQuery::Id(id), 5))
        }
        (1, rest) => Some((SchemaQuery::Guid(*rest.first_chunk()?), 17)),
        _ => None,
    }
}
