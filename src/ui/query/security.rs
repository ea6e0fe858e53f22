//! What the window derives from users, ACLs and quotas: how to allow a denied action, whom an ACL locks out, and who is
//! throttled.

use klar_base::ids::Time;
use klar_model::{
    ACL_WILDCARD, ANONYMOUS_PRINCIPAL, AccessDenial, AclBinding, AclOperation, AclPatternType,
    AclPermission, ClientLocation, ClientQuota, ClusterSnapshot, ConnectionSnapshot, DenialCause,
    ListenerSnapshot, Route, SecurityProtocol, SecuritySnapshot, ThrottledClient,
    quota_entity_text,
};

use crate::format;

/// A client counts as throttled for this long after its throttle time, so that the mark does not flicker between
/// requests.
const THROTTLED_GRACE_MS: i64 = 5_000;

/// The smallest change of ACLs that allows a denied action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DenialRemedy {
    /// Why the present ACLs deny it.
    pub cause: DenialCause,
    /// Every deny that matches, because each of them wins over an allow.
    pub delete: Vec<AclBinding>,
    pub create: Option<AclBinding>,
}

impl DenialRemedy {
    /// `None` if the present ACLs allow the action.
    pub fn new(security: &SecuritySnapshot, denial: &AccessDenial) -> Option<DenialRemedy> {
        let cause = security.present_cause(denial, &[])?;
        let action = &denial.action;
        let mut denies = security.acls_of_resource(action.resource_type, &action.resource_name);
        denies.retain(|acl| acl.permission == AclPermission::Deny && acl.matches_request(denial));
        let delete: Vec<AclBinding> = denies.into_iter().cloned().collect();
        let needs_allow = security.present_cause(denial, &delete).is_some();
        Some(DenialRemedy {
            cause,
            delete,
            create: needs_allow.then(|| AclBinding::allowing(&denial.principal, action)),
        })
    }

    /// Producers and consumers fail at Metadata, which needs only Describe, before they can show whether they will write or
    /// read. Either operation implies Describe.
    pub fn wider_alternatives(&self, denial: &AccessDenial) -> Vec<(AclOperation, DenialRemedy)> {
        let is_lookup =
            denial.api == "Metadata" && denial.action.operation == AclOperation::Describe;
        let Some(acl) = self
            .create
            .as_ref()
            .filter(|_| is_lookup && self.delete.is_empty())
        else {
            return Vec::new();
        };
        let widen = |operation| {
            let create = Some(AclBinding {
                operation,
                ..acl.clone()
            });
            (
                operation,
                DenialRemedy {
                    create,
                    ..self.clone()
                },
            )
        };
        [AclOperation::Read, AclOperation::Write].map(widen).into()
    }

    /// The text of its button.
    pub fn label(&self) -> String {
        let denies = match self.delete.len() {
            0 => return "Allow".to_owned(),
            1 => "the deny".to_owned(),
            count => format!("{count} denies"),
        };
        match self.create {
            Some(_) => format!("Delete {denies} and allow"),
            None => format!("Delete {denies}"),
        }
    }

    /// One line for each ACL that changes.
    pub fn changes(&self) -> String {
        let deleted = self
            .delete
            .iter()
            .map(|acl| format!("Deletes the ACL: {acl}"));
        let created = self.create.iter().map(|acl| format!("Adds the ACL: {acl}"));
        deleted.chain(created).collect::<Vec<_>>().join("\n")
    }
}

/// Whether no ACL covers the resources of this one yet.
pub fn is_first_acl(security: &SecuritySnapshot, new: &AclBinding) -> bool {
    let known = security.acls_of_resource(new.resource_type, &new.resource_name);
    // An ACL for one name does not cover the other names with that prefix.
    !known.iter().any(|acl| {
        new.pattern_type == AclPatternType::Literal
            || acl.pattern_type == AclPatternType::Prefixed
            || acl.resource_name == ACL_WILDCARD
    })
}

/// A warning if this ACL closes resources that are open to everybody now.
pub fn lockout_warning(security: &SecuritySnapshot, new: &AclBinding) -> Option<String> {
    let is_open = security.authorizer.as_ref()?.allows_everyone_if_no_acl;
    (is_open && is_first_acl(security, new)).then(|| {
        format!(
            "This is the first ACL for {}. It locks out everybody whom no ACL allows.",
            new.resource_text()
        )
    })
}

/// A quota's value with its unit.
pub fn quota_limit_text(quota: &ClientQuota) -> String {
    match quota.key.as_str() {
        "request_percentage" => format!("{} %", quota.value),
        key if key.ends_with("_byte_rate") => format::byte_rate(quota.value),
        _ => format!("{}/s", quota.value),
    }
}

/// `producer_byte_rate of 1.0 MiB/s for user alice`.
pub fn quota_text(quota: &ClientQuota) -> String {
    let (limit, entity) = (quota_limit_text(quota), quota_entity_text(&quota.entity));
    format!("{} of {limit} for {entity}", quota.key)
}

pub fn is_throttled_now(client: &ThrottledClient, now: Time) -> bool {
    let throttle_ms = i64::from(i32::try_from(client.throttle_time_ms).unwrap_or(i32::MAX));
    now < client.time.plus_ms(throttle_ms + THROTTLED_GRACE_MS)
}

/// The throttling that this connection's client is under now.
pub fn throttling_of<'a>(
    security: &'a SecuritySnapshot,
    connection: &ConnectionSnapshot,
    now: Time,
) -> Option<&'a ThrottledClient> {
    let principal = principal_of(connection)?;
    security.throttled.iter().find(|client| {
        client.client_id == connection.client_id
            && client.principal == principal
            && is_throttled_now(client, now)
    })
}

/// `None` for klar's own clients, to which ACLs and quotas do not apply.
pub fn principal_of(connection: &ConnectionSnapshot) -> Option<&str> {
    let named = connection.contact.principal.as_deref();
    named.or((!connection.own).then_some(ANONYMOUS_PRINCIPAL))
}

/// The listeners and the schema registry, as far as other machines can use them without authentication, in words.
pub fn open_without_login(snapshot: &ClusterSnapshot) -> Option<String> {
    let open = snapshot
        .listeners
        .iter()
        .filter(|one| !one.security.authenticates());
    let listeners = klar_model::open_to_others(&open.cloned().collect::<Vec<_>>());
    let registry = (snapshot.registry.as_ref()).and_then(|one| one.open_without_login());
    let open: Vec<String> = listeners.into_iter().chain(registry).collect();
    (!open.is_empty()).then(|| open.join("; "))
}

/// Whether the cluster's bootstrap string leads to this listener.
pub fn is_bootstrap_listener(snapshot: &ClusterSnapshot, listener: &ListenerSnapshot) -> bool {
    let port = snapshot
        .bootstrap
        .rsplit(':')
        .next()
        .and_then(|port| port.parse().ok());
    let mut ports = listener.ports.iter();
    ports.any(|one| port == Some(one.opened) || port == Some(one.told))
}

/// The addresses at which the window can use its own cluster as an ordinary client, for a copy. `None` if every
/// listener needs TLS or a login.
pub fn plaintext_bootstrap(snapshot: &ClusterSnapshot) -> Option<String> {
    let is_plain = |one: &&ListenerSnapshot| one.security.protocol == SecurityProtocol::Plaintext;
    let all = || snapshot.listeners.iter();
    let default = all().find(|one| is_bootstrap_listener(snapshot, one));
    if default.as_ref().is_none_or(is_plain) {
        return Some(snapshot.bootstrap.clone());
    }
    all()
        .filter(is_plain)
        .find_map(|one| match one.route_from(ClientLocation::ThisMachine) {
            Route::Bootstrap(addresses) => Some(addresses),
            Route::OwnAddress(_) | Route::None(_) => None,
        })
}
