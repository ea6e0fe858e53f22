//! Changing client quotas and SCRAM credentials.

use klar_model::QuotaEntity;

use super::{ControllerError, DecisionContext};
use crate::metadata::{MetadataRecord, StoredScramCredential};

/// The limit on entities with quotas, and on SCRAM credentials.
const MAX_ENTRIES: usize = 20_000;
/// Iterations a SCRAM credential may have (RFC 5802 asks for at least 4096).
const ITERATIONS: std::ops::RangeInclusive<i32> = 4_096..=16_384;
/// The longest salt of a SCRAM credential. Every login sends it to a client that has not authenticated yet.
const MAX_SALT_BYTES: usize = 1_024;

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";
/// What quotas are for.
pub const QUOTA_ENTITIES: &[&str] = &[USER, CLIENT_ID, IP];

/// Quotas of users and clients, and whether they may have a fraction.
const CLIENT_QUOTAS: &[(&str, bool)] = &[
    ("consumer_byte_rate", false),
    ("controller_mutation_rate", true),
    ("producer_byte_rate", false),
    ("request_percentage", true),
];
const IP_QUOTAS: &[(&str, bool)] = &[("connection_creation_rate", false)];

/// Decides on the quotas of one entity; `None` removes a quota.
///
/// # Errors
/// An unknown entity type or quota, or an invalid value.
pub fn alter_quotas(
    context: DecisionContext,
    entity: &QuotaEntity,
    changes: &[(String, Option<f64>)],
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let keys = check_entity(entity)?;
    let mut records = Vec::new();
    for (key, value) in changes {
        let known = keys.iter().find(|(known, _)| known == key);
        let Some((_, fraction)) = known else {
            return refuse(format!("Invalid configuration key {key}"));
        };
        if let Some(value) = value {
            check_quota(key, *value, *fraction)?;
        }
        records.push(MetadataRecord::ClientQuota {
            entity: entity.clone(),
            key: key.clone(),
            value: value.map(Into::into),
        });
    }
    if context.image.clients().quotas().count() >= MAX_ENTRIES {
        Err(ControllerError::PolicyViolation(format!(
            "{MAX_ENTRIES} entities already have quotas."
        )))
    } else {
        Ok(records)
    }
}

fn refuse<T>(why: String) -> Result<T, ControllerError> {
    Err(ControllerError::InvalidRequest(why))
}

/// Finds the quotas an entity may have.
fn check_entity(entity: &QuotaEntity) -> Result<&'static [(&'static str, bool)], ControllerError> {
    if entity.is_empty() {
        return refuse("Invalid empty client quota entity".to_owned());
    }
    for (kind, name) in entity {
        if !QUOTA_ENTITIES.contains(&kind.as_str()) {
            return refuse(format!("Unhandled client quota entity type: {kind}"));
        }
        if name.as_ref().is_some_and(String::is_empty) {
            return refuse(format!("Empty {kind} not supported"));
        }
    }
    let Some(address) = entity.get(IP) else {
        return Ok(CLIENT_QUOTAS);
    };
    if entity.len() > 1 {
        return refuse(
            "Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId"
                .to_owned(),
        );
    }
    let is_address = |name: &String| name.parse::<std::net::IpAddr>().is_ok();
    match address {
        Some(name) if !is_address(name) => {
            refuse(format!("{name} is not a valid IP or resolvable host."))
        }
        _ => Ok(IP_QUOTAS),
    }
}

fn check_quota(key: &str, value: f64, fraction: bool) -> Result<(), ControllerError> {
    if !value.is_finite() {
        return refuse(format!("Quota {key} must be a finite number"));
    }
    if value <= 0.0 {
        return refuse(format!("Quota {key} must be greater than 0"));
    }
    if fraction || value.fract() == 0.0 {
        Ok(())
    } else {
        refuse(format!("{key} cannot be a fractional value."))
    }
}

/// Decides on one SCRAM credential; `None` deletes it.
///
/// # Errors
/// UNACCEPTABLE_CREDENTIAL, RESOURCE_NOT_FOUND, UNSUPPORTED_SASL_MECHANISM.
pub fn alter_scram(
    context: DecisionContext,
    user: &str,
    mechanism: i8,
    credential: Option<StoredScramCredential>,
) -> Result<MetadataRecord, ControllerError> {
    let bad = |why: &str| Err(ControllerError::UnacceptableCredential(why.to_owned()));
    let kept = context.image.clients();
    if user.is_empty() {
        return bad("Username must not be empty");
    }
    if !matches!(mechanism, 1 | 2) {
        return Err(ControllerError::UnsupportedMechanism);
    }
    let exists = kept.scram_credential(user, mechanism).is_some();
    match &credential {
        Some(few) if few.iterations < *ITERATIONS.start() => return bad("Too few iterations"),
        Some(many) if many.iterations > *ITERATIONS.end() => return bad("Too many iterations"),
        Some(long) if long.salt.len() > MAX_SALT_BYTES => return bad("Salt is too long"),
        Some(_) if !exists && kept.scram().count() >= MAX_ENTRIES => {
            let why = format!("{MAX_ENTRIES} users already have credentials.");
            return Err(ControllerError::PolicyViolation(why));
        }
        None if !exists => {
            return Err(ControllerError::NoCredential("delete a user credential"));
        }
        _ => {}
    }
    Ok(MetadataRecord::ScramCredential {
        user: user.to_owned(),
        mechanism,
        credential,
    })
}

#[cfg(test)]
mod tests {
    use super::super::rig::ControllerFixture;
    use super::*;

    fn entity(parts: &[(&str, Option<&str>)]) -> QuotaEntity {
        let parts = parts.iter();
        parts
            .map(|(kind, name)| ((*kind).to_owned(), name.map(str::to_owned)))
            .collect()
    }

    #[test]
    fn quotas_are_refused_in_kafkas_words() {
        let rig = ControllerFixture::with_brokers(1);
        for (of, key, value, why) in [
            (
                &[(USER, Some("a"))][..],
                "producer_byte_rate",
                0.0,
                "must be greater than 0",
            ),
            (
                &[(USER, Some("a"))][..],
                "producer_byte_rate",
                1.5,
                "cannot be a fractional value",
            ),
            (
                &[(USER, Some("a"))][..],
                "producer_byte_rate",
                f64::NAN,
                "must be a finite number",
            ),
            (
                &[(USER, Some("a"))][..],
                "connection_creation_rate",
                1.0,
                "Invalid configuration key",
            ),
            (
                &[(IP, Some("nowhere"))][..],
                "connection_creation_rate",
                1.0,
                "is not a valid IP",
            ),
            (
                &[(IP, None), (USER, None)][..],
                "connection_creation_rate",
                1.0,
                "IP entity shouldnot",
            ),
            (
                &[("group", None)][..],
                "producer_byte_rate",
                1.0,
                "Unhandled client quota entity type",
            ),
            (
                &[][..],
                "producer_byte_rate",
                1.0,
                "Invalid empty client quota entity",
            ),
            (
                &[(USER, Some(""))][..],
                "producer_byte_rate",
                1.0,
                "Empty user not supported",
            ),
        ] {
            let change = [(key.to_owned(), Some(value))];
            let refused = alter_quotas(rig.context(), &entity(of), &change).expect_err(why);
            assert!(refused.to_string().contains(why), "{refused}");
        }
        let fine = entity(&[(USER, Some("a")), (CLIENT_ID, None)]);
        let change = [("request_percentage".to_owned(), Some(1.5))];
        assert_eq!(
            alter_quotas(rig.context(), &fine, &change).map(|r| r.len()),
            Ok(1)
        );
    }

    #[test]
    fn scram_credentials_have_kafkas_limits() {
        let rig = ControllerFixture::with_brokers(1);
        let credential = |iterations| StoredScramCredential {
            iterations,
            ..StoredScramCredential::default()
        };
        let refused = |user: &str, mechanism, iterations: Option<i32>| {
            let refused = alter_scram(rig.context(), user, mechanism, iterations.map(credential));
            refused.expect_err("refused").to_string()
        };
        assert_eq!(refused("a", 1, Some(4_095)), "Too few iterations");
        assert_eq!(refused("a", 1, Some(16_385)), "Too many iterations");
        assert_eq!(refused("", 1, Some(4_096)), "Username must not be empty");
        assert_eq!(
            refused("a", 1, None),
            "Attempt to delete a user credential that does not exist"
        );
        assert!(alter_scram(rig.context(), "a", 2, Some(credential(4_096))).is_ok());
    }
}
