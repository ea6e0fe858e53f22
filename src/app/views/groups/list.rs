//! The list of consumer groups: type, state, members, lag and its trend.
//!
//! Rows are re-sorted when [`OrderedFor`] says so; the numbers in the visible rows are always the newest picture's.

use std::cmp::Reverse;
use std::sync::Arc;

use egui::Ui;
use klar_inspect::{Fact, GroupSnapshot};

use crate::format;
use crate::history::{Sample, Trend};
use crate::query::groups::{kind_word, lag_total, state_words};
use crate::query::nothing::filtered;
use crate::query::reported;
use crate::scene::Scene;
use crate::state::{Dialog, Selection};
use crate::theme::{self, Theme, space};
use crate::views::ordering::OrderedFor;
use crate::views::topics::stepped;
use crate::widgets::{
    Cell, Column, DataTable, TableRows, empty, fitting_columns, muted, nothing, search_field,
    small_wrapped, title,
};

/// Points of the small curve.
const CURVE_POINTS: usize = 48;

static COLUMNS: [Column; 8] = [
    Column::text("group"),
    Column::fixed("type", 56.0).goes(1),
    Column::fixed("state", 116.0),
    Column::fixed("assignor", 116.0).goes(1),
    Column::number("members", 54.0),
    Column::number("lag", 64.0),
    Column::fixed("lag over time", 76.0),
    Column::fixed("coordinator", 68.0),
];

/// Remote groups have long names and large lags, so type and assignor are left to the inspector.
static REMOTE: [Column; 6] = [
    Column::text("group"),
    Column::fixed("state", 116.0),
    Column::number("members", 54.0),
    Column::number("lag", 96.0),
    Column::fixed("lag over time", 76.0),
    Column::fixed("coordinator", 76.0),
];
/// The place of each of these in [`COLUMNS`].
const REMOTE_SORTS: [usize; 6] = [BY_NAME, 2, BY_MEMBERS, BY_LAG, BY_TREND, 7];

fn columns(ui: &Ui, scene: &Scene<'_>) -> &'static [Column] {
    if scene.is_remote() {
        fitting_columns(&REMOTE, ui.available_width() - theme::size::FIELD_NUMBER)
    } else {
        &COLUMNS
    }
}

/// Columns by their numbers.
const BY_NAME: usize = 0;
const BY_MEMBERS: usize = 4;
const BY_LAG: usize = 5;
const BY_TREND: usize = 6;

/// The list and how it is sorted and filtered.
#[derive(Default)]
pub struct GroupList {
    filter: String,
    sort: usize,
    descending: bool,
    /// Names, in order.
    ordered: Vec<String>,
    ordered_for: OrderedFor<Asked>,
}

/// What an ordering was made for.
#[derive(Clone, PartialEq)]
struct Asked {
    filter: String,
    sort: usize,
    descending: bool,
}

impl GroupList {
    /// Draws the list into the rest of the space.
    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        self.reorder(ui, scene);
        self.head(ui, scene);
        if scene.picture.groups.is_empty() && scene.is_remote() {
            empty(
                ui,
                &reported::none_visible(scene.picture, Fact::Groups),
                None,
            );
            return;
        }
        if scene.picture.groups.is_empty() {
            let sentence =
                "No consumer groups yet: one is there once a client joins it or commits an offset.";
            let helps = (!scene.is_recording()).then_some("Connect a client");
            if empty(ui, sentence, helps) {
                scene.state.dialog = Some(Dialog::Connect);
            }
            return;
        }
        let is_partial = scene
            .remote()
            .is_some_and(|remote| remote.described.len() < scene.picture.groups.len());
        if is_partial && (BY_MEMBERS..=BY_TREND).contains(&self.sort) {
            small_wrapped(
                ui,
                "klar reads members and lag only for groups in view. The others come last.",
            );
        }
        let remote = REMOTE_SORTS
            .iter()
            .position(|sort| scene.is_remote() && *sort == self.sort);
        let sorted_by = remote.unwrap_or(self.sort);
        let table = DataTable::ruled(columns(ui, scene));
        if let Some(column) = table.sortable_header(ui, sorted_by, self.descending) {
            let column = if scene.is_remote() {
                REMOTE_SORTS[column]
            } else {
                column
            };
            // Words read best from A, numbers from the largest.
            let number = (BY_MEMBERS..=BY_TREND).contains(&column);
            self.descending = if self.sort == column {
                !self.descending
            } else {
                number
            };
            self.sort = column;
        }
        if self.ordered.is_empty() {
            let wherein = "its name, its state or its members' client ids";
            if nothing(ui, &filtered("group", &self.filter, wherein), true) {
                self.filter.clear();
            }
            return;
        }
        self.rows(ui, scene);
    }

    fn head(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        ui.horizontal(|ui| {
            title(ui, "Groups");
            ui.add_space(space::S);
            let (shown, all) = (self.ordered.len(), scene.picture.groups.len());
            let all_words = format::counted(all as u64, "group");
            let count = if shown == all {
                all_words
            } else {
                format!("{} of {all_words}", format::count(shown as u64))
            };
            muted(ui, &count);
            ui.with_layout(egui::Layout::right_to_left(egui::Align::Center), |ui| {
                let width = (ui.available_width() - space::L).clamp(0.0, theme::size::FILTER);
                let field = search_field(ui, &mut self.filter, "Filter groups", width);
                if std::mem::take(&mut scene.state.focus_filter) {
                    field.request_focus();
                }
            });
        });
        ui.add_space(space::S);
    }

    fn rows(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let name = scene.state.selection.group();
        let place = |name: &str| self.ordered.iter().position(|row| row == name);
        let mut selected = name.and_then(place);
        let step = std::mem::take(&mut scene.state.row_step);
        if step != 0 {
            let next = stepped(selected, step, self.ordered.len());
            selected = Some(next);
            let group = Selection::Group(self.ordered[next].clone());
            scene.state.select(group);
        }
        let rows = TableRows {
            count: self.ordered.len(),
            selected,
            reveal: step != 0,
            pushed: 0,
        };
        let picture = Arc::clone(scene.picture);
        let theme = Theme::of(ui);
        let table = DataTable::ruled(columns(ui, scene));
        let clicked = table.scrolling_rows(ui, "groups", &rows, |index| {
            let name = &self.ordered[index];
            scene.sight_group(name);
            match picture.group(name) {
                Some(group) => row(scene, theme, group),
                None => vec![Cell::text("(deleted)").color(theme.muted)],
            }
        });
        if let Some(index) = clicked {
            scene.state.open_group(&self.ordered[index]);
        }
    }

    fn reorder(&mut self, ui: &Ui, scene: &Scene<'_>) {
        let asked = Asked {
            filter: self.filter.clone(),
            sort: self.sort,
            descending: self.descending,
        };
        let dance = self.sort != BY_NAME;
        if !self.ordered_for.is_due(ui, scene, asked.clone(), dance) {
            return;
        }
        let groups = &scene.picture.groups;
        let wanted = asked.filter.trim().to_lowercase();
        let mut kept: Vec<&GroupSnapshot> = groups.iter().map(AsRef::as_ref).collect();
        kept.retain(|group| matches(group, &wanted));
        order(&mut kept, scene, asked.sort);
        if asked.descending {
            kept.reverse();
        }
        if (BY_MEMBERS..=BY_TREND).contains(&asked.sort) {
            kept.sort_by_key(|group| !reported::is_described(scene.picture, group));
        }
        self.ordered = kept.iter().map(|group| group.group.clone()).collect();
    }
}

/// Whether a group has this text, in lower case, in its name, its state or its members' client ids.
fn matches(group: &GroupSnapshot, wanted: &str) -> bool {
    let has = |text: &str| text.to_lowercase().contains(wanted);
    wanted.is_empty()
        || has(&group.group)
        || has(&state_words(&group.state))
        || group.members.iter().any(|member| has(&member.client_id))
}

fn order(groups: &mut [&GroupSnapshot], scene: &Scene<'_>, sort: usize) {
    let picture = scene.picture;
    match sort {
        1 => groups.sort_by_key(|group| kind_word(group.kind)),
        2 => groups.sort_by_key(|group| group.state.as_str()),
        3 => groups.sort_by_key(|group| group.assignor.as_str()),
        BY_MEMBERS => groups.sort_by_key(|group| group.members.len()),
        BY_LAG => groups.sort_by_cached_key(|group| lag_total(group, picture)),
        BY_TREND => groups.sort_by_cached_key(|group| {
            let trend = scene.history.groups().trend(&group.group);
            let rank = match trend {
                Some(Trend::Rising) => 2,
                Some(Trend::Falling) => 1,
                _ => 0,
            };
            (rank, lag_total(group, picture))
        }),
        7 => groups.sort_by_key(|group| Reverse(group.coordinator)),
        _ => {}
    }
}

fn row(scene: &Scene<'_>, theme: &Theme, group: &GroupSnapshot) -> Vec<Cell> {
    let history = scene.history.groups();
    let mut cells = vec![Cell::text(&group.group)];
    if !scene.is_remote() {
        cells.push(Cell::text(kind_word(group.kind)).color(theme.muted));
    }
    let ink = match group.state.as_str() {
        _ if group.orphaned => theme.bad,
        "Stable" => theme.ok,
        "Empty" | "Dead" | "" => theme.muted,
        _ => theme.warning,
    };
    let state = if group.orphaned {
        "no coordinator".to_owned()
    } else {
        state_words(&group.state)
    };
    cells.push(Cell::text(state).color(ink));
    if !scene.is_remote() {
        cells.push(Cell::text(&group.assignor).color(theme.muted));
    }
    let is_described = reported::is_described(scene.picture, group);
    let trend = history.trend(&group.group);
    let ink = lag_ink(theme, lag_total(group, scene.picture), trend);
    cells.extend([
        match group.members.len() {
            _ if !is_described => Cell::mono(reported::DASH).color(theme.muted),
            0 => Cell::mono("0").color(theme.muted),
            some => Cell::mono(format::count(some as u64)),
        },
        Cell::mono(reported::or_dash(reported::lag(scene.picture, group))).color(ink),
        Cell::sparkline(curve(history.totals(&group.group)), trend_word(trend)).color(ink),
        Cell::text(format!("broker {}", group.coordinator)).color(theme.muted),
    ]);
    cells
}

/// What grows is not well; what does not is.
pub fn lag_ink(theme: &Theme, lag: i64, trend: Option<Trend>) -> egui::Color32 {
    match (lag, trend) {
        (0, _) => theme.muted,
        (_, Some(Trend::Rising)) => theme.warning,
        (_, Some(Trend::Falling)) => theme.ok,
        _ => theme.text,
    }
}

pub fn trend_word(trend: Option<Trend>) -> &'static str {
    match trend {
        None => "",
        Some(Trend::Rising) => "rising",
        Some(Trend::Steady) => "steady",
        Some(Trend::Falling) => "falling",
    }
}

/// At most [`CURVE_POINTS`] of the newest lags, evenly apart.
fn curve<'a>(samples: impl DoubleEndedIterator<Item = &'a Sample>) -> Vec<f32> {
    let newest = samples.rev().step_by(2).take(CURVE_POINTS);
    let mut lags: Vec<f32> = newest.map(|sample| sample.lag as f32).collect();
    lags.reverse();
    lags
}
