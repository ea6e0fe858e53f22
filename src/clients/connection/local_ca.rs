//! The certificate authority of `klar --secure`, and the brokers' certificate that it signs.

use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};

use crate::certificate::{ParsedX509, common_name};
use crate::stores::{KeyStoreContents, StorePasswords};

const CA_NAME: &str = "klar local CA";
const CA_DAYS: i64 = 3_650;
/// Apple's systems reject a server's certificate that is valid for more than 825 days.
const BROKER_DAYS: i64 = 730;

/// A certificate and its private key.
pub struct PemKeyPair {
    pub certificate: String,
    pub key: String,
}

impl PemKeyPair {
    /// # Errors
    /// The system has no random source.
    pub fn generate_ca() -> Result<PemKeyPair, rcgen::Error> {
        let key = KeyPair::generate()?;
        Ok(PemKeyPair {
            certificate: ca_params().self_signed(&key)?.pem(),
            key: key.serialize_pem(),
        })
    }

    /// Whether this is a generated CA with its own key, which outlasts a certificate that it signs now.
    pub fn is_usable_ca(&self) -> bool {
        let is_usable = || {
            let key = KeyPair::from_pem(&self.key).ok()?;
            let store =
                KeyStoreContents::read(self.certificate.as_bytes(), StorePasswords::default())
                    .ok()?;
            let ca = ParsedX509::parse(store.certificates.first()?).ok()?;
            let is_valid =
                ca.not_before <= Timestamp::now() && in_days(BROKER_DAYS) <= ca.not_after;
            let is_generated = common_name(ca.subject).as_deref() == Some(CA_NAME);
            Some(is_valid && is_generated && ca.key == key.public_key_raw())
        };
        is_usable() == Some(true)
    }

    /// Signs a certificate for these host names and IP addresses with this CA.
    ///
    /// # Errors
    /// A host name is not ASCII.
    pub fn sign_broker(&self, hosts: Vec<String>) -> Result<PemKeyPair, rcgen::Error> {
        let mut params = named_params("klar", BROKER_DAYS);
        params.subject_alt_names = CertificateParams::new(hosts)?.subject_alt_names;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        // OpenSSL's strict mode, which Python turns on, requires it.
        params.use_authority_key_identifier_extension = true;
        let issuer = Issuer::new(ca_params(), KeyPair::from_pem(&self.key)?);
        let key = KeyPair::generate()?;
        Ok(PemKeyPair {
            certificate: params.signed_by(&key, &issuer)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

fn ca_params() -> CertificateParams {
    let mut params = named_params(CA_NAME, CA_DAYS);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn named_params(name: &str, days: i64) -> CertificateParams {
    let midnight = |days| {
        let date = Offset::UTC.to_datetime(in_days(days));
        date_time_ymd(
            date.year().into(),
            date.month().cast_unsigned(),
            date.day().cast_unsigned(),
        )
    };
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    // The clock of a client in a virtual machine may be behind.
    params.not_before = midnight(-1);
    params.not_after = midnight(days);
    params
}

fn in_days(days: i64) -> Timestamp {
    Timestamp::now() + SignedDuration::from_hours(24 * days)
}
