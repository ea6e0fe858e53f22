//! A SHA-256 chain over the records of a partition. It depends on their order, not on their batches or offsets, and it
//! can be saved and continued.

use std::fmt;

use klar_files::FileRecord;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RecordDigest([u8; 32]);

impl RecordDigest {
    pub fn from_bytes(bytes: &[u8]) -> RecordDigest {
        let hash = digest(&SHA256, bytes);
        RecordDigest(hash.as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    pub fn add(&mut self, record: &FileRecord) {
        let mut bytes = self.0.to_vec();
        bytes.extend_from_slice(&record.timestamp_ms.unwrap_or(-1).to_be_bytes());
        let mut put = |part: Option<&[u8]>| {
            let length = part.map_or(-1, |part| part.len() as i32);
            bytes.extend_from_slice(&length.to_be_bytes());
            bytes.extend_from_slice(part.unwrap_or_default());
        };
        put(record.key.as_deref());
        put(record.value.as_deref());
        for (key, value) in &record.headers {
            put(Some(key));
            put(value.as_deref());
        }
        *self = RecordDigest::from_bytes(&bytes);
    }
}

impl fmt::Display for RecordDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}
