//! The Cluster view of a remote cluster: the map of replicas where it fits, and tables for any size.

use egui::Ui;
use klar_inspect::{BrokerSnapshot, Fact, PartitionSnapshot, QuorumReplica};

use super::Cluster;
use crate::format;
use crate::inspector::remote::state_ink;
use crate::query::census::Tally;
use crate::query::moves::is_moving;
use crate::query::nothing::filtered;
use crate::query::replicas::is_thin;
use crate::query::reported::{self, or_dash};
use crate::scene::Scene;
use crate::state::{ClusterTab, Selection};
use crate::theme::{Theme, space};
use crate::views::partitions::{self, About, Place};
use crate::widgets::{self, Cell, Column, DataTable};

/// The map draws at most this many brokers and replicas.
const MAP_BROKERS: usize = 10;
const MAP_REPLICAS: usize = 9_000;
/// Partitions that a table lists; the filter finds the others.
const LISTED: usize = 2_000;

const BROKERS: &[Column] = &[
    Column::fixed("broker", 48.0),
    Column::text("address"),
    Column::fixed("rack", 96.0).goes(1),
    Column::fixed("state", 80.0),
    Column::number("leads", 56.0),
    Column::number("replicas", 56.0),
    Column::number("out of ISR", 64.0).goes(1),
];
const QUORUM: &[Column] = &[
    Column::fixed("node", 48.0),
    Column::text("status"),
    Column::number("log end", 104.0),
    Column::number("behind", 72.0),
    Column::number("last fetch", 104.0),
    Column::number("last caught up", 104.0).goes(1),
];

impl Cluster {
    pub(super) fn remote(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let first = || {
            if too_large(scene, "").is_some() {
                ClusterTab::Brokers
            } else {
                ClusterTab::Map
            }
        };
        let mut tab = scene.state.cluster_tab.unwrap_or_else(first);
        let hint = match tab {
            ClusterTab::Brokers => "Filter brokers",
            ClusterTab::Quorum => "Filter nodes",
            _ => "Filter by topic",
        };
        self.head(ui, scene, hint);
        let is_chosen = tabs(ui, scene, &mut tab);
        if is_chosen {
            self.filter.clear();
        }
        // The first tab depends on the cluster's size, which is known once its topics are listed.
        if is_chosen || scene.remote().is_some_and(|remote| remote.listed.is_some()) {
            scene.state.cluster_tab = Some(tab);
        }
        let wanted = self.filter.trim().to_lowercase();
        let clear = match tab {
            ClusterTab::Map => match too_large(scene, &wanted) {
                Some(why) => widgets::empty(ui, &why, None),
                None => return self.picture(ui, scene),
            },
            ClusterTab::Brokers => brokers(ui, scene, &wanted),
            ClusterTab::Unhealthy => unhealthy(ui, scene, &wanted),
            ClusterTab::Quorum => quorum(ui, scene, &wanted),
            ClusterTab::Moves => moves(ui, scene, &wanted),
        };
        if clear {
            self.filter.clear();
        }
    }
}

fn tabs(ui: &mut Ui, scene: &Scene<'_>, tab: &mut ClusterTab) -> bool {
    let moves = match scene.census().moving {
        0 => "Reassignments".to_owned(),
        some => format!("Reassignments {}", format::count(some as u64)),
    };
    let all = [
        (ClusterTab::Map, "Map".to_owned()),
        (ClusterTab::Brokers, "Brokers".to_owned()),
        (ClusterTab::Unhealthy, "Unhealthy partitions".to_owned()),
        (ClusterTab::Quorum, "Quorum".to_owned()),
        (ClusterTab::Moves, moves),
    ];
    widgets::tabs(ui, tab, &all)
}

/// Why the map cannot show the topics that match.
fn too_large(scene: &Scene<'_>, wanted: &str) -> Option<String> {
    if scene.picture.brokers.len() > MAP_BROKERS {
        return Some(format!(
            "The map has room for {MAP_BROKERS} brokers. Open one under Brokers to see its replicas."
        ));
    }
    let internal = scene.state.remembered.internal_topics;
    let topics = scene
        .picture
        .topics
        .iter()
        .filter(|topic| internal || !topic.internal);
    let topics =
        topics.filter(|topic| wanted.is_empty() || topic.name.to_lowercase().contains(wanted));
    topics
        .flat_map(|topic| &topic.partitions)
        .flat_map(|p| &p.replicas)
        .nth(MAP_REPLICAS)?;
    let most = format::count(MAP_REPLICAS as u64);
    Some(format!(
        "The map has room for {most} replicas. Filter by topic to see a part of the cluster."
    ))
}

fn brokers(ui: &mut Ui, scene: &mut Scene<'_>, wanted: &str) -> bool {
    let (picture, theme) = (scene.picture, Theme::of(ui));
    let rack = |one: &BrokerSnapshot| {
        or_dash(reported::remote_broker(picture, one.id).and_then(|one| one.rack.clone()))
    };
    let words = |one: &BrokerSnapshot| {
        [
            one.id.to_string(),
            or_dash(reported::address(one)),
            rack(one),
            reported::broker_word(picture, one).to_owned(),
        ]
    };
    let matches = |one: &&BrokerSnapshot| {
        words(one)
            .iter()
            .any(|word| word.to_lowercase().contains(wanted))
    };
    let shown: Vec<&BrokerSnapshot> = picture.brokers.iter().filter(matches).collect();
    if shown.is_empty() {
        return widgets::nothing(
            ui,
            &filtered("broker", wanted, "its id, address, rack or state"),
            true,
        );
    }
    let current = shown
        .iter()
        .position(|one| scene.state.selection == Selection::Broker(one.id));
    let keyed =
        DataTable::plain(BROKERS).show_as_list(ui, "brokers", shown.len(), current, |index| {
            let broker = shown[index];
            let ([id, address, rack, state], held) =
                (words(broker), scene.census().held(broker.id));
            let behind = if held.out_of_sync > 0 {
                theme.warning
            } else {
                theme.muted
            };
            vec![
                Cell::mono(id),
                Cell::text(address),
                Cell::text(rack),
                Cell::text(state).color(state_ink(picture, broker, theme)),
                Cell::mono(format::signed(held.leads)),
                Cell::mono(format::signed(held.replicas)),
                Cell::mono(format::signed(held.out_of_sync)).color(behind),
            ]
        });
    match keyed.chosen(current).map(|index| shown[index].id) {
        Some(id) if keyed.opened => scene.state.open_broker(id),
        Some(id) => scene.state.select(Selection::Broker(id)),
        None => {}
    }
    false
}

/// The partitions that pass a test, in the topics that match and whose tally says they have some.
fn places<'a>(
    scene: &Scene<'a>,
    wanted: &str,
    has: fn(&Tally) -> bool,
    is: fn(&PartitionSnapshot) -> bool,
) -> Vec<Place<'a>> {
    let topics = scene.census().topics_with(has);
    let topics =
        topics.filter(|topic| wanted.is_empty() || topic.name.to_lowercase().contains(wanted));
    let all = topics.flat_map(|topic| topic.partitions.iter().map(|p| (topic.name.as_str(), p)));
    all.filter(|(_, p)| is(p)).take(LISTED + 1).collect()
}

fn unhealthy(ui: &mut Ui, scene: &mut Scene<'_>, wanted: &str) -> bool {
    let mut shown = places(
        scene,
        wanted,
        |tally| tally.ills.leaderless > 0,
        |p| p.leader.is_none(),
    );
    shown.extend(places(
        scene,
        wanted,
        |tally| tally.ills.thin > 0,
        |p| p.leader.is_some() && is_thin(p),
    ));
    if shown.is_empty() && wanted.is_empty() {
        return if scene.picture.topics.is_empty() {
            widgets::empty(ui, &reported::no_topics(scene.picture), None)
        } else {
            widgets::empty(
                ui,
                "Every partition has a leader and all its replicas in sync.",
                None,
            )
        };
    }
    list(ui, scene, About::Health, &shown, wanted)
}

fn moves(ui: &mut Ui, scene: &mut Scene<'_>, wanted: &str) -> bool {
    scene.sight(|sight| sight.moves = true);
    if scene.census().moving == 0 {
        let absent = reported::absent(scene.picture, Fact::Reassignments);
        return widgets::empty(
            ui,
            absent
                .as_deref()
                .unwrap_or("No partition is being reassigned."),
            None,
        );
    }
    let shown = places(scene, wanted, |tally| tally.moving > 0, is_moving);
    list(ui, scene, About::Moves, &shown, wanted)
}

fn list(
    ui: &mut Ui,
    scene: &mut Scene<'_>,
    about: About,
    shown: &[Place<'_>],
    wanted: &str,
) -> bool {
    if shown.is_empty() {
        return widgets::nothing(
            ui,
            &filtered("topic in this list", wanted, "its name"),
            true,
        );
    }
    if shown.len() > LISTED {
        let most = format::count(LISTED as u64);
        widgets::small(
            ui,
            &format!("The first {most} are listed. Filter by topic to find the others."),
        );
    }
    partitions::draw(ui, scene, about, shown.len().min(LISTED), |index| {
        shown.get(index).copied()
    });
    false
}

fn quorum(ui: &mut Ui, scene: &mut Scene<'_>, wanted: &str) -> bool {
    scene.sight(|sight| sight.quorum = true);
    let picture = scene.picture;
    let Some(quorum) = &picture.quorum else {
        return widgets::empty(ui, &reported::missing(picture, Fact::Quorum), None);
    };
    let leader = quorum
        .leader
        .map_or("No node".to_owned(), |id| format!("Node {id}"));
    let committed = reported::or_unknown(reported::number(quorum.high_watermark.0));
    ui.add_space(space::XS);
    widgets::paragraph(
        ui,
        &format!(
            "{leader} leads the metadata log in epoch {}. The high watermark is {committed}.",
            quorum.epoch
        ),
    );
    let status = |one: &QuorumReplica| match one.voter {
        _ if quorum.leader == Some(one.broker) => "leader",
        true => "voter",
        false => "observer",
    };
    let matches = |one: &&QuorumReplica| format!("{} {}", one.broker, status(one)).contains(wanted);
    let shown: Vec<&QuorumReplica> = quorum.replicas.iter().filter(matches).collect();
    if shown.is_empty() {
        return widgets::nothing(ui, &filtered("node", wanted, "its id or status"), true);
    }
    let ago = |ms: Option<u64>| {
        let words = ms.map(format::duration_ms);
        Cell::mono(or_dash(
            words.map(|words| format!("≈ {} ago", words.trim_start_matches("≈ "))),
        ))
    };
    let current = shown
        .iter()
        .position(|one| scene.state.selection == Selection::Broker(one.broker));
    let keyed =
        DataTable::plain(QUORUM).show_as_list(ui, "quorum", shown.len(), current, |index| {
            let one = shown[index];
            vec![
                Cell::mono(one.broker.to_string()),
                Cell::text(status(one)),
                Cell::mono(or_dash(reported::number(one.log_end.0))),
                Cell::mono(or_dash(one.lag.map(format::count))),
                ago(one.fetched_ms),
                ago(one.caught_up_ms),
            ]
        });
    if let Some(index) = keyed.moved {
        scene.state.select(Selection::Broker(shown[index].broker));
    }
    false
}
