//! Finds the quota that applies to a client, and the clients with which it shares that quota.

use klar_model::{ClientQuota, QuotaEntity};
use klar_state::metadata::ClientMetadata;

/// Names that agree in this many characters share a rate, which bounds the memory of a rate.
const MAX_KEY_CHARS: usize = 256;

/// The quotas that brokers enforce.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum QuotaType {
    Produce,
    Fetch,
    Request,
}

impl QuotaType {
    fn key(self) -> &'static str {
        match self {
            QuotaType::Produce => "producer_byte_rate",
            QuotaType::Fetch => "consumer_byte_rate",
            QuotaType::Request => "request_percentage",
        }
    }
}

/// How the entity of a quota refers to the user or the client id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EntityPart {
    Named,
    Default,
    Absent,
}

/// The user's and the client id's part at each level of precedence, the strongest first.
const LEVELS: [(EntityPart, EntityPart); 8] = [
    (EntityPart::Named, EntityPart::Named),
    (EntityPart::Named, EntityPart::Default),
    (EntityPart::Named, EntityPart::Absent),
    (EntityPart::Default, EntityPart::Named),
    (EntityPart::Default, EntityPart::Default),
    (EntityPart::Default, EntityPart::Absent),
    (EntityPart::Absent, EntityPart::Named),
    (EntityPart::Absent, EntityPart::Default),
];

/// Identifies a rate. All clients that agree in the parts that the quota's entity has share one, so a default quota gives
/// each user or client id its own.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RateKey {
    quota_type: QuotaType,
    user: Option<String>,
    client_id: Option<String>,
}

/// The quota of one type that applies to a client.
#[derive(Debug)]
pub(super) struct AppliedQuota {
    pub quota: ClientQuota,
    pub rate_key: RateKey,
}

pub(super) fn find_quota(
    clients: &ClientMetadata,
    quota_type: QuotaType,
    user: &str,
    client_id: &str,
) -> Option<AppliedQuota> {
    // As in Kafka, not even the default client id matches a client that has none.
    let mut levels = LEVELS
        .into_iter()
        .filter(|(_, part)| *part == EntityPart::Absent || !client_id.is_empty());
    levels.find_map(|(user_part, client_part)| {
        let parts = [
            ("user", user_part, user),
            ("client-id", client_part, client_id),
        ];
        let mut entity = QuotaEntity::new();
        let [user, client_id] = parts.map(|(kind, part, name)| {
            (part != EntityPart::Absent).then(|| {
                let named = (part == EntityPart::Named).then(|| name.to_owned());
                entity.insert(kind.to_owned(), named);
                name.chars().take(MAX_KEY_CHARS).collect::<String>()
            })
        });
        let value = clients.quota(&entity, quota_type.key())?;
        let key = quota_type.key().to_owned();
        Some(AppliedQuota {
            quota: ClientQuota { entity, key, value },
            rate_key: RateKey {
                quota_type,
                user,
                client_id,
            },
        })
    })
}
