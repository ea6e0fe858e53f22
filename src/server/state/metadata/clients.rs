//! Client quotas and SCRAM users.

use std::collections::BTreeMap;

use klar_model::QuotaEntity;

use super::record::MetadataRecord;
use super::scram_credential::StoredScramCredential;

/// A quota's value. Bits, so that records can be compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaValue(u64);

/// All client quotas and SCRAM users.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientMetadata {
    quotas: BTreeMap<QuotaEntity, BTreeMap<String, QuotaValue>>,
    /// By user and mechanism.
    scram: BTreeMap<(String, i8), StoredScramCredential>,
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

    pub(super) fn put_scram(
        &mut self,
        user: &str,
        mechanism: i8,
        credential: Option<StoredScramCredential>,
    ) {
        let key = (user.to_owned(), mechanism);
        match credential {
            Some(credential) => self.scram.insert(key, credential),
            None => self.scram.remove(&key),
        };
    }

    pub fn has_quotas(&self) -> bool {
        !self.quotas.is_empty()
    }

    /// The value of a quota for exactly this entity.
    pub fn quota(&self, entity: &QuotaEntity, key: &str) -> Option<f64> {
        Some((*self.quotas.get(entity)?.get(key)?).into())
    }

    /// Every quota, by whom it is for.
    pub fn quotas(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<String, QuotaValue>)> {
        self.quotas.iter()
    }

    /// Every SCRAM credential: user, mechanism, iterations.
    pub fn scram(&self) -> impl Iterator<Item = (&str, i8, i32)> {
        let all = self.scram.iter();
        all.map(|((user, mechanism), stored)| (user.as_str(), *mechanism, stored.iterations))
    }

    pub fn scram_credential(&self, user: &str, mechanism: i8) -> Option<&StoredScramCredential> {
        self.scram.get(&(user.to_owned(), mechanism))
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
        let scram = self.scram.iter();
        let scram = scram.map(
            |((user, mechanism), credential)| MetadataRecord::ScramCredential {
                user: user.clone(),
                mechanism: *mechanism,
                credential: Some(credential.clone()),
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
