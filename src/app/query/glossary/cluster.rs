//! Terms about brokers and the controller.

use klar_base::ids::BrokerId;
use klar_inspect::EventKind;

use super::{ExampleContext, GlossaryEntry};
use crate::format;
use crate::query::replicas::{brokers_text, is_up};

pub const ENTRIES: &[GlossaryEntry] = &[
    GlossaryEntry {
        term: "broker",
        aliases: &["server", "node"],
        labels: &["Broker", "broker"],
        definition: [
            "One server of the cluster.",
            "It stores partitions, and clients write to it and read from it.",
        ],
        example: broker_example,
    },
    GlossaryEntry {
        term: "controller",
        aliases: &["KRaft controller"],
        labels: &[],
        definition: [
            "The broker that decides who leads what.",
            "It notices brokers that fall silent and elects new leaders; if it dies itself, \
             another voter takes over.",
        ],
        example: controller_example,
    },
    GlossaryEntry {
        term: "metadata quorum",
        aliases: &["KRaft", "quorum", "voter"],
        labels: &["In the quorum", "Metadata", "node"],
        definition: [
            "The brokers that vote on what the cluster knows about itself: its topics, \
             partitions, leaders and settings.",
            "A change counts once a majority of them has it on disk, so losing a minority loses \
             nothing.",
        ],
        example: |context| {
            let quorum = context.snapshot.quorum.as_ref()?;
            let voters = quorum.replicas.iter().filter(|one| one.voter);
            let voters: Vec<BrokerId> = voters.map(|one| one.broker).collect();
            let vote = if voters.len() == 1 { "votes" } else { "vote" };
            Some(format!(
                "{} {vote}, in epoch {}",
                brokers_text(&voters),
                quorum.epoch
            ))
        },
    },
    GlossaryEntry {
        term: "observer",
        aliases: &[],
        labels: &[],
        definition: [
            "A broker that follows the cluster's metadata but has no vote.",
            "It stores and leads partitions like any other, and never becomes controller.",
        ],
        example: |context| {
            let replicas = &context.snapshot.quorum.as_ref()?.replicas;
            let observers = replicas.iter().filter(|one| !one.voter);
            let observers: Vec<BrokerId> = observers.map(|one| one.broker).collect();
            Some(if observers.is_empty() {
                "every broker votes".to_owned()
            } else {
                brokers_text(&observers)
            })
        },
    },
    GlossaryEntry {
        term: "broker epoch",
        aliases: &[],
        labels: &["Broker epoch"],
        definition: [
            "A number that the controller gives a broker each time it starts, always a higher one.",
            "Requests from before a restart carry the old number and are refused.",
        ],
        example: |context| {
            let broker = context.broker()?;
            let epoch = format::signed(broker.registration?.epoch.0);
            Some(format!("broker {} has {epoch}", broker.id))
        },
    },
    GlossaryEntry {
        term: "fenced",
        aliases: &["fencing"],
        labels: &["Fenced"],
        definition: [
            "The controller no longer counts on a fenced broker: it leads nothing and is in no \
             ISR.",
            "That happens when its heartbeats stop, and ends when they arrive again and it has \
             caught up.",
        ],
        example: |context| {
            let fenced = context.snapshot.brokers.iter();
            let fenced = fenced.filter(|broker| broker.registration.is_some_and(|one| one.fenced));
            let fenced: Vec<BrokerId> = fenced.map(|broker| broker.id).collect();
            Some(if fenced.is_empty() {
                "no broker is fenced".to_owned()
            } else {
                brokers_text(&fenced)
            })
        },
    },
    GlossaryEntry {
        term: "bootstrap servers",
        aliases: &["bootstrap.servers"],
        labels: &["Bootstrap"],
        definition: [
            "The addresses that a client tries first.",
            "Whichever broker answers there tells it about all the others, so one address is \
             enough to connect.",
        ],
        example: |context| {
            let addresses = &context.snapshot.bootstrap;
            (!addresses.is_empty()).then(|| addresses.replace(',', ", "))
        },
    },
    GlossaryEntry {
        term: "listener",
        aliases: &["advertised.listeners"],
        labels: &["Listens on"],
        definition: [
            "The address at which a broker takes connections.",
            "Clients go to the address that the broker advertises, and if they cannot reach that \
             one, they connect and then get nowhere.",
        ],
        example: |context| {
            let broker = context.broker()?;
            let (id, host, port) = (broker.id, &broker.host, broker.port);
            Some(format!("broker {id} listens on {host}:{port}"))
        },
    },
    GlossaryEntry {
        term: "cluster id",
        aliases: &["cluster.id"],
        labels: &["Cluster id"],
        definition: [
            "A random name that a cluster gets when it is created.",
            "It tells clusters apart that answer at the same address one after the other.",
        ],
        example: |context| {
            let id = &context.snapshot.cluster_id;
            (!id.is_empty()).then(|| id.clone())
        },
    },
];

fn broker_example(context: &ExampleContext<'_>) -> Option<String> {
    let ids = |up: bool| -> Vec<BrokerId> {
        let all = context.snapshot.brokers.iter();
        let those = all.filter(|broker| is_up(&broker.state) == up);
        those.map(|broker| broker.id).collect()
    };
    let (up, down) = (ids(true), ids(false));
    let run = if up.len() > 1 { "run" } else { "runs" };
    let text = format!("{} {run}", brokers_text(&up));
    match down.len() {
        0 if up.is_empty() => None,
        0 => Some(text),
        1 => Some(format!("{text}, {} does not", brokers_text(&down))),
        _ => Some(format!("{text}, {} do not", brokers_text(&down))),
    }
}

/// `broker 1, elected 12 s ago`.
fn controller_example(context: &ExampleContext<'_>) -> Option<String> {
    let id = context.snapshot.controller?;
    let mut newest_first = context.snapshot.events.iter().rev();
    let elected = newest_first.find(|event| {
        event.broker == Some(id) && matches!(event.kind, EventKind::ControllerChanged { .. })
    });
    Some(match elected {
        Some(event) => format!(
            "broker {id}, elected {}",
            format::ago(context.now, event.time)
        ),
        None => format!("broker {id}"),
    })
}
