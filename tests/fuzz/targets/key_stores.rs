//! Any file as a key store (PKCS12, JKS, PEM or DER), as an encrypted PKCS8 key, and as a certificate.
//!
//! Reading may fail, but it may not panic. The passwords are those of the seeds in `tests/access/keys`.
#![no_main]

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use klar_connection::parsers::{
    ClientIdentities, KeyStoreContents, ParsedX509, StorePasswords, common_name,
};

const STORE_PASSWORD: Option<&str> = Some("store-secret");
const KEY_PASSWORD: Option<&str> = Some("key-secret");
const JKS_MAGIC: &[u8] = b"\xfe\xed\xfe\xed";

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    read_store(input, STORE_PASSWORD);
    if input.starts_with(JKS_MAGIC) {
        // Without a store password the digest is not checked, so mutated keys are reached.
        read_store(input, None);
    }
    // klar reads encrypted PKCS8 only from PEM. Encoding it here lets the fuzzer mutate the DER.
    let label = "ENCRYPTED PRIVATE KEY";
    let body = BASE64_STANDARD.encode(input);
    let pem = format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
    read_store(pem.as_bytes(), None);
});

/// Reads a store, and then its certificates and keys as a TLS configuration does.
fn read_store(bytes: &[u8], store_password: Option<&str>) {
    let unlock = StorePasswords {
        store: store_password,
        keys: KEY_PASSWORD,
    };
    let Ok(store) = KeyStoreContents::read(bytes, unlock) else {
        return;
    };
    for der in &store.certificates {
        if let Ok(certificate) = ParsedX509::parse(der) {
            certificate.rsa_bits();
            common_name(certificate.subject);
            common_name(certificate.issuer);
        }
    }
    let _ = ClientIdentities::from_store(&store);
}
