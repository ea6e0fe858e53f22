//! Password-based encryption of keys and stores: PBES2 (RFC 8018), the schemes of PKCS12 (RFC 7292), and OpenSSL's
//! traditional PEM. klar only decrypts, so it reads weak ciphers, too.

use std::num::NonZeroU32;

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, InnerIvInit as _, KeyInit};
use ring::{digest, pbkdf2};

use super::{KeyStoreError, utf16};
use crate::der::{DerReader, MalformedDer, OCTETS};

/// Java has the same limit. A fuzzer would report that many iterations as a hang, so it gets no more than keytool
/// writes.
#[allow(unexpected_cfgs, reason = "tests/fuzz sets it")]
const MAX_ITERATIONS: u32 = if cfg!(fuzzing) { 10_000 } else { 5_000_000 };
const UNSUPPORTED_ENCRYPTION: KeyStoreError =
    KeyStoreError::Unsupported("an unusual kind of encryption");

const PBES2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d";
const PBKDF2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0c";
const SHA1_3DES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x03";
const SHA1_RC2_128: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x05";
const SHA1_RC2_40: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x06";
const HMAC_SHA1: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x07";
const HMAC_SHA256: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x09";
const HMAC_SHA384: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x0a";
const HMAC_SHA512: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x0b";

type DecryptFn = fn(&DerivedKey, &[u8]) -> Option<Vec<u8>>;

/// Each entry has OpenSSL's name, the object identifier, the key length in bytes, and the decryption function.
#[rustfmt::skip]
const CIPHERS: [(&str, &[u8], usize, DecryptFn); 4] = [
    ("AES-128-CBC", b"\x60\x86\x48\x01\x65\x03\x04\x01\x02", 16, decrypt_cbc::<aes::Aes128>),
    ("AES-192-CBC", b"\x60\x86\x48\x01\x65\x03\x04\x01\x16", 24, decrypt_cbc::<aes::Aes192>),
    ("AES-256-CBC", b"\x60\x86\x48\x01\x65\x03\x04\x01\x2a", 32, decrypt_cbc::<aes::Aes256>),
    ("DES-EDE3-CBC", b"\x2a\x86\x48\x86\xf7\x0d\x03\x07", 24, decrypt_cbc::<des::TdesEde3>),
];

/// Decrypts an EncryptedPrivateKeyInfo.
pub fn pkcs8(mut encrypted: DerReader, password: &str) -> Result<Vec<u8>, KeyStoreError> {
    let mut fields = encrypted.sequence()?;
    let key = DerivedKey::derive(&mut fields, password)?;
    key.open(fields.take(OCTETS)?)
        .ok_or(KeyStoreError::KeyPassword)
}

/// Decrypts a PEM key with a `DEK-Info` header.
pub fn traditional(
    cipher: &str,
    iv: &[u8],
    encrypted: &[u8],
    password: &str,
) -> Result<Vec<u8>, KeyStoreError> {
    let cipher = CIPHERS.into_iter().find(|row| row.0 == cipher);
    let (_, _, length, decrypt) = cipher.ok_or(UNSUPPORTED_ENCRYPTION)?;
    let salted = [password.as_bytes(), iv.get(..8).ok_or(MalformedDer)?].concat();
    let first = md5::compute(&salted).0;
    let second = md5::compute([&first[..], &salted].concat()).0;
    let key = DerivedKey {
        decrypt,
        bytes: [first, second].concat()[..length].to_vec(),
        iv: iv.to_vec(),
    };
    key.open(encrypted).ok_or(KeyStoreError::KeyPassword)
}

/// A cipher with a key derived from a password.
pub struct DerivedKey {
    decrypt: DecryptFn,
    bytes: Vec<u8>,
    iv: Vec<u8>,
}

impl DerivedKey {
    /// Reads the next value, an AlgorithmIdentifier.
    pub fn derive(fields: &mut DerReader, password: &str) -> Result<DerivedKey, KeyStoreError> {
        let (scheme, mut parameters) = fields.sequence_with_oid()?;
        let mut parameters = parameters.sequence()?;
        let (length, decrypt): (usize, DecryptFn) = match scheme {
            PBES2 => return DerivedKey::pbes2(parameters, password),
            SHA1_3DES => (24, decrypt_cbc::<des::TdesEde3>),
            SHA1_RC2_128 => (16, decrypt_cbc::<rc2::Rc2>),
            SHA1_RC2_40 => (5, decrypt_cbc::<rc2::Rc2>),
            _ => return Err(UNSUPPORTED_ENCRYPTION),
        };
        let derivation = KeyDerivation::read(&mut parameters)?;
        let sha1 = &digest::SHA1_FOR_LEGACY_USE_ONLY;
        Ok(DerivedKey {
            decrypt,
            bytes: derivation.pkcs12(sha1, password, DerivationPurpose::Key, length),
            iv: derivation.pkcs12(sha1, password, DerivationPurpose::Iv, 8),
        })
    }

    fn pbes2(mut parameters: DerReader, password: &str) -> Result<DerivedKey, KeyStoreError> {
        let (PBKDF2, mut fields) = parameters.sequence_with_oid()? else {
            return Err(UNSUPPORTED_ENCRYPTION);
        };
        let mut fields = fields.sequence()?;
        let KeyDerivation { salt, iterations } = KeyDerivation::read(&mut fields)?;
        let _optional_key_length = fields.number();
        let hash = match fields.sequence_with_oid().map_or(HMAC_SHA1, |(id, _)| id) {
            HMAC_SHA1 => pbkdf2::PBKDF2_HMAC_SHA1,
            HMAC_SHA256 => pbkdf2::PBKDF2_HMAC_SHA256,
            HMAC_SHA384 => pbkdf2::PBKDF2_HMAC_SHA384,
            HMAC_SHA512 => pbkdf2::PBKDF2_HMAC_SHA512,
            _ => return Err(UNSUPPORTED_ENCRYPTION),
        };
        let (cipher, mut iv) = parameters.sequence_with_oid()?;
        let cipher = CIPHERS.into_iter().find(|row| row.1 == cipher);
        let (_, _, length, decrypt) = cipher.ok_or(UNSUPPORTED_ENCRYPTION)?;
        let mut bytes = vec![0; length];
        pbkdf2::derive(hash, iterations, salt, password.as_bytes(), &mut bytes);
        let iv = iv.take(OCTETS)?.to_vec();
        Ok(DerivedKey { decrypt, bytes, iv })
    }

    /// Decrypts, or returns `None` if the password was wrong. The padding alone is valid by chance one time in 256, so
    /// the content must also be a single DER value.
    pub fn open(&self, encrypted: &[u8]) -> Option<Vec<u8>> {
        let plain = (self.decrypt)(self, encrypted)?;
        let mut values = DerReader(&plain);
        (values.sequence().is_ok() && values.is_empty()).then_some(plain)
    }
}

fn decrypt_cbc<Cipher: BlockCipherDecrypt + KeyInit>(
    key: &DerivedKey,
    encrypted: &[u8],
) -> Option<Vec<u8>> {
    let cipher = Cipher::new_from_slice(&key.bytes).ok()?;
    let mode = cbc::Decryptor::inner_iv_slice_init(cipher, &key.iv).ok()?;
    mode.decrypt_padded_vec::<Pkcs7>(encrypted).ok()
}

/// What PKCS12 derives bytes for.
#[derive(Clone, Copy)]
pub enum DerivationPurpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

/// The parameters for stretching a password.
pub struct KeyDerivation<'a> {
    salt: &'a [u8],
    iterations: NonZeroU32,
}

impl<'a> KeyDerivation<'a> {
    pub fn read(fields: &mut DerReader<'a>) -> Result<KeyDerivation<'a>, KeyStoreError> {
        let salt = fields.take(OCTETS)?;
        let iterations = if fields.is_empty() {
            1
        } else {
            fields.number()?
        };
        if iterations > MAX_ITERATIONS {
            return Err(KeyStoreError::Unsupported("too many iterations"));
        }
        let iterations = NonZeroU32::new(iterations).ok_or(MalformedDer)?;
        Ok(KeyDerivation { salt, iterations })
    }

    /// RFC 7292, appendix B.2.
    pub fn pkcs12(
        &self,
        hash: &'static digest::Algorithm,
        password: &str,
        purpose: DerivationPurpose,
        length: usize,
    ) -> Vec<u8> {
        let block = hash.block_len();
        let fill = |bytes: &[u8]| -> Vec<u8> {
            let whole_blocks = bytes.len().next_multiple_of(block);
            bytes.iter().copied().cycle().take(whole_blocks).collect()
        };
        let password = [utf16(password), vec![0, 0]].concat();
        let mut input = [vec![purpose as u8; block], fill(self.salt), fill(&password)].concat();
        let mut derived = Vec::new();
        while derived.len() < length {
            let mut sum = digest::digest(hash, &input);
            for _ in 1..self.iterations.get() {
                sum = digest::digest(hash, sum.as_ref());
            }
            derived.extend_from_slice(sum.as_ref());
            let addend = fill(sum.as_ref());
            for chunk in input[block..].chunks_mut(block) {
                let mut carry = 1;
                for (byte, add) in chunk.iter_mut().zip(&addend).rev() {
                    carry += u16::from(*byte) + u16::from(*add);
                    *byte = carry as u8;
                    carry >>= 8;
                }
            }
        }
        derived.truncate(length);
        derived
    }
}
