//! `klar ctl health`: the health check of the container image.
//!
//! A broker that was stopped, killed or paused on request does not fail it, because tests do that on purpose.

use klar_diagnosis::problems::find_storage_problems;
use klar_model::{BrokerSnapshot, BrokerState, ClusterSnapshot, Failure};

use crate::cli::error::CtlError;
use crate::cli::print::{is_json, print_as_json, print_line};

pub fn check(snapshot: &ClusterSnapshot) -> Result<(), CtlError> {
    let unhealthy =
        |what: String, fix: String| CtlError::Failed(Failure::new("UNHEALTHY", what, fix));
    if let Some(what) = snapshot.brokers.iter().find_map(problem) {
        return Err(unhealthy(what, String::new()));
    }
    if let Some(found) = find_storage_problems(snapshot).into_iter().next() {
        return Err(unhealthy(found.text, found.fix));
    }

    if is_json() {
        print_as_json(&serde_json::json!({"healthy": true}))
    } else {
        print_line("Healthy.")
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klar_base::ids::{BrokerId, Offset};
    use klar_model::{LogProblem, PartitionSnapshot, ReplicaSnapshot, TopicSnapshot};

    use super::*;

    #[test]
    fn damage_that_no_replica_replaces_is_unhealthy() {
        let damage = LogProblem::Damaged {
            offsets: Offset(2)..Offset(3),
            cause: "the batch is cut off".into(),
        };
        let partition = PartitionSnapshot {
            isr: vec![BrokerId(1)],
            replicas: vec![ReplicaSnapshot {
                log_problem: Some(Arc::new(damage)),
                ..ReplicaSnapshot::unknown(BrokerId(1))
            }],
            ..PartitionSnapshot::default()
        };
        let snapshot = ClusterSnapshot {
            brokers: vec![BrokerSnapshot::running(BrokerId(1))],
            topics: vec![Arc::new(TopicSnapshot {
                partitions: vec![partition],
                ..TopicSnapshot::default()
            })],
            ..ClusterSnapshot::default()
        };

        let result = check(&snapshot);
        assert!(matches!(result, Err(CtlError::Failed(failure)) if failure.name == "UNHEALTHY"));
    }
}
