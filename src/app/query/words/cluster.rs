//! Terms about brokers and the controller.

use klar_base::ids::BrokerId;
use klar_inspect::EventKind;

use super::{Here, Word};
use crate::format;
use crate::query::replicas::{brokers, is_up};

pub const WORDS: &[Word] = &[
    Word {
        term: "broker",
        names: &["server", "node"],
        labels: &["Broker", "broker"],
        says: [
            "One server of the cluster.",
            "It stores partitions, and clients write to it and read from it.",
        ],
        example: who_runs,
    },
    Word {
        term: "controller",
        names: &["KRaft controller"],
        labels: &[],
        says: [
            "The broker that decides who leads what.",
            "It notices brokers that fall silent and elects new leaders; if it dies itself, \
             another voter takes over.",
        ],
        example: controller,
    },
    Word {
        term: "metadata quorum",
        names: &["KRaft", "quorum", "voter"],
        labels: &["In the quorum", "Metadata", "node"],
        says: [
            "The brokers that vote on what the cluster knows about itself: its topics, \
             partitions, leaders and settings.",
            "A change counts once a majority of them has it on disk, so losing a minority loses \
             nothing.",
        ],
        example: |here| {
            let quorum = here.picture.quorum.as_ref()?;
            let voters = quorum.replicas.iter().filter(|one| one.voter);
            let voters: Vec<BrokerId> = voters.map(|one| one.broker).collect();
            let vote = if voters.len() == 1 { "votes" } else { "vote" };
            Some(format!(
                "{} {vote}, in epoch {}",
                brokers(&voters),
                quorum.epoch
            ))
        },
    },
    Word {
        term: "observer",
        names: &[],
        labels: &[],
        says: [
            "A broker that follows the cluster's metadata but has no vote.",
            "It stores and leads partitions like any other, and never becomes controller.",
        ],
        example: |here| {
            let replicas = &here.picture.quorum.as_ref()?.replicas;
            let observers = replicas.iter().filter(|one| !one.voter);
            let observers: Vec<BrokerId> = observers.map(|one| one.broker).collect();
            Some(if observers.is_empty() {
                "every broker votes".to_owned()
            } else {
                brokers(&observers)
            })
        },
    },
    Word {
        term: "broker epoch",
        names: &[],
        labels: &["Broker epoch"],
        says: [
            "A number that the controller gives a broker each time it starts, always a higher one.",
            "Requests from before a restart carry the old number and are refused.",
        ],
        example: |here| {
            let broker = here.broker()?;
            let epoch = format::signed(broker.registration?.epoch.0);
            Some(format!("broker {} has {epoch}", broker.id))
        },
    },
    Word {
        term: "fenced",
        names: &["fencing"],
        labels: &["To the others"],
        says: [
            "The controller no longer counts on a fenced broker: it leads nothing and is in no \
             ISR.",
            "That happens when its heartbeats stop, and ends when they arrive again and it has \
             caught up.",
        ],
        example: |here| {
            let fenced = here.picture.brokers.iter();
            let fenced = fenced.filter(|broker| broker.registration.is_some_and(|one| one.fenced));
            let fenced: Vec<BrokerId> = fenced.map(|broker| broker.id).collect();
            Some(if fenced.is_empty() {
                "no broker is fenced".to_owned()
            } else {
                brokers(&fenced)
            })
        },
    },
    Word {
        term: "bootstrap servers",
        names: &["bootstrap.servers"],
        labels: &["Bootstrap"],
        says: [
            "The addresses that a client tries first.",
            "Whichever broker answers there tells it about all the others, so one address is \
             enough to connect.",
        ],
        example: |here| {
            let addresses = &here.picture.bootstrap;
            (!addresses.is_empty()).then(|| addresses.replace(',', ", "))
        },
    },
    Word {
        term: "listener",
        names: &["advertised.listeners"],
        labels: &["Listens on"],
        says: [
            "The address at which a broker takes connections.",
            "Clients go to the address that the broker advertises, and if they cannot reach that \
             one, they connect and then get nowhere.",
        ],
        example: |here| {
            let broker = here.broker()?;
            let (id, host, port) = (broker.id, &broker.host, broker.port);
            Some(format!("broker {id} listens on {host}:{port}"))
        },
    },
    Word {
        term: "cluster id",
        names: &["cluster.id"],
        labels: &["Cluster id"],
        says: [
            "A random name that a cluster gets when it is created.",
            "It tells clusters apart that answer at the same address one after the other.",
        ],
        example: |here| {
            let id = &here.picture.cluster_id;
            (!id.is_empty()).then(|| id.clone())
        },
    },
];

fn who_runs(here: &Here<'_>) -> Option<String> {
    let ids = |up: bool| -> Vec<BrokerId> {
        let all = here.picture.brokers.iter();
        let those = all.filter(|broker| is_up(&broker.state) == up);
        those.map(|broker| broker.id).collect()
    };
    let (up, down) = (ids(true), ids(false));
    let run = if up.len() > 1 { "run" } else { "runs" };
    let said = format!("{} {run}", brokers(&up));
    match down.len() {
        0 if up.is_empty() => None,
        0 => Some(said),
        1 => Some(format!("{said}, {} does not", brokers(&down))),
        _ => Some(format!("{said}, {} do not", brokers(&down))),
    }
}

/// `broker 1, elected 12 s ago`.
fn controller(here: &Here<'_>) -> Option<String> {
    let id = here.picture.controller?;
    let mut newest_first = here.picture.events.iter().rev();
    let elected = newest_first.find(|event| {
        event.broker == Some(id) && matches!(event.kind, EventKind::ControllerChanged { .. })
    });
    Some(match elected {
        Some(event) => format!("broker {id}, elected {}", format::ago(here.now, event.time)),
        None => format!("broker {id}"),
    })
}
