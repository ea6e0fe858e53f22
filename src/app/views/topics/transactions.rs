//! The Transactions tab: what is open in a topic, and what ended in it lately.

use egui::Ui;
use klar_base::ids::Offset;
use klar_inspect::{Fact, LaneFocus, TopicSnapshot};

use crate::actions::help;
use crate::query::nothing::no_transactions;
use crate::query::reported;
use crate::query::transactions::ended;
use crate::scene::Scene;
use crate::views::transactions::{Line, table};
use crate::widgets::{empty, nothing};

/// Partitions that are looked through for transactions that have ended.
const PARTITIONS: usize = 32;
/// Offsets of each, from its end on.
const OFFSETS: i64 = 256;
/// Ranges begin at multiples of this, so that what arrives does not ask for another one each time.
const STEP: i64 = 64;
/// Transactions listed that have ended.
const ENDED: usize = 200;

/// Draws the tab into the rest of the space.
pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, topic: &TopicSnapshot) {
    scene.sight(|sight| sight.transactions = true);
    scene.focus.lanes.push(newest(topic));
    let picture = std::sync::Arc::clone(scene.picture);
    let open = scene.open_transactions().into_iter();
    let open = open.filter(|one| one.is_in(&topic.name)).map(Line::Open);
    let ended = ended(&picture, &topic.name, ENDED).into_iter();
    let ended = ended.map(|one| Line::Ended(&topic.name, one));
    let lines: Vec<Line<'_>> = open.chain(ended).collect();
    if lines.is_empty() && scene.is_remote() {
        let absent = [Fact::Transactions, Fact::Producers]
            .into_iter()
            .find_map(|fact| reported::absent(&picture, fact));
        let none = "klar has found no open transaction, and none among the newest records.";
        empty(ui, absent.as_deref().unwrap_or(none), None);
        return;
    }
    if lines.is_empty() {
        let none = no_transactions(&picture, Some(topic));
        let can = help::can(scene, &none.helps);
        if nothing(ui, &none, can) {
            help::give(scene, &none.helps);
        }
        return;
    }
    table(ui, scene, &picture, &lines);
}

/// The newest records of each partition.
fn newest(topic: &TopicSnapshot) -> LaneFocus {
    let partitions = topic
        .partitions
        .iter()
        .filter(|p| reported::has_offsets(p))
        .take(PARTITIONS);
    let ranges = partitions.map(|p| {
        let from = (p.log_end.0 - OFFSETS).div_euclid(STEP) * STEP;
        let count = u32::try_from(OFFSETS + 2 * STEP).unwrap_or(u32::MAX);
        (p.index, Offset(from.max(p.log_start.0)), count)
    });
    LaneFocus {
        topic: topic.name.clone(),
        ranges: ranges.collect(),
    }
}
