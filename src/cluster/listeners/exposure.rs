//! `klar --secure`: every listener beyond loopback requires a login.
//!
//! The listeners that klar's options open give way to their secured counterparts, which lie at the usual distance
//! above them. A listener that the user configured is never changed: if it is open, klar does not start. The schema
//! registry needs no rule here, because it requires a login whenever a listener has SASL.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::secure::{SECURE_EXTERNAL, SECURE_PORT_DISTANCE};
use super::{EXTERNAL, ListenerPlan, PlannedListener, PortPreference};
use crate::ExternalListener;

/// Closes the open listeners of a plan to which `--secure` has added its own.
///
/// # Errors
/// A listener from the settings would let other machines in without a login.
pub fn require_login_beyond_loopback(
    plan: &mut ListenerPlan,
    advertise: Option<&ExternalListener>,
) -> Result<(), String> {
    if let Some(advertise) = advertise {
        remove_external(plan, advertise.port)?;
    }
    if plan.configured_value.is_empty() {
        let at = plan.inter_broker_index();
        move_to_loopback(&mut plan.listeners[at]);
    }
    let mut reachable = plan.listeners.iter().filter(|one| !one.ip.is_loopback());
    let open = reachable.find_map(|one| Some((one, why_open(one)?)));
    open.map_or(Ok(()), |(PlannedListener { name, ip, .. }, why)| {
        Err(format!("the listener {name} on {ip} {why}"))
    })
}

/// Removes the listener of `--advertise`. Its counterpart takes over the fixed ports, at the usual distance.
fn remove_external(plan: &mut ListenerPlan, first_port: u16) -> Result<(), String> {
    let port = match first_port {
        0 => PortPreference::Any,
        _ => PortPreference::Exactly(first_port.checked_add(SECURE_PORT_DISTANCE).ok_or_else(|| {
            format!("{SECURE_EXTERNAL} lies {SECURE_PORT_DISTANCE} ports above {first_port}, but there is no port after 65535")
        })?),
    };
    // Only the secured counterparts follow it in the plan, so no other listener refers to an index that changes.
    plan.listeners.retain(|one| one.name != EXTERNAL);
    let secured = plan
        .listeners
        .iter_mut()
        .find(|one| one.name == SECURE_EXTERNAL);
    secured.expect("--secure has added the counterpart").port = port;
    Ok(())
}

fn move_to_loopback(listener: &mut PlannedListener) {
    if listener.ip.is_loopback() {
        return;
    }
    listener.ip = match listener.ip {
        IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
    };
    // The advertised host may no longer lead to it.
    listener.advertised = None;
}

/// Why anybody who reaches the listener can use it, and what to do about that.
fn why_open(listener: &PlannedListener) -> Option<&'static str> {
    let requirements = &listener.protection.requirements;
    if requirements.needs_client_certificate {
        None
    } else if !requirements.protocol.has_sasl() {
        Some("requires no login; bind it to 127.0.0.1, or give it SASL or ssl.client.auth=required")
    } else if listener.protection.login.accepts_unsecured_tokens() {
        Some(
            "accepts unsecured OAUTHBEARER tokens, which anybody can write; bind it to 127.0.0.1, or require signed tokens",
        )
    } else {
        None
    }
}
