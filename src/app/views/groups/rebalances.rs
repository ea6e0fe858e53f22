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
use crate::theme::{self, Theme, space};
use crate::views::table::{self, Column};
use crate::widgets;

/// The most of the tab's height that bands take.
const BANDS_SHARE: f32 = 0.6;

static COLUMNS: [Column; 5] = [
    Column::words("began", 108.0),
    Column::numbers("took", 80.0),
    Column::numbers("generation", 72.0),
    Column::numbers("members", 64.0),
    Column::words("why", 0.0),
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
    table::header(ui, &COLUMNS, None);
    let rows = table::Rows {
        columns: &COLUMNS,
        count: all.len(),
        selected: None,
        reveal: false,
        pushed: 0,
    };
    let theme = Theme::of(ui);
    table::rows(ui, ("rebalances", &group.group), &rows, |index, cells| {
        // The newest first.
        let one = all[all.len() - 1 - index];
        if scene.is_remote() {
            return noticed(cells, scene, one, theme);
        }
        cells.mono(&format::short_moment(scene.now, one.began.as_ms()));
        match one.ended {
            Some(ended) => cells.mono(&format::milliseconds(ended.since_us(one.began))),
            None => cells.text("goes on", theme::body(), theme.warning),
        }
        cells.mono(&one.generation.to_string());
        cells.mono(&format::count(u64::from(one.members)));
        cells.text(&one.cause, theme::body(), theme.text);
    });
}

/// A rebalance of a remote group, whose times klar knows only from polling.
fn noticed(cells: &mut table::Cells<'_>, scene: &Scene<'_>, one: &Rebalance, theme: &Theme) {
    cells.mono(&format!(
        "≈ {}",
        format::short_moment(scene.now, one.began.as_ms())
    ));
    match one.ended.map(|ended| ended.since_us(one.began)) {
        Some(0) => cells.mono_muted(reported::DASH),
        Some(us) => cells.mono(&format!("≈ {} s", us.div_ceil(1_000_000))),
        None => cells.text("goes on", theme::body(), theme.warning),
    }
    cells.mono(&reported::or_dash(reported::number(one.generation)));
    cells.mono(&reported::or_dash(
        (one.members > 0).then(|| format::count(one.members.into())),
    ));
    cells.text(reported::UNKNOWN, theme::body(), theme.muted);
}
