//! Current faults, and the commands that break or repair a broker, a link, a partition or the cluster right now.
//!
//! The cluster's picture, the inspector, the keys and the palette all take their commands from here. Faults are read from
//! the picture, so each is shown for exactly as long as it lasts, no matter who caused it.

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_inspect::{BrokerSnapshot, BrokerState, ClusterSnapshot, Command, PartitionSnapshot};

use super::moves;
use super::replicas::{ReplicaRole, is_up};

/// Delays a link is offered, milliseconds.
const DELAYS_MS: [u32; 3] = [50, 200, 1_000];

/// What an offer does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Kill,
    Stop,
    Restart,
    Pause,
    Resume,
    Cut,
    CutOneWay,
    Slow,
    Quicken,
    HealLink,
    Heal,
    Elect,
    ElectUnclean,
    CancelMove,
    Add,
    /// Takes a broker out of the cluster, once that was confirmed.
    Remove,
    /// How time passes.
    Time,
}

/// One command that makes sense now.
#[derive(Debug, Clone, PartialEq)]
pub struct Offer {
    pub verb: Verb,
    /// On a button beside what it is about: `Kill`.
    pub short: String,
    /// By itself: `Kill broker 2`.
    pub name: String,
    pub command: Command,
}

impl Offer {
    fn new(verb: Verb, short: &str, about: &str, command: Command) -> Offer {
        Offer {
            verb,
            short: short.to_owned(),
            name: format!("{short} {about}"),
            command,
        }
    }

    /// It makes something stop working.
    pub fn breaks(&self) -> bool {
        use Verb::{Cut, CutOneWay, ElectUnclean, Kill};
        matches!(self.verb, Kill | Cut | CutOneWay | ElectUnclean)
    }
}

/// What can be done to a broker; what its card offers comes first.
pub fn on_broker(picture: &ClusterSnapshot, broker: BrokerId) -> Vec<Offer> {
    let Some(found) = picture.broker(broker) else {
        return Vec::new();
    };
    let about = format!("broker {broker}");
    let kill = Offer::new(Verb::Kill, "Kill", &about, Command::KillBroker { broker });
    let stop = Offer::new(Verb::Stop, "Stop", &about, Command::StopBroker { broker });
    let restart = Command::RestartBroker { broker };
    let restart = Offer::new(Verb::Restart, "Restart", &about, restart);
    let pause = Offer::new(
        Verb::Pause,
        "Pause",
        &about,
        Command::PauseBroker { broker },
    );
    let resume = Command::ResumeBroker { broker };
    let resume = Offer::new(Verb::Resume, "Resume", &about, resume);
    let mut offers = match found.state {
        BrokerState::Running => vec![kill, pause, stop, restart],
        BrokerState::Starting | BrokerState::Stopping => vec![kill],
        BrokerState::Paused => vec![resume, kill],
        BrokerState::Stopped | BrokerState::Killed | BrokerState::Crashed { .. } => vec![restart],
    };
    if picture.brokers.len() > 1 {
        let remove = Command::RemoveBroker { broker };
        offers.push(Offer::new(Verb::Remove, "Remove", &about, remove));
    }
    offers
}

/// What can be done to the link between two brokers.
pub fn on_link(picture: &ClusterSnapshot, a: BrokerId, b: BrokerId) -> Vec<Offer> {
    let about = format!("link {a}–{b}");
    let is_cut = |from, to| picture.link(from, to).is_some_and(|link| link.cut);
    let delay = |from, to| picture.link(from, to).map_or(0, |link| link.delay_ms);
    let cut = |from, to, both_ways| Command::CutLink {
        from,
        to,
        both_ways,
    };
    let mut offers = Vec::new();
    offers.extend(heal_link(picture, a, b));
    if !is_cut(a, b) || !is_cut(b, a) {
        offers.push(Offer::new(Verb::Cut, "Cut", &about, cut(a, b, true)));
    }
    for (from, to) in [(a, b), (b, a)] {
        if !is_cut(from, to) {
            let short = format!("Cut {from}→{to}");
            let name = format!("of {about}");
            offers.push(Offer::new(
                Verb::CutOneWay,
                &short,
                &name,
                cut(from, to, false),
            ));
        }
    }
    let slow = |delay_ms| Command::SlowLink { a, b, delay_ms };
    for delay_ms in DELAYS_MS {
        if delay(a, b) != u64::from(delay_ms) {
            let short = format!("Slow by {delay_ms} ms:");
            let mut offer = Offer::new(Verb::Slow, &short, &about, slow(delay_ms));
            offer.short = format!("Slow by {delay_ms} ms");
            offers.push(offer);
        }
    }
    if delay(a, b) + delay(b, a) > 0 {
        offers.push(Offer::new(Verb::Quicken, "No delay on", &about, slow(0)));
    }
    offers.extend(heal(picture));
    offers
}

/// Mends a link, if it needs it.
pub fn heal_link(picture: &ClusterSnapshot, a: BrokerId, b: BrokerId) -> Option<Offer> {
    let ways = [(a, b), (b, a)];
    let needed = picture
        .links
        .iter()
        .any(|link| ways.contains(&(link.from, link.to)));
    let about = format!("link {a}–{b}");
    needed.then(|| Offer::new(Verb::HealLink, "Heal", &about, Command::HealLink { a, b }))
}

/// Mends every link, if one needs it.
pub fn heal(picture: &ClusterSnapshot) -> Option<Offer> {
    let needed = !picture.links.is_empty();
    needed.then(|| {
        let mut offer = Offer::new(Verb::Heal, "Heal", "all links", Command::HealLinks);
        offer.short.clone_from(&offer.name);
        offer
    })
}

/// Who else may lead a partition, and the way back from a move.
pub fn on_partition(picture: &ClusterSnapshot, topic: &str, index: PartitionIndex) -> Vec<Offer> {
    let Some(partition) = picture.partition(topic, index) else {
        return Vec::new();
    };
    let able = partition.replicas.iter().filter_map(|replica| {
        let unclean = may_lead(picture, partition, replica.broker).ok()?;
        Some(elect(topic, index, replica.broker, unclean))
    });
    able.chain(moves::cancel(topic, partition)).collect()
}

/// Has a broker lead a partition.
pub fn elect(topic: &str, index: PartitionIndex, broker: BrokerId, unclean: bool) -> Offer {
    let about = format!("as leader of {topic}-{index}");
    let (verb, short) = if unclean {
        (
            Verb::ElectUnclean,
            format!("Elect broker {broker} uncleanly"),
        )
    } else {
        (Verb::Elect, format!("Elect broker {broker}"))
    };
    let command = Command::ElectLeader {
        topic: topic.to_owned(),
        partition: index,
        broker,
        unclean,
    };
    Offer::new(verb, &short, &about, command)
}

/// Whether records may be lost if a broker that holds a replica is elected; or why it cannot be.
pub fn may_lead(
    picture: &ClusterSnapshot,
    partition: &PartitionSnapshot,
    id: BrokerId,
) -> Result<bool, String> {
    moves::takes(picture, id)?;
    if partition.leader == Some(id) {
        return Err(format!("broker {id} leads already"));
    }
    if moves::is_moving(partition) {
        return Err("its replicas are on their way: wait, or cancel the move".to_owned());
    }
    let mut replicas = partition.replicas.iter();
    let Some(replica) = replicas.find(|replica| replica.broker == id) else {
        return Err(format!("broker {id} holds no replica"));
    };
    match ReplicaRole::of(partition, replica) {
        ReplicaRole::InSync => Ok(false),
        _ if partition.leader.is_none() => Ok(true),
        role => Err(format!(
            "broker {id} is {}: records could be lost",
            role.word()
        )),
    }
}

/// What can be done to the cluster as a whole.
pub fn on_cluster(picture: &ClusterSnapshot) -> Vec<Offer> {
    let add = Offer::new(Verb::Add, "Add", "a broker", Command::AddBroker);
    std::iter::once(add).chain(heal(picture)).collect()
}

/// Something that does not work at present.
#[derive(Debug, Clone, PartialEq)]
pub struct Fault {
    /// `Link 1–2 cut`.
    pub what: String,
    /// Nothing arrives at all, or a broker is dead; else something only takes longer.
    pub grave: bool,
}

/// What is wrong with the links between brokers.
pub fn faulty_links(picture: &ClusterSnapshot) -> Vec<Fault> {
    let mut faults = Vec::new();
    for link in &picture.links {
        let back = picture.link(link.to, link.from);
        let both = back.is_some_and(|back| (back.cut, back.delay_ms) == (link.cut, link.delay_ms));
        if both && link.from > link.to {
            continue;
        }
        let arrow = if both { "–" } else { "→" };
        let what = if link.cut {
            format!("link {}{arrow}{} cut", link.from, link.to)
        } else {
            format!(
                "link {}{arrow}{} {} ms slower",
                link.from, link.to, link.delay_ms
            )
        };
        faults.push(Fault {
            what,
            grave: link.cut,
        });
    }
    faults
}

/// Whether pulling the plug takes anything from a broker.
pub fn can_lose(broker: &BrokerSnapshot) -> bool {
    is_up(&broker.state) || broker.state == BrokerState::Paused
}

/// The ways back from what is wrong with brokers.
pub fn ways_back(picture: &ClusterSnapshot) -> Vec<Offer> {
    let down = picture
        .brokers
        .iter()
        .filter(|broker| !is_up(&broker.state));
    let offers = down.filter_map(|broker| on_broker(picture, broker.id).into_iter().next());
    let back = |offer: &Offer| matches!(offer.verb, Verb::Restart | Verb::Resume);
    offers.filter(back).collect()
}

#[cfg(test)]
mod tests {
    use klar_inspect::LinkSnapshot;

    use super::*;

    fn link(from: i32, to: i32, cut: bool, delay_ms: u64) -> LinkSnapshot {
        LinkSnapshot {
            from: BrokerId(from),
            to: BrokerId(to),
            cut,
            delay_ms,
        }
    }

    #[test]
    fn a_fault_of_both_directions_is_told_once() {
        let links = vec![
            link(1, 2, true, 0),
            link(2, 1, true, 0),
            link(1, 3, true, 0),
            link(2, 3, false, 200),
            link(3, 2, false, 200),
        ];
        let told = |links| {
            let picture = ClusterSnapshot {
                links,
                ..ClusterSnapshot::default()
            };
            let faults = faulty_links(&picture).into_iter();
            faults.map(|fault| fault.what).collect::<Vec<_>>()
        };
        assert_eq!(
            told(links),
            ["link 1–2 cut", "link 1→3 cut", "link 2–3 200 ms slower"]
        );
        assert!(told(Vec::new()).is_empty());
    }

    #[test]
    fn a_cut_direction_is_not_offered_again() {
        let links = vec![link(1, 2, true, 0)];
        let picture = ClusterSnapshot {
            links,
            ..ClusterSnapshot::default()
        };
        let names: Vec<String> = on_link(&picture, BrokerId(1), BrokerId(2))
            .into_iter()
            .filter(|offer| offer.verb != Verb::Slow)
            .map(|offer| offer.name)
            .collect();
        let expected = [
            "Heal link 1–2",
            "Cut link 1–2",
            "Cut 2→1 of link 1–2",
            "Heal all links",
        ];
        assert_eq!(names, expected);
    }

    #[test]
    fn a_link_as_good_as_new_is_not_healed_because_another_one_is_not() {
        let links = vec![link(2, 1, false, 200)];
        let picture = ClusterSnapshot {
            links,
            ..ClusterSnapshot::default()
        };
        let healed = |a, b| heal_link(&picture, BrokerId(a), BrokerId(b)).map(|o| o.command);
        let (a, b) = (BrokerId(1), BrokerId(2));
        assert_eq!(healed(1, 2), Some(Command::HealLink { a, b }));
        assert_eq!(healed(1, 3), None);
    }
}
