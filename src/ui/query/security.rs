//! What the window derives from listeners, ACLs and quotas, such as who is throttled.

use klar_base::ids::Time;
use klar_model::{
    ACL_WILDCARD, ANONYMOUS_PRINCIPAL, AclBinding, AclPatternType, ClientLocation, ClientQuota,
    ClusterSnapshot, ConnectionSnapshot, ListenerSnapshot, Route, SecurityProtocol,
    SecuritySnapshot, ThrottledClient, quota_entity_text,
};

use crate::format;

/// A client counts as throttled for this long after its throttle time, so that the mark does not flicker between
/// requests.
const THROTTLED_GRACE_MS: i64 = 5_000;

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
        .filter(|one| !one.security.requires_login());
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
