//! Java's JKS key store: a list of entries, and a SHA-1 digest of the password and that list.

use ring::digest::{Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};

use super::{KeyStoreContents, KeyStoreError, StorePasswords, utf16};
use crate::der::{DerReader, MalformedDer, OCTETS};

const VERSION: usize = 2;
const PRIVATE_KEY: usize = 1;
const TRUSTED_CERTIFICATE: usize = 2;
/// The format hashes these words between the password and the entries.
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";

pub fn read(
    bytes: &[u8],
    passwords: StorePasswords,
    store: &mut KeyStoreContents,
) -> Result<(), KeyStoreError> {
    let (body, sum) = (bytes.split_last_chunk::<SHA1_OUTPUT_LEN>()).ok_or(MalformedDer)?;
    // Reading the entries first keeps a truncated file from being blamed on the password.
    let keys = read_entries(JksReader(body), store)?;
    // Without a password, Java reads a truststore unchecked, too.
    match passwords.store {
        Some(password) if sha1(&[&utf16(password), DIGEST_SALT, body]).as_ref() != sum => {
            return Err(KeyStoreError::StorePassword);
        }
        _ => {}
    }
    if let Some(password) = passwords.keys {
        for key in keys {
            store.add_key(recover_key(key, &utf16(password))?)?;
        }
    }
    Ok(())
}

/// Adds the certificates, and returns the keys, which are still protected.
fn read_entries<'a>(
    mut fields: JksReader<'a>,
    store: &mut KeyStoreContents,
) -> Result<Vec<&'a [u8]>, MalformedDer> {
    let _magic = fields.take(4)?;
    if fields.number(4)? != VERSION {
        return Err(MalformedDer);
    }
    let mut keys = Vec::new();
    for _ in 0..fields.number(4)? {
        let kind = fields.number(4)?;
        let (_alias, _created) = (fields.length_prefixed(2)?, fields.take(8)?);
        let certificates = match kind {
            PRIVATE_KEY => {
                keys.push(fields.length_prefixed(4)?);
                fields.number(4)?
            }
            TRUSTED_CERTIFICATE => 1,
            _ => return Err(MalformedDer),
        };
        for _ in 0..certificates {
            let _format = fields.length_prefixed(2)?;
            store.add_certificate(fields.length_prefixed(4)?)?;
        }
    }
    Ok(keys)
}

/// A protected key is a salt, the key XORed with a chain of digests, and a digest of the key.
fn recover_key(protected: &[u8], password: &[u8]) -> Result<Vec<u8>, KeyStoreError> {
    let mut fields = DerReader(protected).sequence()?;
    let _algorithm = fields.sequence()?;
    let split = fields.take(OCTETS)?.split_at_checked(SHA1_OUTPUT_LEN);
    let (salt, rest) = split.ok_or(MalformedDer)?;
    let (masked, sum) = (rest.split_last_chunk::<SHA1_OUTPUT_LEN>()).ok_or(MalformedDer)?;
    let mut mask = sha1(&[password, salt]);
    let mut key = Vec::with_capacity(masked.len());
    for chunk in masked.chunks(SHA1_OUTPUT_LEN) {
        key.extend(chunk.iter().zip(mask.as_ref()).map(|(a, b)| a ^ b));
        mask = sha1(&[password, mask.as_ref()]);
    }
    if sha1(&[password, &key]).as_ref() == sum {
        Ok(key)
    } else {
        Err(KeyStoreError::KeyPassword)
    }
}

fn sha1(parts: &[&[u8]]) -> Digest {
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &parts.concat())
}

/// Reads big-endian numbers and length-prefixed byte strings.
struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn take(&mut self, bytes: usize) -> Result<&'a [u8], MalformedDer> {
        self.0.split_off(..bytes).ok_or(MalformedDer)
    }

    fn number(&mut self, bytes: usize) -> Result<usize, MalformedDer> {
        let bytes = self.take(bytes)?.iter();
        Ok(bytes.fold(0, |sum, byte| (sum << 8) | usize::from(*byte)))
    }

    fn length_prefixed(&mut self, length_bytes: usize) -> Result<&'a [u8], MalformedDer> {
        let length = self.number(length_bytes)?;
        self.take(length)
    }
}
