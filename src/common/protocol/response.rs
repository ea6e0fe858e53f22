//! The header of every response.
//!
//! Flexible versions add tagged fields, except for ApiVersions: its header never has them, because a client reads that
//! response before it knows which versions the broker supports (KIP-511).

use super::{ApiKey, DecodeError, WireReader, WireWriter, apis};

/// Writes the header of a response to `key` in `version`.
pub fn encode_header(writer: &mut WireWriter, key: ApiKey, version: i16, correlation_id: i32) {
    writer.i32(correlation_id);
    writer.set_flexible(has_tags(key, version));
    writer.no_tags();
}

/// Reads the header of a response to `key` in `version` and returns its correlation id.
///
/// # Errors
/// Malformed bytes.
pub fn decode_header(
    reader: &mut WireReader,
    key: ApiKey,
    version: i16,
) -> Result<i32, DecodeError> {
    let correlation_id = reader.i32()?;
    reader.set_flexible(has_tags(key, version));
    reader.skip_tags()?;
    Ok(correlation_id)
}

/// Whether the header of a response to `key` in `version` ends with tagged fields.
pub fn has_tags(key: ApiKey, version: i16) -> bool {
    key != ApiKey::ApiVersions && apis::api(key).is_flexible(version)
}
