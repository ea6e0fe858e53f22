//! The Offsets tab: each partition's committed offset, its owner, and its lag in offsets, in records that can still be
//! read, and in seconds.

use std::sync::Arc;

use egui::Ui;
use klar_inspect::{GroupLag, GroupMember, GroupSnapshot};

use crate::actions::help;
use crate::format;
use crate::query::groups::{about_seconds, member_names, partitions};
use crate::query::nothing::no_offsets;
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::{self, Theme};
use crate::views::topics::stepped;
use crate::widgets::{self, Cell, Column, DataTable, TableRows, fitting_columns};

const PARTITION: Column = Column::text("partition");
const COMMITTED: Column = Column::number("committed", 72.0);
const PENDING: Column = Column::number("pending", 64.0);
const LOG_END: Column = Column::number("log end", 72.0);
const LAG: Column = Column::number("lag", 56.0);
const TO_RECEIVE: Column = Column::number("to receive", 72.0);
const BEHIND: Column = Column::number("behind", 56.0);
const OWNER: Column = Column::fixed("owner", 76.0);
const COMMITTED_AT: Column = Column::fixed("committed at", 92.0);
const METADATA: Column = Column::fixed("metadata", 56.0);

static COLUMNS: [Column; 9] = [
    PARTITION,
    COMMITTED,
    LOG_END,
    LAG,
    TO_RECEIVE,
    BEHIND,
    OWNER,
    COMMITTED_AT,
    METADATA,
];

/// Of a group whose offsets are committed in transactions, which seldom come with metadata.
static TRANSACTIONAL: [Column; 9] = [
    PARTITION,
    COMMITTED,
    PENDING,
    LOG_END,
    LAG,
    TO_RECEIVE,
    BEHIND,
    OWNER,
    COMMITTED_AT,
];

/// A remote cluster does not report when an offset was committed, and its offsets run into billions.
static REMOTE: [Column; 8] = [
    PARTITION,
    Column::number("committed", 104.0),
    Column::number("high watermark", 104.0),
    Column::number("lag", 80.0),
    TO_RECEIVE,
    BEHIND,
    OWNER,
    METADATA,
];

pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, group: &Arc<GroupSnapshot>) {
    let picture = Arc::clone(scene.picture);
    let shown = partitions(group, &picture);
    if shown.is_empty() {
        let reason = no_offsets(&picture, group);
        let can = help::can(scene, &reason.helps);
        if widgets::nothing(ui, &reason, can) {
            help::give(scene, &reason.helps);
        }
        return;
    }
    let names = member_names(group);
    let mut selected = shown.iter().position(|lag| is_selected(scene, lag));
    let step = std::mem::take(&mut scene.state.row_step);
    if step != 0 {
        let next = stepped(selected, step, shown.len());
        selected = Some(next);
        select(scene, &shown[next]);
    }
    let transactional = !scene.is_remote() && commits_in_transactions(ui, group);
    let columns: &[Column] = match transactional {
        _ if scene.is_remote() => {
            fitting_columns(&REMOTE, ui.available_width() - theme::size::FIELD_NUMBER)
        }
        true => &TRANSACTIONAL,
        false => &COLUMNS,
    };
    let table = DataTable::ruled(columns);
    table.header(ui);
    let rows = TableRows {
        count: shown.len(),
        selected,
        reveal: step != 0,
        pushed: 0,
    };
    let theme = Theme::of(ui);
    let clicked = table.scrolling_rows(ui, ("offsets", &group.group), &rows, |index| {
        let lag = &shown[index];
        row(scene, theme, group, &names, transactional, lag)
    });
    if let Some(index) = clicked {
        select(scene, &shown[index]);
    }
}

/// Whether an open transaction was ever seen to commit offsets for a group. It stays so: between two transactions no
/// column goes.
fn commits_in_transactions(ui: &Ui, group: &GroupSnapshot) -> bool {
    let id = egui::Id::unique(("commits in transactions", &group.group));
    ui.data_mut(|kept| {
        let before = kept.get_temp::<bool>(id).unwrap_or(false);
        let known = before || !group.pending.is_empty();
        kept.insert_temp(id, known);
        known
    })
}

fn is_selected(scene: &Scene<'_>, lag: &GroupLag<'_>) -> bool {
    let selection = &scene.state.selection;
    selection.topic() == Some(lag.topic) && selection.partition() == Some(lag.partition)
}

fn select(scene: &mut Scene<'_>, lag: &GroupLag<'_>) {
    let selection = Selection::Partition(lag.topic.to_owned(), lag.partition);
    scene.state.select(selection);
}

fn row(
    scene: &Scene<'_>,
    theme: &Theme,
    group: &GroupSnapshot,
    names: &[String],
    transactional: bool,
    lag: &GroupLag<'_>,
) -> Vec<Cell> {
    let history = scene.history.groups();
    let trend = history.trend_of(&group.group, lag.topic, lag.partition);
    let number = |number: Option<i64>, color| match number {
        Some(number) => Cell::mono(format::signed(number)).color(color),
        None => Cell::mono("–").color(theme.muted),
    };
    let mut cells = vec![
        Cell::text(format!("{}-{}", lag.topic, lag.partition)),
        number(lag.committed.map(|committed| committed.0), theme.text),
    ];
    if transactional {
        let pending = group.pending_offset(lag.topic, lag.partition);
        cells.push(number(
            pending.map(|pending| pending.offset.0),
            theme.warning,
        ));
    }
    let lag_color = super::list::lag_ink(theme, lag.lag().unwrap_or(0), trend);
    let behind = lag
        .committed
        .and_then(|_| history.behind_s(scene.now, &group.group, lag.topic, lag.partition));
    cells.extend([
        Cell::mono(format::signed(lag.end.0)),
        number(lag.lag(), lag_color),
        to_receive(theme, lag),
        Cell::mono(behind.map_or_else(|| "–".to_owned(), about_seconds)).color(theme.muted),
        match lag.owner {
            Some(owner) => Cell::text(name_of(group, names, owner)),
            None => Cell::text("nobody").color(theme.muted),
        },
    ]);
    match group.offset(lag.topic, lag.partition) {
        Some(offset) => {
            if !scene.is_remote() {
                let at = format::short_moment(scene.now, offset.at.as_ms());
                cells.push(Cell::mono(at).color(theme.muted));
            }
            cells.push(Cell::text(&offset.metadata).color(theme.muted));
        }
        None => cells.push(Cell::mono("–").color(theme.muted)),
    }
    cells
}

/// What the lag comes to in records: what was deleted before it was read will not come, and the inspector says how
/// many those are.
fn to_receive(theme: &Theme, lag: &GroupLag<'_>) -> Cell {
    match (lag.to_receive(), lag.deleted()) {
        (Some(records), Some(deleted)) if deleted > 0 => {
            Cell::mono(format::signed(records)).color(theme.warning)
        }
        (Some(records), _) => Cell::mono(format::signed(records)).color(theme.muted),
        // Nothing is committed: auto.offset.reset says where reading begins.
        (None, _) => Cell::mono("–").color(theme.muted),
    }
}

fn name_of<'a>(group: &GroupSnapshot, names: &'a [String], owner: &GroupMember) -> &'a str {
    let mut members = group.members.iter();
    let at = members.position(|member| member.id == owner.id);
    at.and_then(|at| names.get(at)).map_or("", String::as_str)
}
