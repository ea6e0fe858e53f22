//! A table of partitions of a remote cluster. Each user of it chooses the rows and the columns.

use egui::Ui;
use klar_base::ids::BrokerId;
use klar_inspect::PartitionSnapshot;

use crate::format;
use crate::query::replicas::{ReplicaRole, is_thin};
use crate::query::reported::{self, number, or_dash};
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::Theme;
use crate::widgets::{Cell, Column, DataTable};

/// A partition with its topic's name.
pub type Place<'a> = (&'a str, &'a PartitionSnapshot);

/// What a table is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum About {
    /// The partitions of one topic.
    Logs,
    Health,
    Moves,
    /// The replicas on one broker.
    Broker(BrokerId),
}

const LOGS: &[Column] = &[
    Column::fixed("partition", 52.0),
    Column::fixed("leader", 44.0),
    Column::text("replicas").goes(2),
    Column::text("in sync"),
    Column::number("log start", 104.0).goes(1),
    Column::number("high watermark", 104.0),
    Column::number("size", 76.0),
];
const HEALTH: &[Column] = &[
    Column::text("partition"),
    Column::fixed("leader", 48.0),
    Column::fixed("replicas", 140.0).goes(1),
    Column::fixed("in sync", 104.0),
    Column::fixed("out of ISR", 104.0),
];
const MOVES: &[Column] = &[
    Column::text("partition"),
    Column::fixed("adding", 104.0),
    Column::fixed("removing", 104.0),
    Column::number("size", 76.0).goes(1),
    Column::number("copied", 72.0),
];
const BROKER: &[Column] = &[
    Column::text("partition"),
    Column::fixed("role", 68.0),
    Column::number("log start", 104.0).goes(1),
    Column::number("log end", 116.0),
    Column::number("size", 76.0),
];

/// Draws `count` rows, and asks the cluster for the numbers of those in view.
pub fn draw<'a>(
    ui: &mut Ui,
    scene: &mut Scene<'_>,
    about: About,
    count: usize,
    place: impl Fn(usize) -> Option<Place<'a>>,
) {
    let (salt, columns) = match about {
        About::Logs => ("logs", LOGS),
        About::Health => ("health", HEALTH),
        About::Moves => ("moves", MOVES),
        About::Broker(_) => ("held", BROKER),
    };
    let selected = scene
        .state
        .selection
        .topic()
        .zip(scene.state.selection.partition());
    let key = |index: usize| place(index).map(|(topic, p)| (topic, p.index));
    let current = selected.and_then(|_| (0..count).find(|index| key(*index) == selected));
    let theme = Theme::of(ui);
    let keyed = DataTable::plain(columns).show_as_list(ui, salt, count, current, |index| {
        let Some(place) = place(index) else {
            return Vec::new();
        };
        scene.sight_topic(place.0);
        cells(about, place, theme)
    });
    if let Some((topic, index)) = keyed.chosen(current).and_then(key) {
        scene
            .state
            .select(Selection::Partition(topic.to_owned(), index));
        if keyed.opened {
            scene.state.open_topic(topic);
        }
    }
}

fn cells(about: About, (topic, p): Place<'_>, theme: &Theme) -> Vec<Cell> {
    let known = |text| Cell::mono(or_dash(text));
    let name = Cell::text(format!("{topic}-{}", p.index));
    let leader = ids(p.leader.iter()).color(if p.leader.is_some() {
        theme.text
    } else {
        theme.bad
    });
    let replicas = || p.replicas.iter().map(|one| &one.broker);
    let size = known(reported::bytes(p).map(format::bytes));
    match about {
        About::Logs => vec![
            Cell::mono(p.index.to_string()),
            leader,
            ids(replicas()),
            ids(p.isr.iter()).color(if is_thin(p) {
                theme.warning
            } else {
                theme.text
            }),
            known(number(p.log_start.0)),
            known(number(p.high_watermark.0)),
            size,
        ],
        About::Health => {
            let behind = ids(replicas().filter(|id| !p.isr.contains(id))).color(theme.warning);
            vec![name, leader, ids(replicas()), ids(p.isr.iter()), behind]
        }
        About::Moves => vec![
            name,
            ids(p.adding.iter()),
            ids(p.removing.iter()),
            size,
            known(copied(p)),
        ],
        About::Broker(id) => {
            let Some(replica) = p.replica(id) else {
                return vec![name];
            };
            let role = ReplicaRole::of(p, replica);
            let is_well = matches!(role, ReplicaRole::Leader | ReplicaRole::InSync);
            vec![
                name,
                Cell::text(role.word()).color(if is_well { theme.text } else { theme.warning }),
                // Only the leader reports its log start.
                known(number(p.log_start.0).filter(|_| role == ReplicaRole::Leader)),
                known(reported::log_end(p, replica.log_end)),
                known(replica.size.map(|size| format::bytes(size.bytes))),
            ]
        }
    }
}

fn ids<'a>(brokers: impl Iterator<Item = &'a BrokerId>) -> Cell {
    let names: Vec<String> = brokers.map(BrokerId::to_string).collect();
    Cell::mono(if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(", ")
    })
}

/// The size of the smallest new replica as a share of the leader's.
fn copied(partition: &PartitionSnapshot) -> Option<String> {
    let all = reported::bytes(partition).filter(|bytes| *bytes > 0)?;
    let sizes = partition
        .adding
        .iter()
        .map(|id| Some(partition.replica(*id)?.size?.bytes));
    let least = sizes.min()??.min(all);
    Some(format!("≈ {:.0} %", least as f64 * 100.0 / all as f64))
}
