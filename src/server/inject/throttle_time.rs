//! Reads and sets `throttle_time_ms` in the encoded response of any API (KIP-219).

use bytes::Bytes;
use klar_protocol::{ApiKey, WireReader, apis, response};

use crate::message::field_position;

const LENGTH_PREFIX_BYTES: usize = 4;

/// The throttle time in a response without its length prefix. Returns `None` if its version has none.
pub fn throttle_time_ms(api: ApiKey, version: i16, frame: &Bytes) -> Option<i32> {
    let bytes = frame.get(throttle_time_position(api, version, frame)?..)?;
    bytes.first_chunk().copied().map(i32::from_be_bytes)
}

/// A copy of a response with this throttle time. Both have a length prefix. Returns `None` if its version has no throttle time.
pub fn with_throttle_time(
    api: ApiKey,
    version: i16,
    parts: &[Bytes],
    throttle_time_ms: i32,
) -> Option<Bytes> {
    let mut joined = parts.concat();
    let frame = joined.get_mut(LENGTH_PREFIX_BYTES..)?;
    let position = throttle_time_position(api, version, &Bytes::copy_from_slice(frame))?;
    *frame.get_mut(position..)?.first_chunk_mut()? = throttle_time_ms.to_be_bytes();
    Some(joined.into())
}

fn throttle_time_position(api: ApiKey, version: i16, frame: &Bytes) -> Option<usize> {
    let mut reader = WireReader::new(frame.clone());
    response::decode_header(&mut reader, api, version).ok()?;
    let schema = apis::api(api).response;
    field_position(reader, schema, version, "throttle_time_ms")
}
