//! A cursor over ASN.1 values in DER, the encoding of certificates, keys and PKCS12 stores. It never allocates or
//! recurses.

pub const INTEGER: u8 = 0x02;
pub const BITS: u8 = 0x03;
pub const OCTETS: u8 = 0x04;
pub const OID: u8 = 0x06;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;
/// The tag `[0]` around another value; `[n]` is this plus n.
pub const EXPLICIT: u8 = 0xa0;
/// The tag `[0]` that replaces a string's own tag.
pub const IMPLICIT: u8 = 0x80;

/// The bytes are not the structure that was expected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MalformedDer;

/// The values that are still to be read.
#[derive(Clone, Copy)]
pub struct DerReader<'a>(pub &'a [u8]);

impl<'a> DerReader<'a> {
    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// The next value's tag and content.
    pub fn read_any(&mut self) -> Result<(u8, &'a [u8]), MalformedDer> {
        let (&[tag, first], rest) = self.0.split_first_chunk().ok_or(MalformedDer)?;
        let (length, rest) = match first {
            0..=0x7f => (u32::from(first), rest),
            0x81..=0x84 => {
                let split = rest.split_at_checked(usize::from(first & 0x7f));
                let (length, rest) = split.ok_or(MalformedDer)?;
                (big_endian(length)?, rest)
            }
            _ => return Err(MalformedDer),
        };
        let (content, rest) = rest.split_at_checked(length as usize).ok_or(MalformedDer)?;
        self.0 = rest;
        Ok((tag, content))
    }

    /// The next value's content. If it has another tag, it stays unread.
    pub fn take(&mut self, tag: u8) -> Result<&'a [u8], MalformedDer> {
        if self.0.first() == Some(&tag) {
            Ok(self.read_any()?.1)
        } else {
            Err(MalformedDer)
        }
    }

    /// Reads the next value, including its tag and length.
    pub fn take_encoded(&mut self, tag: u8) -> Result<&'a [u8], MalformedDer> {
        let before = self.0;
        self.take(tag)?;
        Ok(&before[..before.len() - self.0.len()])
    }

    pub fn enter(&mut self, tag: u8) -> Result<DerReader<'a>, MalformedDer> {
        self.take(tag).map(DerReader)
    }

    pub fn sequence(&mut self) -> Result<DerReader<'a>, MalformedDer> {
        self.enter(SEQUENCE)
    }

    /// Reads a sequence that begins with an object identifier. Returns the identifier and a reader for the rest.
    pub fn sequence_with_oid(&mut self) -> Result<(&'a [u8], DerReader<'a>), MalformedDer> {
        let mut inside = self.sequence()?;
        Ok((inside.take(OID)?, inside))
    }

    pub fn number(&mut self) -> Result<u32, MalformedDer> {
        big_endian(self.take(INTEGER)?)
    }

    /// A bit string of whole bytes.
    pub fn bits(&mut self) -> Result<&'a [u8], MalformedDer> {
        self.take(BITS)?.strip_prefix(&[0]).ok_or(MalformedDer)
    }
}

fn big_endian(bytes: &[u8]) -> Result<u32, MalformedDer> {
    let add = |sum: u32, byte: &u8| Some(sum.checked_mul(256)? + u32::from(*byte));
    bytes.iter().try_fold(0, add).ok_or(MalformedDer)
}
