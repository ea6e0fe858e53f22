//! A cursor over ASN.1 values in DER, the encoding of certificates, keys and PKCS12 stores. It never allocates or recurses.

pub const INTEGER: u8 = 0x02;
pub const BITS: u8 = 0x03;
pub const OCTETS: u8 = 0x04;
pub const OID: u8 = 0x06;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;
/// The tag `[0]` around another value; `[n]` is this plus n.
pub const EXPLICIT: u8 = 0xa0;
/// The tag `[0]` in place of a string's own.
pub const IMPLICIT: u8 = 0x80;

/// The bytes are not the structure that was expected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Malformed;

/// The values that are still to be read.
#[derive(Clone, Copy)]
pub struct Der<'a>(pub &'a [u8]);

impl<'a> Der<'a> {
    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// The next value's tag and content.
    pub fn any(&mut self) -> Result<(u8, &'a [u8]), Malformed> {
        let (&[tag, first], rest) = self.0.split_first_chunk().ok_or(Malformed)?;
        let (length, rest) = match first {
            0..=0x7f => (u32::from(first), rest),
            0x81..=0x84 => {
                let split = rest.split_at_checked(usize::from(first & 0x7f));
                let (length, rest) = split.ok_or(Malformed)?;
                (big_endian(length)?, rest)
            }
            _ => return Err(Malformed),
        };
        let (content, rest) = rest.split_at_checked(length as usize).ok_or(Malformed)?;
        self.0 = rest;
        Ok((tag, content))
    }

    /// The next value's content. If it has another tag, it stays unread.
    pub fn take(&mut self, tag: u8) -> Result<&'a [u8], Malformed> {
        if self.0.first() == Some(&tag) {
            Ok(self.any()?.1)
        } else {
            Err(Malformed)
        }
    }

    /// The next value with its tag and length.
    pub fn whole(&mut self, tag: u8) -> Result<&'a [u8], Malformed> {
        let before = self.0;
        self.take(tag)?;
        Ok(&before[..before.len() - self.0.len()])
    }

    pub fn enter(&mut self, tag: u8) -> Result<Der<'a>, Malformed> {
        self.take(tag).map(Der)
    }

    pub fn sequence(&mut self) -> Result<Der<'a>, Malformed> {
        self.enter(SEQUENCE)
    }

    /// A sequence that begins with an object identifier: the identifier, and what follows it.
    pub fn identified(&mut self) -> Result<(&'a [u8], Der<'a>), Malformed> {
        let mut inside = self.sequence()?;
        Ok((inside.take(OID)?, inside))
    }

    pub fn number(&mut self) -> Result<u32, Malformed> {
        big_endian(self.take(INTEGER)?)
    }

    /// A bit string of whole bytes.
    pub fn bits(&mut self) -> Result<&'a [u8], Malformed> {
        self.take(BITS)?.strip_prefix(&[0]).ok_or(Malformed)
    }
}

fn big_endian(bytes: &[u8]) -> Result<u32, Malformed> {
    let add = |sum: u32, byte: &u8| Some(sum.checked_mul(256)? + u32::from(*byte));
    bytes.iter().try_fold(0, add).ok_or(Malformed)
}
