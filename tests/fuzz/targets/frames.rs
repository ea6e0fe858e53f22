//! Whole frames as a broker takes them: header, then the body the header names.
#![no_main]

use bytes::Bytes;
use klar_fuzz::{EVERY, within_budget};
use klar_protocol::request::decode_header;
use klar_protocol::{ApiKey, WireReader, apis, response};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let whole = Bytes::copy_from_slice(input);
    within_budget(input.len(), || {
        let mut reader = WireReader::new(whole.clone());
        let Ok(header) = decode_header(&mut reader) else {
            return;
        };
        let body = whole.slice(reader.position()..);
        if header.api_key == ApiKey::ApiVersions && !header.is_version_supported() {
            assert_eq!(apis::api_versions_response_version(header.api_version), 0);
            return;
        }
        let key = header.api_key as i16;
        let request = EVERY.iter().find(|message| message.key == key);
        let request = request.expect("every key has a request");
        let _ = (request.decode)(body, header.api_version);
        let _ = response::decode_header(
            &mut WireReader::new(whole.clone()),
            header.api_key,
            header.api_version,
        );
    });
});
