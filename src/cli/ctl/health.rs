//! `klar ctl health`: the health check of the container image.
//!
//! A broker that was stopped, killed or paused on request does not fail it, because tests do that on purpose.

use klar_model::{BrokerSnapshot, BrokerState, ClusterSnapshot, Failure};

use crate::cli::error::CtlError;
use crate::cli::print::{is_json, print_as_json, print_line};

pub fn check(snapshot: &ClusterSnapshot) -> Result<(), CtlError> {
    match snapshot.brokers.iter().find_map(problem) {
        None if is_json() => print_as_json(&serde_json::json!({"healthy": true})),
        None => print_line("Healthy."),
        Some(what) => Err(CtlError::Failed(Failure::new(
            "UNHEALTHY",
            what,
            String::new(),
        ))),
    }
}

fn problem(broker: &BrokerSnapshot) -> Option<String> {
    let id = broker.id;
    match (&broker.state, &broker.disk_problem) {
        (BrokerState::Crashed { message }, _) => Some(format!("broker {id} crashed: {message}")),
        (_, Some(problem)) => Some(format!("broker {id} cannot write: {problem}")),
        (_, None) => None,
    }
}
