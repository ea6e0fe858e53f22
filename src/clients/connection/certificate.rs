//! The fields of an X.509 certificate (RFC 5280) that rustls does not hand out.

use std::net::IpAddr;

use jiff::Timestamp;
use rustls::pki_types::alg_id::RSA_ENCRYPTION;

use super::der::{
    BITS, DerReader, EXPLICIT, IMPLICIT, INTEGER, MalformedDer, OCTETS, SEQUENCE, SET,
};

const COMMON_NAME: &[u8] = b"\x55\x04\x03";
const ALTERNATIVE_NAMES: &[u8] = b"\x55\x1d\x11";
const NAME_CONSTRAINTS: &[u8] = b"\x55\x1d\x1e";
const BASIC_CONSTRAINTS: &[u8] = b"\x55\x1d\x13";
const KEY_USAGE: &[u8] = b"\x55\x1d\x0f";
/// The first bit of the key usage.
const DIGITAL_SIGNATURE: u8 = 0x80;
const BOOLEAN: u8 = 0x01;
const UTC_TIME: u8 = 0x17;
const DNS_NAME: u8 = IMPLICIT + 2;
const IP_ADDRESS: u8 = IMPLICIT + 7;

#[derive(Default)]
pub struct ParsedX509<'a> {
    /// Version 1 has no extensions.
    pub is_version_1: bool,
    /// The bytes that the signature covers.
    pub signed: &'a [u8],
    pub signature_algorithm: &'a [u8],
    pub signature: &'a [u8],
    pub issuer: &'a [u8],
    pub subject: &'a [u8],
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// The whole SubjectPublicKeyInfo, and its two parts.
    pub spki: &'a [u8],
    pub key_algorithm: &'a [u8],
    pub key: &'a [u8],
    pub dns_names: Vec<String>,
    pub addresses: Vec<IpAddr>,
    pub constrains_names: bool,
    /// Whether it may sign other certificates: it has `CA:TRUE`, or is a self-issued version 1 certificate, which
    /// cannot have that flag.
    pub is_authority: bool,
    /// The byte of the certificate that says `CA:TRUE`.
    pub ca_flag: Option<&'a u8>,
    /// It has a key usage, and that does not include signing a handshake.
    pub forbids_handshakes: bool,
}

impl<'a> ParsedX509<'a> {
    pub fn parse(bytes: &'a [u8]) -> Result<ParsedX509<'a>, MalformedDer> {
        let mut outer = DerReader(bytes).sequence()?;
        let signed = outer.take_encoded(SEQUENCE)?;
        let mut fields = DerReader(signed).sequence()?;
        let has_version = fields.take(EXPLICIT).is_ok();
        fields.take(INTEGER)?;
        let signature_algorithm = fields.take(SEQUENCE)?;
        outer.take(SEQUENCE)?;
        let issuer = fields.take(SEQUENCE)?;
        let mut validity = fields.sequence()?;
        let subject = fields.take(SEQUENCE)?;
        let spki = fields.take_encoded(SEQUENCE)?;
        let mut key = DerReader(spki).sequence()?;
        let mut certificate = ParsedX509 {
            is_version_1: !has_version && fields.is_empty(),
            signed,
            signature_algorithm,
            signature: outer.bits()?,
            issuer,
            subject,
            not_before: parse_time(&mut validity)?,
            not_after: parse_time(&mut validity)?,
            spki,
            key_algorithm: key.take(SEQUENCE)?,
            key: key.bits()?,
            ..ParsedX509::default()
        };
        certificate.is_authority = certificate.is_version_1 && issuer == subject;
        while !fields.is_empty() {
            let (tag, content) = fields.read_any()?;
            if tag == EXPLICIT + 3 {
                certificate.read_extensions(DerReader(content).sequence()?)?;
            }
        }
        Ok(certificate)
    }

    /// The hosts that it is valid for. Its common name counts only if it has no DNS name.
    pub fn host_names(&self) -> Vec<String> {
        let mut names = self.dns_names.clone();
        if names.is_empty() {
            names.extend(common_name(self.subject));
        }
        names.extend(self.addresses.iter().map(ToString::to_string));
        names
    }

    /// The size of its key, if that is an RSA key.
    pub fn rsa_bits(&self) -> Option<usize> {
        let modulus = DerReader(self.key).sequence().ok()?.take(INTEGER).ok()?;
        let first = modulus.iter().position(|byte| *byte != 0)?;
        let bits = (modulus.len() - first) * 8 - modulus[first].leading_zeros() as usize;
        (self.key_algorithm == RSA_ENCRYPTION.as_ref()).then_some(bits)
    }

    fn read_extensions(&mut self, mut extensions: DerReader<'a>) -> Result<(), MalformedDer> {
        while !extensions.is_empty() {
            let (id, mut extension) = extensions.sequence_with_oid()?;
            self.constrains_names |= id == NAME_CONSTRAINTS;
            let _is_critical = extension.take(BOOLEAN);
            if id == BASIC_CONSTRAINTS {
                let is_ca = extension.enter(OCTETS)?.sequence()?.take(BOOLEAN);
                self.ca_flag = match is_ca {
                    Ok([flag @ 1..=255]) => Some(flag),
                    _ => None,
                };
                self.is_authority = self.ca_flag.is_some();
            } else if id == KEY_USAGE {
                // A bit string begins with the number of its unused bits.
                let usage = extension.enter(OCTETS)?.take(BITS)?.get(1);
                self.forbids_handshakes = usage.is_none_or(|bits| bits & DIGITAL_SIGNATURE == 0);
            } else if id == ALTERNATIVE_NAMES {
                self.read_names(extension.enter(OCTETS)?.sequence()?)?;
            }
        }
        Ok(())
    }

    fn read_names(&mut self, mut names: DerReader) -> Result<(), MalformedDer> {
        while !names.is_empty() {
            match names.read_any()? {
                (DNS_NAME, name) => self.dns_names.push(String::from_utf8_lossy(name).into()),
                (IP_ADDRESS, bytes) => {
                    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                    let v6 = <[u8; 16]>::try_from(bytes).map(IpAddr::from);
                    self.addresses.extend(v4.or(v6));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// The most specific common name (CN) of a subject or an issuer.
pub fn common_name(name: &[u8]) -> Option<String> {
    let mut parts = DerReader(name);
    let mut found = None;
    while !parts.is_empty() {
        let (id, mut value) = parts.enter(SET).ok()?.sequence_with_oid().ok()?;
        if id == COMMON_NAME {
            found = Some(String::from_utf8_lossy(value.read_any().ok()?.1).into_owned());
        }
    }
    found
}

fn parse_time(validity: &mut DerReader) -> Result<Timestamp, MalformedDer> {
    let (tag, digits) = validity.read_any()?;
    let century = match (tag, digits.first()) {
        (UTC_TIME, Some(b'5'..)) => "19",
        (UTC_TIME, _) => "20",
        _ => "",
    };
    let text = [century.as_bytes(), digits].concat();
    let time = jiff::civil::DateTime::strptime("%Y%m%d%H%M%SZ", text).map_err(|_| MalformedDer)?;
    // The end of 9999 means "never", and is beyond the last timestamp.
    let time = jiff::tz::Offset::UTC.to_timestamp(time);
    Ok(time.unwrap_or(Timestamp::MAX))
}
