//! The Rebalances tab: who owned each partition when, as bands, and below every rebalance with its length and cause.

use std::sync::Arc;

use egui::Ui;
use klar_inspect::GroupSnapshot;

use super::bands;
use crate::format;
use crate::history::Rebalance;
use crate::query::groups::can_join;
use crate::query::reported;
use crate::scene::Scene;
use crate::theme::{Theme, space};
use crate::widgets::{self, Cell, Column, DataTable, TableRows};

/// The most of the tab's height that bands take.
const BANDS_SHARE: f32 = 0.6;

static COLUMNS: [Column; 5] = [
    Column::fixed("began", 108.0),
    Column::number("took", 80.0),
    Column::number("generation", 72.0),
    Column::number("members", 64.0),
    Column::text("why"),
];

pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, group: &Arc<GroupSnapshot>) {
    let history = scene.history.groups();
    let all: Vec<&Rebalance> = history.rebalances(&group.group).collect();
    if all.is_empty() && history.owners(&group.group).next().is_none() {
        let sentence = if scene.is_remote() {
            "klar has noticed no rebalance. It misses those that end between two of its requests."
        } else {
            "No rebalance since the window opened, and none among the events. A new member causes one."
        };
        let can = scene.abilities.produce && can_join(group);
        if widgets::empty(ui, sentence, can.then_some("Join this group")) {
            scene.state.add_member(group);
        }
        return;
    }
    let height = ui.available_height() * BANDS_SHARE;
    bands::draw(ui, scene, group, &all, height);
    ui.add_space(space::S);
    let table = DataTable::ruled(&COLUMNS);
    table.header(ui);
    let rows = TableRows {
        count: all.len(),
        ..TableRows::default()
    };
    let theme = Theme::of(ui);
    table.scrolling_rows(ui, ("rebalances", &group.group), &rows, |index| {
        // The newest first.
        let one = all[all.len() - 1 - index];
        if scene.is_remote() {
            return noticed(scene, one, theme);
        }
        vec![
            Cell::mono(format::short_moment(scene.now, one.began.as_ms())),
            match one.ended {
                Some(ended) => Cell::mono(format::milliseconds(ended.since_us(one.began))),
                None => Cell::text("goes on").color(theme.warning),
            },
            Cell::mono(one.generation.to_string()),
            Cell::mono(format::count(u64::from(one.members))),
            Cell::text(&one.cause),
        ]
    });
}

/// A rebalance of a remote group, whose times klar knows only from polling.
fn noticed(scene: &Scene<'_>, one: &Rebalance, theme: &Theme) -> Vec<Cell> {
    let began = format::short_moment(scene.now, one.began.as_ms());
    let members = (one.members > 0).then(|| format::count(one.members.into()));
    vec![
        Cell::mono(format!("≈ {began}")),
        match one.ended.map(|ended| ended.since_us(one.began)) {
            Some(0) => Cell::mono(reported::DASH).color(theme.muted),
            Some(us) => Cell::mono(format!("≈ {} s", us.div_ceil(1_000_000))),
            None => Cell::text("goes on").color(theme.warning),
        },
        Cell::mono(reported::or_dash(reported::number(one.generation))),
        Cell::mono(reported::or_dash(members)),
        Cell::text(reported::UNKNOWN).color(theme.muted),
    ]
}
