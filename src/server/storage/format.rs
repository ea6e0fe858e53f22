//! The envelope of klar's own small files: magic, version, length, body, checksum.
//!
//! ```text
//!  0 magic      8 bytes, names the kind of file
//!  8 version    u32
//! 12 length     u32, bytes of the body
//! 16 body
//!  … checksum   u32, CRC-32 (IEEE) of everything before it
//! ```
//! Integers are big-endian. An unknown version is distinguished from damage: such a file is left alone, a damaged one
//! is rebuilt.
//!
//! The version is 1, except for producer snapshots. In a body, a text is a u32 length followed by UTF-8, and timestamps
//! are milliseconds since the Unix epoch unless a field says µs.

use thiserror::Error;

/// Kinds of files in the envelope, by their first eight bytes.
pub const MAGIC_EPOCHS: &[u8; 8] = b"KLAREPOC";
pub const MAGIC_LOG_START: &[u8; 8] = b"KLARLOGS";
pub const MAGIC_OWNER: &[u8; 8] = b"KLARPART";
pub const MAGIC_PRODUCERS: &[u8; 8] = b"KLARPROD";
pub const MAGIC_RECOVERY_POINTS: &[u8; 8] = b"KLARRECO";
pub const MAGIC_CLEAN_STOP: &[u8; 8] = b"KLARSTOP";
pub const MAGIC_IDENTITY: &[u8; 8] = b"KLARMETA";
pub const MAGIC_BROKER: &[u8; 8] = b"KLARBROK";
pub const MAGIC_ROSTER: &[u8; 8] = b"KLARROST";
pub const MAGIC_CLEANED: &[u8; 8] = b"KLARCLEA";
pub const MAGIC_MERGED: &[u8; 8] = b"KLARMERG";
pub const MAGIC_PORTS: &[u8; 8] = b"KLARPORT";
pub const MAGIC_REGISTRY: &[u8; 8] = b"KLARREGI";
pub const MAGIC_ABORTED: &[u8; 8] = b"KLARABOR";

/// The first version of every kind of file, and the newest of most.
pub const VERSION: u32 = 1;
/// The newest version of producer snapshots. The first one knew no transactions.
pub const PRODUCERS_VERSION: u32 = 2;

const HEADER_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 4;

/// Why a file's contents are invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum FormatError {
    #[error("format version {found} is newer than {known}")]
    UnknownVersion { found: u32, known: u32 },
    #[error("it has {have} bytes where {need} are needed")]
    Truncated { have: usize, need: usize },
    #[error("it does not begin with {}", String::from_utf8_lossy(*.0))]
    WrongMagic(&'static [u8; 8]),
    #[error("its checksum does not match")]
    ChecksumMismatch,
    #[error("it holds an impossible value")]
    InvalidValue,
}

/// The newest version of a kind of file that this program knows, and writes.
fn latest_version(magic: &[u8; 8]) -> u32 {
    match magic {
        MAGIC_PRODUCERS => PRODUCERS_VERSION,
        _ => VERSION,
    }
}

/// Puts a body into its envelope, as the newest version.
pub fn seal(magic: &[u8; 8], body: &[u8]) -> Vec<u8> {
    let mut file = Vec::with_capacity(HEADER_BYTES + body.len() + CHECKSUM_BYTES);
    file.extend_from_slice(magic);
    file.extend_from_slice(&latest_version(magic).to_be_bytes());
    let length = u32::try_from(body.len()).expect("bodies are far below 4 GiB");
    file.extend_from_slice(&length.to_be_bytes());
    file.extend_from_slice(body);
    let checksum = crc32fast::hash(&file);
    file.extend_from_slice(&checksum.to_be_bytes());
    file
}

/// Returns the body of a kind of file that has only one version.
pub fn open<'a>(magic: &'static [u8; 8], file: &'a [u8]) -> Result<&'a [u8], FormatError> {
    open_version(magic, file).map(|(_, body)| body)
}

/// Returns the version and the body of a file.
pub fn open_version<'a>(
    magic: &'static [u8; 8],
    file: &'a [u8],
) -> Result<(u32, &'a [u8]), FormatError> {
    let mut fields = FieldReader::new(file);
    if fields
        .bytes(8)
        .map_err(|_| FormatError::WrongMagic(magic))?
        != magic
    {
        return Err(FormatError::WrongMagic(magic));
    }
    let version = fields.u32()?;
    let body_bytes = fields.u32()? as usize;
    let whole = HEADER_BYTES + body_bytes + CHECKSUM_BYTES;
    let checked = crc_matches(file);
    let known = latest_version(magic);
    if !(VERSION..=known).contains(&version) {
        // A flipped bit must not look like a newer program's file.
        return Err(if checked {
            FormatError::UnknownVersion {
                found: version,
                known,
            }
        } else {
            FormatError::ChecksumMismatch
        });
    }
    if file.len() != whole {
        return Err(FormatError::Truncated {
            have: file.len(),
            need: whole,
        });
    }
    if !checked {
        return Err(FormatError::ChecksumMismatch);
    }
    Ok((version, fields.bytes(body_bytes)?))
}

/// Whether the last four bytes are the checksum of those before.
pub fn crc_matches(file: &[u8]) -> bool {
    match file.split_last_chunk::<CHECKSUM_BYTES>() {
        Some((covered, checksum)) => crc32fast::hash(covered) == u32::from_be_bytes(*checksum),
        None => false,
    }
}

/// Reads big-endian fields one after another.
pub struct FieldReader<'a> {
    rest: &'a [u8],
}

impl<'a> FieldReader<'a> {
    pub fn new(bytes: &'a [u8]) -> FieldReader<'a> {
        FieldReader { rest: bytes }
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn bytes(&mut self, len: usize) -> Result<&'a [u8], FormatError> {
        let (taken, rest) = self
            .rest
            .split_at_checked(len)
            .ok_or(FormatError::Truncated {
                have: self.rest.len(),
                need: len,
            })?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], FormatError> {
        let bytes = self.bytes(N)?;
        Ok(bytes.try_into().expect("as long as asked for"))
    }

    pub fn u32(&mut self) -> Result<u32, FormatError> {
        self.array().map(u32::from_be_bytes)
    }

    pub fn i32(&mut self) -> Result<i32, FormatError> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn i16(&mut self) -> Result<i16, FormatError> {
        self.array().map(i16::from_be_bytes)
    }

    pub fn i64(&mut self) -> Result<i64, FormatError> {
        self.array().map(i64::from_be_bytes)
    }

    pub fn u64(&mut self) -> Result<u64, FormatError> {
        self.array().map(u64::from_be_bytes)
    }

    /// A u32 length and so many bytes of UTF-8.
    pub fn text(&mut self) -> Result<&'a str, FormatError> {
        let len = self.u32()? as usize;
        std::str::from_utf8(self.bytes(len)?).map_err(|_| FormatError::InvalidValue)
    }
}

/// Writes what [`FieldReader::text`] reads.
pub fn put_text(out: &mut Vec<u8>, text: &str) {
    let len = u32::try_from(text.len()).expect("names are short");
    out.extend_from_slice(&len.to_be_bytes());
    out.extend_from_slice(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cut_and_every_flipped_bit_is_noticed() {
        let file = seal(MAGIC_EPOCHS, b"some body");
        assert_eq!(open(MAGIC_EPOCHS, &file), Ok(&b"some body"[..]));
        for len in 0..file.len() {
            assert!(open(MAGIC_EPOCHS, &file[..len]).is_err(), "cut to {len}");
        }
        for bit in 0..file.len() * 8 {
            let mut flipped = file.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let error = open(MAGIC_EPOCHS, &flipped).expect_err("flipped");
            assert!(
                !matches!(error, FormatError::UnknownVersion { .. }),
                "bit {bit}"
            );
        }
    }

    #[test]
    fn a_newer_version_is_told_apart_from_damage() {
        let mut file = seal(MAGIC_EPOCHS, b"from the future");
        file[8..12].copy_from_slice(&9u32.to_be_bytes());
        let end = file.len() - 4;
        let checksum = crc32fast::hash(&file[..end]);
        file[end..].copy_from_slice(&checksum.to_be_bytes());
        assert_eq!(
            open(MAGIC_EPOCHS, &file),
            Err(FormatError::UnknownVersion { found: 9, known: 1 })
        );
    }
}
