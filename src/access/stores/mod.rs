//! Certificates and private keys from PEM, DER, PKCS12 and JKS files. The content decides the format, as it does in Java.
//!
//! Only the containers are read here. Ciphers and hashes come from ring and RustCrypto.

mod decrypt;
mod jks;
mod pem;
mod pkcs12;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::certificate::Certificate;
use super::der::{Der, Malformed, SEQUENCE};
use super::properties;

#[derive(Default)]
pub struct Store {
    pub certificates: Vec<CertificateDer<'static>>,
    pub keys: Vec<PrivateKeyDer<'static>>,
}

/// The passwords to read a store with.
#[derive(Clone, Copy, Default)]
pub struct Unlock<'a> {
    pub store: Option<&'a str>,
    /// `None` skips the private keys.
    pub keys: Option<&'a str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreError {
    /// It is missing or wrong.
    StorePassword,
    KeyPassword,
    Unsupported(&'static str),
    Malformed,
}

impl From<Malformed> for StoreError {
    fn from(_: Malformed) -> StoreError {
        StoreError::Malformed
    }
}

impl Store {
    pub fn read(bytes: &[u8], unlock: Unlock) -> Result<Store, StoreError> {
        let mut store = Store::default();
        match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(bytes, unlock, &mut store)?,
            [0xce, 0xce, 0xce, 0xce, ..] => return Err(StoreError::Unsupported("JCEKS")),
            [SEQUENCE, 0x80, ..] => return Err(StoreError::Unsupported("BER encoding")),
            [SEQUENCE, 0x81..=0x84, ..] if Der(bytes).sequence().is_err() => {
                return Err(StoreError::Malformed);
            }
            _ if Certificate::parse(bytes).is_ok() => store.add_certificate(bytes)?,
            _ if pkcs12::is_one(bytes) => pkcs12::read(bytes, unlock, &mut store)?,
            _ if PrivateKeyDer::try_from(bytes).is_ok() => store.add_key(bytes.to_vec())?,
            _ => pem::read(&properties::decode(bytes), unlock, &mut store)?,
        }
        Ok(store)
    }

    fn add_certificate(&mut self, der: &[u8]) -> Result<(), Malformed> {
        // OpenSSL's trusted certificates have more behind the certificate.
        let der = Der(der).whole(SEQUENCE)?;
        self.certificates.push(der.to_vec().into());
        Ok(())
    }

    fn add_key(&mut self, der: Vec<u8>) -> Result<(), Malformed> {
        self.keys.push(der.try_into().map_err(|_| Malformed)?);
        Ok(())
    }
}

/// Both kinds of Java store hash passwords in this encoding.
fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
