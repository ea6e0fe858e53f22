//! What is broken or held in the cluster right now, mostly because klar was told to do so.

use klar_model::{BrokerState, ClusterSnapshot, ConsumerState, named_brokers, one_line};
use serde::Serialize;

#[derive(Serialize)]
pub struct PrintedFault {
    pub kind: &'static str,
    pub text: String,
}

pub fn list(snapshot: &ClusterSnapshot) -> Vec<PrintedFault> {
    let mut faults = Vec::new();
    let mut add = |kind, text: String| {
        let text = one_line(&text).into_owned();
        faults.push(PrintedFault { kind, text });
    };

    let pace = &snapshot.pace;
    if pace.paused {
        add("time", "Time: paused".into());
    } else if pace.slowdown > 1 {
        add("time", format!("Time: {} times slower", pace.slowdown));
    }
    if pace.replication_frozen {
        add("replication", "Replication: frozen".into());
    }

    for armed in snapshot.injections.iter().filter(|rule| rule.is_armed) {
        let (what, when) = (armed.rule.description(), armed.rule.schedule.description());
        add("injection", format!("Rule {}: {what} ({when})", armed.id));
    }
    for split in &snapshot.splits {
        let rack = snapshot.rack_named_by(&split.brokers);
        let rack = rack.map_or(String::new(), |rack| format!(" (rack {rack})"));
        let clients = if split.from_clients {
            ", from clients too"
        } else {
            ""
        };
        let brokers = named_brokers(&split.brokers);
        add("split", format!("Cut off{clients}: {brokers}{rack}"));
    }
    // Scripts find a single broker's links here, too. A rack would have dozens.
    let is_in_large_split = |id| {
        snapshot
            .split_of(id)
            .is_some_and(|split| split.brokers.len() > 1)
    };
    for link in &snapshot.links {
        let crosses = snapshot.split_of(link.from) != snapshot.split_of(link.to);
        if crosses && (is_in_large_split(link.from) || is_in_large_split(link.to)) {
            continue;
        }
        let state = match (link.cut, link.delay_ms) {
            (true, _) => "cut".to_owned(),
            (false, 0) => "lossy".to_owned(),
            (false, delay_ms) => format!("delayed by {delay_ms} ms"),
        };
        add(
            "link",
            format!("Link from broker {} to {}: {state}", link.from, link.to),
        );
    }
    for consumer in &snapshot.consumers {
        if consumer.state == ConsumerState::Paused {
            add(
                "consumer",
                format!("Consumer {}: paused", consumer.client_id),
            );
        }
    }

    for broker in &snapshot.brokers {
        if let Some(problem) = &broker.disk_problem {
            add("disk", format!("Disk of broker {}: {problem}", broker.id));
        }
        if broker.state != BrokerState::Running || !broker.is_in_use() {
            add(
                "broker",
                format!("Broker {}: {}", broker.id, super::state_name(broker)),
            );
        }
    }
    faults
}
