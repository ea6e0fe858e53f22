//! Reads what is needed before a frame can be decoded: a request's header, and a response in one piece.

use bytes::Bytes;
use klar_protocol::records::{BatchHeader, batches};
use klar_protocol::{ApiKey, Item, WireReader, apis, request, response};

/// How much of a frame's start is kept and shown as bytes.
pub(crate) const SHOWN_FRAME_BYTES: usize = 4 * 1024;
const LENGTH_PREFIX_BYTES: usize = 4;
/// No API key or version is this high. Text, such as a raw SASL token, gives higher numbers.
const MAX_HEADER_NUMBER: i16 = 255;

/// The part of a request's header that every API has, including those that klar does not know.
#[derive(Debug)]
pub(crate) struct RequestStart {
    pub api_code: i16,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: String,
    /// The position after the client id.
    pub end: usize,
}

impl RequestStart {
    /// `None` if the frame does not start like a request.
    pub fn read(frame: &Bytes) -> Option<RequestStart> {
        let mut reader = WireReader::new(frame.clone());
        let mut number = || {
            let number = reader.i16().ok()?;
            (0..=MAX_HEADER_NUMBER).contains(&number).then_some(number)
        };
        Some(RequestStart {
            api_code: number()?,
            version: number()?,
            correlation_id: reader.i32().ok()?,
            client_id: reader.nullable_string(true).ok()?.unwrap_or_default(),
            end: reader.position(),
        })
    }

    pub fn format(&self) -> Option<MessageFormat> {
        let api = ApiKey::from_code(self.api_code)?;
        let version = self.version;
        Some(MessageFormat { api, version })
    }
}

/// The API and version of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MessageFormat {
    pub api: ApiKey,
    pub version: i16,
}

impl MessageFormat {
    pub fn is_flexible(self) -> bool {
        apis::api(self.api).is_flexible(self.version)
    }

    /// Whether the response has record batches.
    pub fn is_fetch(self) -> bool {
        matches!(self.api, ApiKey::Fetch | ApiKey::ShareFetch)
    }

    /// The format of the response to a request in this format.
    pub fn of_response(mut self) -> MessageFormat {
        if self.api == ApiKey::ApiVersions {
            self.version = apis::api_versions_response_version(self.version);
        }
        self
    }

    pub fn decode_request<T: Item>(self, frame: &Bytes) -> Option<T> {
        let mut reader = WireReader::new(frame.clone());
        request::decode_header(&mut reader).ok()?;
        self.decode_body(&mut reader)
    }

    pub fn decode_response<T: Item>(self, frame: &Bytes) -> Option<T> {
        let mut reader = WireReader::new(frame.clone());
        response::decode_header(&mut reader, self.api, self.version).ok()?;
        self.decode_body(&mut reader)
    }

    fn decode_body<T: Item>(self, reader: &mut WireReader) -> Option<T> {
        let api = apis::api(self.api);
        reader
            .begin(self.version, api.min, api.max, api.flexible_from)
            .ok()?;
        T::decode(reader, self.version).ok()
    }
}

/// Joins the parts of a response, without the length prefix.
///
/// The large parts of a fetch response are record batches, often in a mapped file. Only their headers and the start of
/// the frame are copied, and the rest reads as zeros.
pub fn join_response(parts: &[Bytes], is_fetch: bool) -> Bytes {
    let without_prefix = |frame: &Bytes| frame.slice(LENGTH_PREFIX_BYTES.min(frame.len())..);
    if let [only] = parts {
        return without_prefix(only);
    }
    let mut joined = vec![0; parts.iter().map(Bytes::len).sum()];
    let mut at = 0;
    for part in parts {
        let target = &mut joined[at..at + part.len()];
        let copied = if is_fetch && copy_batch_headers(part, target) {
            let shown = (LENGTH_PREFIX_BYTES + SHOWN_FRAME_BYTES).saturating_sub(at);
            shown.min(part.len())
        } else {
            part.len()
        };
        target[..copied].copy_from_slice(&part[..copied]);
        at += part.len();
    }
    without_prefix(&joined.into())
}

/// Returns whether `part` consists of whole batches.
fn copy_batch_headers(part: &[u8], target: &mut [u8]) -> bool {
    let mut at = 0;
    for batch in batches(part) {
        let Ok(batch) = batch else { return false };
        let header = at..at + BatchHeader::BYTES;
        target[header.clone()].copy_from_slice(&part[header]);
        at += batch.bytes().len();
    }
    true
}
