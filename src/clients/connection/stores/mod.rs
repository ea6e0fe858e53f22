//! Certificates and private keys from PEM, DER, PKCS12 and JKS files. The content decides the format, as it does in
//! Java.
//!
//! Only the containers are read here. Ciphers and hashes come from ring and RustCrypto.

mod decrypt;
mod jks;
mod pem;
mod pkcs12;

use klar_encoding::UnmarkedEncoding;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::certificate::ParsedX509;
use super::der::{DerReader, MalformedDer, SEQUENCE};

#[derive(Default)]
pub struct KeyStoreContents {
    pub certificates: Vec<CertificateDer<'static>>,
    pub keys: Vec<PrivateKeyDer<'static>>,
}

/// The passwords to read a store with.
#[derive(Clone, Copy, Default)]
pub struct StorePasswords<'a> {
    pub store: Option<&'a str>,
    /// `None` skips the private keys.
    pub keys: Option<&'a str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyStoreError {
    /// The store's password is missing or wrong.
    StorePassword,
    KeyPassword,
    Unsupported(&'static str),
    Malformed,
}

impl From<MalformedDer> for KeyStoreError {
    fn from(_: MalformedDer) -> KeyStoreError {
        KeyStoreError::Malformed
    }
}

impl KeyStoreContents {
    pub fn read(
        bytes: &[u8],
        passwords: StorePasswords,
    ) -> Result<KeyStoreContents, KeyStoreError> {
        let mut store = KeyStoreContents::default();
        match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(bytes, passwords, &mut store)?,
            [0xce, 0xce, 0xce, 0xce, ..] => return Err(KeyStoreError::Unsupported("JCEKS")),
            [SEQUENCE, 0x80, ..] => return Err(KeyStoreError::Unsupported("BER encoding")),
            [SEQUENCE, 0x81..=0x84, ..] if DerReader(bytes).sequence().is_err() => {
                return Err(KeyStoreError::Malformed);
            }
            _ if ParsedX509::parse(bytes).is_ok() => store.add_certificate(bytes)?,
            _ if pkcs12::is_pkcs12(bytes) => pkcs12::read(bytes, passwords, &mut store)?,
            _ if PrivateKeyDer::try_from(bytes).is_ok() => store.add_key(bytes.to_vec())?,
            _ => {
                let text = klar_encoding::decode(bytes, UnmarkedEncoding::Utf8OrLatin1)
                    .map_err(|_| KeyStoreError::Malformed)?;
                pem::read(&text, passwords, &mut store)?;
            }
        }
        Ok(store)
    }

    fn add_certificate(&mut self, der: &[u8]) -> Result<(), MalformedDer> {
        // OpenSSL's trusted certificates have extra data after the certificate.
        let der = DerReader(der).take_encoded(SEQUENCE)?;
        self.certificates.push(der.to_vec().into());
        Ok(())
    }

    fn add_key(&mut self, der: Vec<u8>) -> Result<(), MalformedDer> {
        self.keys.push(der.try_into().map_err(|_| MalformedDer)?);
        Ok(())
    }
}

/// Both kinds of Java store hash passwords in this encoding.
fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
