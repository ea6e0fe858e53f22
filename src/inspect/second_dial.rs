//! Why a client does not reach the advertised addresses, and how to fix it.
//!
//! Brokers see only the first connection. klar infers why the second one fails from the two addresses and from where the
//! client seems to run.

use std::collections::BTreeSet;

use super::listeners::{is_loopback, is_of_containers};
use super::{Checkup, ClientPlace, ListenerSnapshot, Way};

/// The mistake behind a second dial that never came, and its remedy.
pub(super) fn remedy(checkup: &Checkup, listeners: &[ListenerSnapshot]) -> String {
    let told = checkup.told.iter();
    let told: Vec<_> = told
        .filter_map(|one| one.address.rsplit_once(':'))
        .collect();
    let host = told.first().map_or("", |(host, _)| bare(host));
    let ports: BTreeSet<&str> = told.iter().map(|(_, port)| *port).collect();
    let ports = ports.into_iter().collect::<Vec<_>>().join(", ");
    let used = listeners.iter().find(|l| l.name == checkup.listener);
    let advertised = used.is_some_and(|used| used.advertised_host.is_some());
    let is_here = is_loopback(bare(&checkup.host));
    let mistake = match is_loopback(host) {
        true if !is_here => {
            format!("{host} is the client's own machine, or the container it runs in.")
        }
        true => format!(
            "If it runs in a container or behind a tunnel, {host} is another machine there."
        ),
        false if advertised && is_here && is_of_containers(host) => {
            format!("Only containers know the name {host}.")
        }
        false if advertised => {
            format!("Probably {host} is unknown where it runs, or leads to another machine.")
        }
        false => {
            return format!(
                "Let ports {ports} of {host} through from where it runs, each under its own number."
            );
        }
    };
    let place = if is_here && !is_loopback(host) {
        ClientPlace::ThisMachine
    } else {
        ClientPlace::Container
    };
    let others = listeners.iter().filter(|l| l.name != checkup.listener);
    let mut better = others.filter_map(|listener| match listener.way_from(place) {
        Way::Bootstrap(string) => Some(format!(
            "Have it dial {string} (listener {})",
            listener.name
        )),
        _ => None,
    });
    let fix = better.next().unwrap_or_else(|| if advertised {
        format!(
            "Correct the host of {} in advertised.listeners, or start klar with --advertise and a host that the client reaches",
            checkup.listener
        )
    } else {
        "Start klar with --advertise host.docker.internal, or another name that the client has for this machine, and dial that".to_owned()
    });
    if is_here {
        format!("{mistake} {fix}. A port forward must keep the numbers {ports}.")
    } else {
        format!("{mistake} {fix}.")
    }
}

/// A host without the brackets of an IPv6 address.
fn bare(host: &str) -> &str {
    host.trim_start_matches('[').trim_end_matches(']')
}
