//! A table of transactions: what is open, with what is wrong with it, then what has ended.

use egui::Ui;
use klar_base::ids::Time;
use klar_inspect::{ClusterSnapshot, TransactionOutcome, TransactionSnapshot};

use crate::format;
use crate::query::transactions::{
    Ended, Open, Producers, Trouble, outcome_word, state_word, will_commit,
};
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::{Theme, size};
use crate::widgets::{self, Cell, Column, DataTable, Keyed};

const COLUMNS: &[Column] = &[
    Column::text("transaction"),
    Column::fixed("state", 76.0),
    Column::fixed("producer", 84.0).goes(2),
    Column::number("open for", 84.0),
    Column::number("timeout", 56.0).goes(1),
    Column::text("writes to"),
    Column::text("will commit").goes(3),
];

/// One line of the table.
pub enum Line<'a> {
    Open(Open<'a>),
    /// A transactional id without a transaction under way.
    Idle(&'a TransactionSnapshot),
    /// As the lanes of a topic have it.
    Ended(&'a str, Ended),
}

impl Line<'_> {
    /// What a click selects. A transaction that ended is known by its first record: its id may have had others since.
    fn selection(&self) -> Selection {
        match self {
            Line::Open(open) if open.is_stray() => Selection::Stray(open.producer_id),
            Line::Open(open) => Selection::Transaction(open.name()),
            Line::Idle(one) => Selection::Transaction(one.id.clone()),
            Line::Ended(topic, ended) => match ended.places.first() {
                Some((partition, first, _)) => {
                    Selection::Record((*topic).to_owned(), *partition, *first)
                }
                None => Selection::Nothing,
            },
        }
    }

    /// Its place among all: what is in trouble first, then by name, so that rows stay where they are.
    pub fn place(&self) -> (bool, String) {
        match self {
            Line::Open(open) => (open.trouble.is_none(), open.name()),
            Line::Idle(one) => (true, one.id.clone()),
            Line::Ended(..) => (true, String::new()),
        }
    }

    /// Whether it has this text, in lower case, in what is known of it.
    pub fn matches(&self, wanted: &str) -> bool {
        let has = |text: &str| text.to_lowercase().contains(wanted);
        let (known, name, to) = match self {
            Line::Open(open) => (open.known, open.name(), open.writes_to()),
            Line::Idle(one) => (Some(*one), one.id.clone(), String::new()),
            Line::Ended(topic, _) => (None, (*topic).to_owned(), String::new()),
        };
        let client = known.map_or("", |known| known.client_id.as_str());
        wanted.is_empty() || has(&name) || has(&to) || has(client)
    }
}

/// Draws the table into the rest of the space.
pub fn table(ui: &mut Ui, scene: &mut Scene<'_>, picture: &ClusterSnapshot, lines: &[Line<'_>]) {
    warning(ui, lines);
    DataTable::plain(COLUMNS).header(ui);
    let producers = Producers::of(picture);
    let chosen = scene.state.selection.clone();
    let is_current = |line: &Line<'_>| line.selection() == chosen;
    let current = match chosen {
        Selection::Nothing => None,
        _ => lines.iter().position(is_current),
    };
    let (len, height) = (lines.len(), size::ROW);
    let Keyed { moved, .. } =
        widgets::rows(ui, "transactions", len, height, current, |ui, index| {
            let line = &lines[index];
            let (cells, said) = cells(ui, picture, &producers, scene.now, line);
            let is_chosen = current == Some(index);
            if DataTable::plain(COLUMNS)
                .row(ui, &cells, is_chosen, &said)
                .clicked()
            {
                scene.state.select(line.selection());
            }
        });
    if let Some(index) = moved {
        scene.state.select(lines[index].selection());
    }
}

/// Says what hangs before anybody has to find it.
fn warning(ui: &mut Ui, lines: &[Line<'_>]) {
    let hangs =
        |line: &&Line<'_>| matches!(line, Line::Open(open) if open.trouble == Some(Trouble::Hangs));
    let hanging = lines.iter().filter(hangs).count() as u64;
    if hanging == 0 {
        return;
    }
    let rest = match hanging {
        1 => {
            "hangs: no coordinator will end it, and readers of committed records wait. Select it to abort it."
        }
        _ => {
            "hang: no coordinator will end them, and readers of committed records wait. Select one to abort it."
        }
    };
    let text = format!("{} {rest}", format::counted(hanging, "transaction"));
    let ink = Theme::of(ui).bad;
    let text = egui::RichText::new(text).color(ink);
    ui.add(egui::Label::new(text).wrap());
}

/// The cells of a line, and what it is called.
fn cells(
    ui: &Ui,
    picture: &ClusterSnapshot,
    producers: &Producers<'_>,
    now: Time,
    line: &Line<'_>,
) -> ([Cell; 7], String) {
    match line {
        Line::Open(open) => of_open(ui, picture, now, open),
        Line::Idle(one) => of_idle(ui, picture, now, one),
        Line::Ended(topic, ended) => of_ended(ui, producers, topic, ended),
    }
}

fn of_open(ui: &Ui, picture: &ClusterSnapshot, now: Time, open: &Open<'_>) -> ([Cell; 7], String) {
    let theme = Theme::of(ui);
    let (state, ink) = match (open.trouble, open.known) {
        (Some(trouble), _) => (trouble.word(), theme.bad),
        (None, Some(known)) => (state_word(known.state), theme.warning),
        (None, None) => ("open", theme.warning),
    };
    let age = format::elapsed(now, open.since());
    let known = open.known.filter(|_| !open.is_stray());
    let timeout = known.map_or_else(String::new, timeout);
    let (name, to) = (open.name(), open.writes_to());
    let said = format!("Transaction {name}, {state} for {age}, writes to {to}");
    let commits = if open.is_stray() {
        String::new()
    } else {
        will_commit(picture, open.producer_id).join("; ")
    };
    let cells = [
        Cell::text(name),
        Cell::text(state).color(ink),
        Cell::mono(format!("{} · {}", open.producer_id, open.producer_epoch)),
        Cell::mono(age),
        Cell::mono(timeout),
        Cell::text(to),
        Cell::text(commits),
    ];
    (cells, said)
}

fn of_idle(
    ui: &Ui,
    picture: &ClusterSnapshot,
    now: Time,
    one: &TransactionSnapshot,
) -> ([Cell; 7], String) {
    let muted = Theme::of(ui).muted;
    let state = state_word(one.state);
    // A remote coordinator does not say when a transaction ended.
    let ago = match picture.remote {
        Some(_) => String::new(),
        None => format::ago(now, one.since),
    };
    let cells = [
        Cell::text(&one.id),
        Cell::text(state).color(muted),
        Cell::mono(format!("{} · {}", one.producer_id, one.producer_epoch)).color(muted),
        Cell::mono("\u{2013}").color(muted),
        Cell::mono(timeout(one)).color(muted),
        Cell::text(&ago).color(muted),
        Cell::text(""),
    ];
    let said = format!("Transaction {}, {state} {ago}", one.id);
    (cells, said)
}

fn of_ended(ui: &Ui, producers: &Producers<'_>, topic: &str, ended: &Ended) -> ([Cell; 7], String) {
    let theme = Theme::of(ui);
    let name = producers.name(ended.producer_id);
    let word = outcome_word(ended.outcome);
    let ink = match ended.outcome {
        TransactionOutcome::Aborted => theme.bad,
        _ => theme.muted,
    };
    let partitions = ended.places.iter().map(|(index, ..)| index.to_string());
    let partitions: Vec<String> = partitions.collect();
    let records = format::counted(ended.records, "record");
    let to = format!("{topic} {} · {records}", partitions.join(", "));
    let said = format!("Transaction {name}, {word}, wrote to {to}");
    let producer = format!("{} · {}", ended.producer_id, ended.producer_epoch);
    let cells = [
        Cell::text(name),
        Cell::text(word).color(ink),
        Cell::mono(producer).color(theme.muted),
        Cell::mono("\u{2013}").color(theme.muted),
        Cell::text(""),
        Cell::text(to).color(theme.muted),
        Cell::text(""),
    ];
    (cells, said)
}

/// `transaction.timeout.ms`.
fn timeout(one: &TransactionSnapshot) -> String {
    one.limit_ms()
        .map_or("none".to_owned(), format::duration_ms)
}
