//! Password-based encryption of keys and stores: PBES2 (RFC 8018), the schemes of PKCS12 (RFC 7292), and OpenSSL's
//! traditional PEM. klar only decrypts, so it reads weak ciphers, too.

use std::num::NonZeroU32;

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, InnerIvInit as _, KeyInit};
use ring::{digest, pbkdf2};

use super::{StoreError, utf16};
use crate::der::{Der, Malformed, OCTETS};

/// Java has the same limit. A fuzzer would take that many iterations for a hang, so it gets no more than keytool writes.
#[allow(unexpected_cfgs, reason = "tests/fuzz sets it")]
const MAX_ITERATIONS: u32 = if cfg!(fuzzing) { 10_000 } else { 5_000_000 };
const UNUSUAL: StoreError = StoreError::Unsupported("an unusual kind of encryption");

const PBES2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d";
const PBKDF2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0c";
const SHA1_3DES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x03";
const SHA1_RC2_128: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x05";
const SHA1_RC2_40: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x06";
const HMAC_SHA1: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x07";
const HMAC_SHA256: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x09";
const HMAC_SHA384: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x0a";
const HMAC_SHA512: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x0b";

type Decrypt = fn(&Key, &[u8]) -> Option<Vec<u8>>;

/// OpenSSL's name, the object identifier, the bytes of the key, and the cipher.
#[rustfmt::skip]
const CIPHERS: [(&str, &[u8], usize, Decrypt); 4] = [
    ("AES-128-CBC", b"\x60\x86\x48\x01\x65\x03\x04\x01\x02", 16, with::<aes::Aes128>),
    ("AES-192-CBC", b"\x60\x86\x48\x01\x65\x03\x04\x01\x16", 24, with::<aes::Aes192>),
    ("AES-256-CBC", b"\x60\x86\x48\x01\x65\x03\x04\x01\x2a", 32, with::<aes::Aes256>),
    ("DES-EDE3-CBC", b"\x2a\x86\x48\x86\xf7\x0d\x03\x07", 24, with::<des::TdesEde3>),
];

/// Opens an EncryptedPrivateKeyInfo.
pub fn pkcs8(mut encrypted: Der, password: &str) -> Result<Vec<u8>, StoreError> {
    let mut fields = encrypted.sequence()?;
    let key = Key::derive(&mut fields, password)?;
    key.open(fields.take(OCTETS)?)
        .ok_or(StoreError::KeyPassword)
}

/// Opens a PEM key with a `DEK-Info` header.
pub fn traditional(
    cipher: &str,
    iv: &[u8],
    encrypted: &[u8],
    password: &str,
) -> Result<Vec<u8>, StoreError> {
    let cipher = CIPHERS.into_iter().find(|row| row.0 == cipher);
    let (_, _, length, decrypt) = cipher.ok_or(UNUSUAL)?;
    let salted = [password.as_bytes(), iv.get(..8).ok_or(Malformed)?].concat();
    let first = md5::compute(&salted).0;
    let second = md5::compute([&first[..], &salted].concat()).0;
    let key = Key {
        decrypt,
        bytes: [first, second].concat()[..length].to_vec(),
        iv: iv.to_vec(),
    };
    key.open(encrypted).ok_or(StoreError::KeyPassword)
}

/// A cipher with the key that a password gave.
pub struct Key {
    decrypt: Decrypt,
    bytes: Vec<u8>,
    iv: Vec<u8>,
}

impl Key {
    /// Reads the next value, an AlgorithmIdentifier.
    pub fn derive(fields: &mut Der, password: &str) -> Result<Key, StoreError> {
        let (scheme, mut parameters) = fields.identified()?;
        let mut parameters = parameters.sequence()?;
        let (length, decrypt): (usize, Decrypt) = match scheme {
            PBES2 => return Key::pbes2(parameters, password),
            SHA1_3DES => (24, with::<des::TdesEde3>),
            SHA1_RC2_128 => (16, with::<rc2::Rc2>),
            SHA1_RC2_40 => (5, with::<rc2::Rc2>),
            _ => return Err(UNUSUAL),
        };
        let derivation = Derivation::read(&mut parameters)?;
        let sha1 = &digest::SHA1_FOR_LEGACY_USE_ONLY;
        Ok(Key {
            decrypt,
            bytes: derivation.pkcs12(sha1, password, Purpose::Key, length),
            iv: derivation.pkcs12(sha1, password, Purpose::Iv, 8),
        })
    }

    fn pbes2(mut parameters: Der, password: &str) -> Result<Key, StoreError> {
        let (PBKDF2, mut fields) = parameters.identified()? else {
            return Err(UNUSUAL);
        };
        let mut fields = fields.sequence()?;
        let Derivation { salt, iterations } = Derivation::read(&mut fields)?;
        let _optional_key_length = fields.number();
        let hash = match fields.identified().map_or(HMAC_SHA1, |(id, _)| id) {
            HMAC_SHA1 => pbkdf2::PBKDF2_HMAC_SHA1,
            HMAC_SHA256 => pbkdf2::PBKDF2_HMAC_SHA256,
            HMAC_SHA384 => pbkdf2::PBKDF2_HMAC_SHA384,
            HMAC_SHA512 => pbkdf2::PBKDF2_HMAC_SHA512,
            _ => return Err(UNUSUAL),
        };
        let (cipher, mut iv) = parameters.identified()?;
        let cipher = CIPHERS.into_iter().find(|row| row.1 == cipher);
        let (_, _, length, decrypt) = cipher.ok_or(UNUSUAL)?;
        let mut bytes = vec![0; length];
        pbkdf2::derive(hash, iterations, salt, password.as_bytes(), &mut bytes);
        let iv = iv.take(OCTETS)?.to_vec();
        Ok(Key { decrypt, bytes, iv })
    }

    /// `None` if the password was wrong. The padding alone fits one time in 256, so the content must be one value, too.
    pub fn open(&self, encrypted: &[u8]) -> Option<Vec<u8>> {
        let plain = (self.decrypt)(self, encrypted)?;
        let mut values = Der(&plain);
        (values.sequence().is_ok() && values.is_empty()).then_some(plain)
    }
}

fn with<Cipher: BlockCipherDecrypt + KeyInit>(key: &Key, encrypted: &[u8]) -> Option<Vec<u8>> {
    let cipher = Cipher::new_from_slice(&key.bytes).ok()?;
    let mode = cbc::Decryptor::inner_iv_slice_init(cipher, &key.iv).ok()?;
    mode.decrypt_padded_vec::<Pkcs7>(encrypted).ok()
}

/// What PKCS12 derives bytes for.
#[derive(Clone, Copy)]
pub enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

/// How a password is stretched.
pub struct Derivation<'a> {
    salt: &'a [u8],
    iterations: NonZeroU32,
}

impl<'a> Derivation<'a> {
    pub fn read(fields: &mut Der<'a>) -> Result<Derivation<'a>, StoreError> {
        let salt = fields.take(OCTETS)?;
        let iterations = if fields.is_empty() {
            1
        } else {
            fields.number()?
        };
        if iterations > MAX_ITERATIONS {
            return Err(StoreError::Unsupported("too many iterations"));
        }
        let iterations = NonZeroU32::new(iterations).ok_or(Malformed)?;
        Ok(Derivation { salt, iterations })
    }

    /// RFC 7292, appendix B.2.
    pub fn pkcs12(
        &self,
        hash: &'static digest::Algorithm,
        password: &str,
        purpose: Purpose,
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
