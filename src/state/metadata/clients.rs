//! Client quotas and SCRAM users.
//!
//! Both are only stored and described. klar enforces no quota and asks for no password, so it stores no credential
//! secrets.

use std::collections::BTreeMap;

use super::record::MetadataRecord;

/// The entity of a quota: a name for `user`, `client-id` or `ip`, where `None` is the default entity.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// A quota's value. Bits, so that records can be compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaValue(u64);

/// All client quotas and SCRAM users.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientMetadata {
    quotas: BTreeMap<QuotaEntity, BTreeMap<String, QuotaValue>>,
    /// Iterations by user and mechanism.
    scram: BTreeMap<(String, i8), i32>,
}

impl ClientMetadata {
    pub(super) fn put_quota(&mut self, entity: &QuotaEntity, key: &str, value: Option<QuotaValue>) {
        let quotas = self.quotas.entry(entity.clone()).or_default();
        match value {
            Some(value) => quotas.insert(key.to_owned(), value),
            None => quotas.remove(key),
        };
        if quotas.is_empty() {
            self.quotas.remove(entity);
        }
    }

    pub(super) fn put_scram(&mut self, user: &str, mechanism: i8, iterations: Option<i32>) {
        let key = (user.to_owned(), mechanism);
        match iterations {
            Some(iterations) => self.scram.insert(key, iterations),
            None => self.scram.remove(&key),
        };
    }

    /// Every quota, by whom it is for.
    pub fn quotas(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<String, QuotaValue>)> {
        self.quotas.iter()
    }

    /// Every SCRAM credential: user, mechanism, iterations.
    pub fn scram(&self) -> impl Iterator<Item = (&str, i8, i32)> {
        let all = self.scram.iter();
        all.map(|((user, mechanism), iterations)| (user.as_str(), *mechanism, *iterations))
    }

    /// The records that build this again.
    pub(super) fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        let quotas = self.quotas.iter().flat_map(|(entity, quotas)| {
            quotas
                .iter()
                .map(move |(key, value)| MetadataRecord::ClientQuota {
                    entity: entity.clone(),
                    key: key.clone(),
                    value: Some(*value),
                })
        });
        let scram = self.scram();
        let scram = scram.map(
            |(user, mechanism, iterations)| MetadataRecord::ScramCredential {
                user: user.to_owned(),
                mechanism,
                iterations: Some(iterations),
            },
        );
        quotas.chain(scram)
    }
}

impl From<f64> for QuotaValue {
    fn from(value: f64) -> QuotaValue {
        QuotaValue(value.to_bits())
    }
}

impl From<QuotaValue> for f64 {
    fn from(value: QuotaValue) -> f64 {
        f64::from_bits(value.0)
    }
}
