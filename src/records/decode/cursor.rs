//! Reads the integers and byte strings of Avro and Protobuf. Errors name the position in the whole payload.

use crate::sink::{FieldError, FieldResult};

#[derive(Debug, Clone, Copy, Default)]
pub struct ByteCursor<'a> {
    /// The payload from its first byte to the end of what this cursor may read.
    bytes: &'a [u8],
    at: usize,
}

impl<'a> ByteCursor<'a> {
    pub fn new(bytes: &'a [u8], at: usize) -> ByteCursor<'a> {
        let at = at.min(bytes.len());
        ByteCursor { bytes, at }
    }

    pub fn position(&self) -> usize {
        self.at
    }

    #[inline]
    pub fn rest(&self) -> &'a [u8] {
        &self.bytes[self.at..]
    }

    pub fn is_empty(&self) -> bool {
        self.at == self.bytes.len()
    }

    #[cold]
    pub fn error(&self, reason: impl std::fmt::Display) -> FieldError {
        FieldError::new(format!("{reason} at byte {}", self.at))
    }

    /// Splits off a cursor over the next `len` bytes.
    #[inline]
    pub fn take(&mut self, len: u64) -> FieldResult<ByteCursor<'a>> {
        if len > self.rest().len() as u64 {
            return Err(self.error("the data ends too early"));
        }
        let at = self.at;
        self.at += len as usize;
        let bytes = &self.bytes[..self.at];
        Ok(ByteCursor { bytes, at })
    }

    #[inline]
    pub fn array<const N: usize>(&mut self) -> FieldResult<[u8; N]> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N as u64)?.rest());
        Ok(array)
    }

    #[inline]
    pub fn varint(&mut self) -> FieldResult<u64> {
        const MAX_VARINT_BYTES: usize = 10;
        let mut value = 0;
        for (index, byte) in self.rest().iter().take(MAX_VARINT_BYTES).enumerate() {
            value |= u64::from(byte & 0x7f) << (7 * index);
            if byte & 0x80 == 0 {
                self.at += index + 1;
                return Ok(value);
            }
        }
        if self.rest().len() < MAX_VARINT_BYTES {
            return Err(self.error("the data ends too early"));
        }
        Err(self.error("invalid integer"))
    }

    #[inline]
    pub fn zigzag(&mut self) -> FieldResult<i64> {
        self.varint().map(from_zigzag)
    }

    /// The rest as a string.
    #[inline]
    pub fn text(&self) -> FieldResult<&'a str> {
        str::from_utf8(self.rest()).map_err(|_| self.error("invalid UTF-8 in the string"))
    }
}

pub fn from_zigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

pub fn to_zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

pub fn put_zigzag(out: &mut Vec<u8>, value: i64) {
    prost::encoding::encode_varint(to_zigzag(value), out);
}
