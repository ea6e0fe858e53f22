//! Keys and values of internal topics: an int16 version, then a message in that version.

use bytes::Bytes;

use super::{EncodeError, WireReader, WireWriter};

/// The version, followed by what `body` writes.
pub fn encode_versioned(
    version: i16,
    body: impl FnOnce(&mut WireWriter) -> Result<(), EncodeError>,
) -> Result<Bytes, EncodeError> {
    let mut writer = WireWriter::new();
    body(&mut writer)?;
    let mut bytes = version.to_be_bytes().to_vec();
    bytes.extend_from_slice(&writer.finish_value());
    Ok(bytes.into())
}

/// The version and a reader of the message; `None` if the bytes are too short for a version.
pub fn split_version(bytes: &[u8]) -> Option<(i16, WireReader)> {
    let (version, rest) = bytes.split_first_chunk::<2>()?;
    let reader = WireReader::new(Bytes::copy_from_slice(rest));
    Some((i16::from_be_bytes(*version), reader))
}
