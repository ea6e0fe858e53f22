//! The Offsets tab: each partition's committed offset, its owner, and its lag in offsets, in records that can still be
//! read, and in seconds.

use std::sync::Arc;

use egui::Ui;
use klar_inspect::{GroupLag, GroupMember, GroupSnapshot};

use crate::actions::help;
use crate::query::groups::{about_seconds, member_names, partitions};
use crate::query::nothing::no_offsets;
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::{self, Theme};
use crate::views::table::{self, Column};
use crate::views::topics::stepped;
use crate::{format, widgets};

const PARTITION: Column = Column::words("partition", 0.0);
const COMMITTED: Column = Column::numbers("committed", 72.0);
const PENDING: Column = Column::numbers("pending", 64.0);
const LOG_END: Column = Column::numbers("log end", 72.0);
const LAG: Column = Column::numbers("lag", 56.0);
const TO_RECEIVE: Column = Column::numbers("to receive", 72.0);
const BEHIND: Column = Column::numbers("behind", 56.0);
const OWNER: Column = Column::words("owner", 76.0);
const COMMITTED_AT: Column = Column::words("committed at", 92.0);
const METADATA: Column = Column::words("metadata", 56.0);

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
    Column::numbers("committed", 104.0),
    Column::numbers("high watermark", 104.0),
    Column::numbers("lag", 80.0),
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
            table::fitting(&REMOTE, ui.available_width() - theme::size::FIELD_NUMBER)
        }
        true => &TRANSACTIONAL,
        false => &COLUMNS,
    };
    table::header(ui, columns, None);
    let rows = table::Rows {
        columns,
        count: shown.len(),
        selected,
        reveal: step != 0,
        pushed: 0,
    };
    let theme = Theme::of(ui);
    let clicked = table::rows(ui, ("offsets", &group.group), &rows, |index, cells| {
        let lag = &shown[index];
        row(cells, scene, theme, group, &names, transactional, lag);
    });
    if let Some((index, _)) = clicked {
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
    cells: &mut table::Cells<'_>,
    scene: &Scene<'_>,
    theme: &Theme,
    group: &GroupSnapshot,
    names: &[String],
    transactional: bool,
    lag: &GroupLag<'_>,
) {
    let history = scene.history.groups();
    let trend = history.trend_of(&group.group, lag.topic, lag.partition);
    let name = format!("{}-{}", lag.topic, lag.partition);
    cells.text(&name, theme::body(), theme.text);
    match lag.committed {
        Some(committed) => cells.mono(&format::signed(committed.0)),
        None => cells.mono_muted("–"),
    }
    if transactional {
        match group.pending_offset(lag.topic, lag.partition) {
            Some(pending) => {
                let offset = format::signed(pending.offset.0);
                cells.text(&offset, theme::mono(), theme.warning);
            }
            None => cells.mono_muted("–"),
        }
    }
    cells.mono(&format::signed(lag.end.0));
    match lag.lag() {
        Some(records) => {
            let ink = super::list::lag_ink(theme, records, trend);
            cells.text(&format::signed(records), theme::mono(), ink);
        }
        None => cells.mono_muted("–"),
    }
    to_receive(cells, theme, lag);
    let behind = lag
        .committed
        .and_then(|_| history.behind_s(scene.now, &group.group, lag.topic, lag.partition));
    match behind {
        Some(seconds) => cells.mono_muted(&about_seconds(seconds)),
        None => cells.mono_muted("–"),
    }
    match lag.owner {
        Some(owner) => cells.text(name_of(group, names, owner), theme::body(), theme.text),
        None => cells.text("nobody", theme::body(), theme.muted),
    }
    match group.offset(lag.topic, lag.partition) {
        Some(offset) => {
            if !scene.is_remote() {
                cells.mono_muted(&format::short_moment(scene.now, offset.at.as_ms()));
            }
            cells.text(&offset.metadata, theme::body(), theme.muted);
        }
        None => {
            cells.mono_muted("–");
            cells.blank();
        }
    }
}

/// What the lag comes to in records: what was deleted before it was read will not come, and the inspector says how
/// many those are.
fn to_receive(cells: &mut table::Cells<'_>, theme: &Theme, lag: &GroupLag<'_>) {
    match (lag.to_receive(), lag.deleted()) {
        (Some(records), Some(deleted)) if deleted > 0 => {
            cells.text(&format::signed(records), theme::mono(), theme.warning);
        }
        (Some(records), _) => cells.mono_muted(&format::signed(records)),
        // Nothing is committed: auto.offset.reset says where reading begins.
        (None, _) => cells.mono_muted("–"),
    }
}

fn name_of<'a>(group: &GroupSnapshot, names: &'a [String], owner: &GroupMember) -> &'a str {
    let mut members = group.members.iter();
    let at = members.position(|member| member.id == owner.id);
    at.and_then(|at| names.get(at)).map_or("", String::as_str)
}
