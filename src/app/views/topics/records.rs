//! The Records tab: a search through a topic's records, newest first by default.
//!
//! The search itself runs at the source; this module requests it, shows its progress, and lists the results. The
//! choices are remembered per topic. The inspector shows a record in full.

use std::sync::Arc;

use egui::{ComboBox, Ui};
use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_inspect::{
    BrowseFrom, BrowseQuery, BrowseRow, BrowseSnapshot, BrowseState, Command, TopicSnapshot,
};

use super::page::step_index;
use crate::actions::remedies;
use crate::actions::replay::back_to_now;
use crate::actions::transfers::can_export;
use crate::format;
use crate::forms::records::{progress_text, query};
use crate::query::empty_state::{EmptyStateRemedy, no_records};
use crate::query::key_colours::{KeyPalette, KeyShade};
use crate::query::record_text::preview;
use crate::query::reported;
use crate::state::{BrowseStart, DialogKind, RecordSearchOptions, SelectedItem};
use crate::theme::{ColorTheme, size, space};
use crate::view_context::ViewContext;
use crate::widgets::{
    DataTable, TableCell, TableColumn, TableRows, button, choices, empty_state, lane_paint, muted,
    paragraph, placeholder, search_field, text_field,
};

/// How long the filter must stay unchanged before the search starts.
const FILTER_DEBOUNCE_US: u64 = 300_000;
/// The most characters of a key or value that a row shows; the cell truncates further to what fits.
const MAX_CELL_CHARS: usize = 200;

/// Width of a time without and with its date.
const TIME_WIDTH: f32 = 92.0;
const DATE_TIME_WIDTH: f32 = 166.0;

const COLUMNS: [TableColumn; 7] = [
    TableColumn::fixed("time", DATE_TIME_WIDTH),
    TableColumn::number("p", 28.0).hide_order(3),
    TableColumn::number("offset", 84.0).hide_order(4),
    TableColumn::fixed("key", 112.0),
    TableColumn::text("value"),
    TableColumn::number("headers", 52.0).hide_order(1),
    TableColumn::number("size", 64.0).hide_order(2),
];

const START_CHOICES: [(BrowseStart, &str); 5] = [
    (BrowseStart::Newest, "Newest"),
    (BrowseStart::Earliest, "Earliest"),
    (BrowseStart::Offset, "Offset"),
    (BrowseStart::Time, "Time"),
    (BrowseStart::LiveTail, "Live tail"),
];

/// The Records tab's state: the typed filter and the search that was requested.
#[derive(Default)]
pub struct RecordsTab {
    filter: String,
    /// When the filter last changed; `None` once the search for it has been sent.
    filter_changed_at: Option<Time>,
    sent_query: Option<BrowseQuery>,
    /// Whether a snapshot has contained the sent query. If it then disappears, another search has replaced it.
    was_query_seen: bool,
    /// The first row of the last frame, to keep the visible rows in place when newer ones are inserted above.
    first_row: Option<(PartitionIndex, Offset)>,
    /// The selection that was last scrolled into view.
    revealed: SelectedItem,
}

impl RecordsTab {
    /// Draws the tab into the rest of the space.
    pub fn draw(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>, topic: &Arc<TopicSnapshot>) {
        if let Some(present) = view.present {
            let sentence = "Searching needs running brokers. During a replay, the Log tab has the records that were on screen.";
            if placeholder(ui, sentence, present.is_live.then_some("Back to live")) {
                back_to_now(view);
            }
            return;
        }
        if std::mem::take(&mut view.state.restart_search) {
            self.sent_query = None;
            self.filter.clear();
        }
        let before = view.state.topic_options(&topic.name);
        let mut chosen = before.clone();
        self.draw_controls(ui, view, topic, &mut chosen.records);
        if chosen != before {
            view.state.set_topic_options(&topic.name, chosen.clone());
        }
        self.send_query_if_changed(ui, view, topic, &chosen.records);
        let browse = view
            .snapshot
            .browse
            .clone()
            .filter(|browse| Some(&browse.query) == self.sent_query.as_ref());
        self.was_query_seen |= browse.is_some();
        self.draw_status_line(ui, view, browse.as_deref());
        match browse {
            Some(browse) => self.draw_results(ui, view, topic, &browse),
            None if self.sent_query.is_some() && self.was_query_seen => {
                self.draw_replaced_notice(ui)
            }
            None if self.sent_query.is_some() => {
                muted(ui, "Searching…");
            }
            None => {}
        }
    }

    /// Explains that another search or a stop, sent by `klar ctl`, ended this search.
    fn draw_replaced_notice(&mut self, ui: &mut Ui) {
        let sentence =
            "This search was stopped from outside the window. klar runs one search at a time.";
        if placeholder(ui, sentence, Some("Search again")) {
            self.sent_query = None;
            ui.request_repaint();
        }
    }

    /// Ends the search when another tab or view is shown.
    pub fn stop_search(&mut self, view: &mut ViewContext<'_>) {
        // No commands can be sent while the past is shown, so the search is stopped after returning to the present.
        if view.present.is_none() && self.sent_query.take().is_some() {
            view.send_quietly(Command::StopBrowse);
        }
    }

    fn draw_controls(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        topic: &TopicSnapshot,
        chosen: &mut RecordSearchOptions,
    ) {
        ui.horizontal(|ui| {
            choices(ui, &mut chosen.start, &START_CHOICES);
            match chosen.start {
                BrowseStart::Offset => {
                    text_field(ui, &mut chosen.offset, "First offset", size::FIELD_NUMBER);
                }
                BrowseStart::Time => {
                    text_field(ui, &mut chosen.time, "Time", size::FIELD_TIME);
                }
                _ => {}
            }
            if topic.partitions.len() > 1 {
                partition_choice(ui, topic, chosen);
            }
        });
        ui.horizontal(|ui| {
            let width = (ui.available_width() - size::FILTER).clamp(size::COLUMN_MIN, size::FILTER);
            let field = search_field(ui, &mut self.filter, "Filter records", width);
            if std::mem::take(&mut view.state.focus_filter) {
                field.request_focus();
            }
            if field.changed() {
                self.filter_changed_at = Some(view.wall);
            }
            let enter = ui.input(|input| input.key_pressed(egui::Key::Enter));
            if field.lost_focus() && enter {
                self.filter_changed_at = self.filter_changed_at.map(|_| Time(i64::MIN));
            }
            muted(ui, "in");
            ui.checkbox(&mut chosen.in_key, "key");
            ui.checkbox(&mut chosen.in_value, "value");
            ui.checkbox(&mut chosen.in_headers, "headers");
        });
    }

    /// Sends the search if it differs from the last one sent, once the user has stopped typing.
    fn send_query_if_changed(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        topic: &TopicSnapshot,
        chosen: &RecordSearchOptions,
    ) {
        if let Some(typed) = self.filter_changed_at {
            let idle_us = view.wall.since_us(typed);
            if idle_us < FILTER_DEBOUNCE_US {
                let rest = std::time::Duration::from_micros(FILTER_DEBOUNCE_US - idle_us);
                ui.ctx().request_repaint_after(rest);
                return;
            }
            self.filter_changed_at = None;
        }
        // The current time only supplies the date for a time of day, so the query changes only at midnight.
        match query(&topic.name, chosen, &self.filter, view.now.as_ms()) {
            Ok(query) if self.sent_query.as_ref() != Some(&query) => {
                if view.send_quietly(Command::Browse(query.clone())).is_some() {
                    self.sent_query = Some(query);
                    self.was_query_seen = false;
                    self.first_row = None;
                }
            }
            Ok(_) => {}
            Err(sentence) => {
                let color = ColorTheme::of(ui).warning;
                ui.colored_label(color, sentence);
            }
        }
    }

    fn draw_status_line(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        browse: Option<&BrowseSnapshot>,
    ) {
        ui.horizontal(|ui| {
            ui.set_min_height(size::CONTROL);
            let Some(browse) = browse else { return };
            let tail = browse.query.from == BrowseFrom::LiveTail;
            let (text, command) = match (&browse.state, tail) {
                (BrowseState::Running, true) => ("Pause", Command::PauseBrowse),
                (BrowseState::Paused, true) => ("Resume", Command::BrowseMore),
                (BrowseState::Running, false) => ("Cancel", Command::PauseBrowse),
                (BrowseState::Paused | BrowseState::LimitReached, _) => {
                    ("Continue", Command::BrowseMore)
                }
                (BrowseState::Failed(_), _) => ("Try again", Command::Browse(browse.query.clone())),
                (BrowseState::Complete, _) => {
                    ("Search again", Command::Browse(browse.query.clone()))
                }
            };
            // The button comes before the numbers, which grow and would push it away from under the pointer.
            if button(ui, text).clicked() {
                view.send_quietly(command);
            }
            ui.add_space(space::S);
            muted(ui, &progress_text(browse));
            let right_to_left = egui::Layout::right_to_left(egui::Align::Center);
            ui.with_layout(right_to_left, |ui| {
                if !tail && can_export(view) && button(ui, "Export").clicked() {
                    let (topic, search) = (browse.query.topic.clone(), browse.query.clone());
                    view.state.dialog =
                        Some(DialogKind::ExportRecords(topic, Some(Box::new(search))));
                }
            });
        });
    }

    fn draw_results(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        topic: &TopicSnapshot,
        browse: &BrowseSnapshot,
    ) {
        if let BrowseState::Failed(failure) = &browse.state {
            let color = ColorTheme::of(ui).bad;
            ui.colored_label(color, &failure.name);
            paragraph(ui, &view.with_data_dir(&failure.sentence()));
        }
        if browse.rows.is_empty() {
            self.draw_empty_state(ui, view, topic, browse);
            return;
        }
        let id = |row: &BrowseRow| (row.partition, row.offset);
        let inserted_above = self
            .first_row
            .and_then(|first| browse.rows.iter().position(|row| id(row) == first))
            .unwrap_or(0);
        self.first_row = browse.rows.first().map(|row| id(row));
        let mut selected = match &view.state.selection {
            SelectedItem::Record(name, partition, offset) if *name == topic.name => browse
                .rows
                .iter()
                .position(|row| id(row) == (*partition, *offset)),
            _ => None,
        };
        let step = std::mem::take(&mut view.state.row_step);
        if step != 0 {
            selected = Some(step_index(selected, step, browse.rows.len()));
        }
        // Show dates only if some row is not from today.
        let mut columns = COLUMNS;
        let ends = [browse.rows.first(), browse.rows.last()];
        let of_today = |row: &&Arc<BrowseRow>| {
            format::date(row.timestamp_ms) == format::date(view.now.as_ms())
        };
        let show_date = !ends.iter().flatten().all(of_today);
        columns[0].width = Some(if show_date {
            DATE_TIME_WIDTH
        } else {
            TIME_WIDTH
        });
        let table = DataTable::ruled(&columns);
        table.header(ui);
        let reveal = self.revealed != view.state.selection && selected.is_some();
        self.revealed = view.state.selection.clone();
        let rows = TableRows {
            count: browse.rows.len(),
            selected,
            scroll_to_selected: reveal || step != 0,
            inserted_above,
        };
        let theme = ColorTheme::of(ui);
        let keys = &view.state.key_palette;
        let clicked = table.scrolling_rows(ui, ("records", &topic.name), &rows, |index| {
            fill_row(&browse.rows[index], keys, theme, show_date)
        });
        let chosen = clicked.or(selected.filter(|_| step != 0));
        if let Some(row) = chosen.and_then(|index| browse.rows.get(index)) {
            let record = SelectedItem::Record(topic.name.clone(), row.partition, row.offset);
            view.state.select(record);
        }
    }

    /// Explains why there are no rows, and offers a remedy.
    fn draw_empty_state(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        topic: &TopicSnapshot,
        browse: &BrowseSnapshot,
    ) {
        let tail = browse.query.from == BrowseFrom::LiveTail;
        match browse.state {
            BrowseState::Complete => {}
            BrowseState::Running if tail => {
                let can = view.abilities.produce.then_some("Produce a record");
                let sentence = "Waiting for records. They appear here as they are written.";
                if placeholder(ui, sentence, can) {
                    view.state.produce_into(&topic.name);
                }
                return;
            }
            // The status line above shows the progress and has the button to continue.
            _ => return,
        }
        if !topic.partitions.iter().all(reported::has_offsets) {
            placeholder(ui, "No records found.", None);
            return;
        }
        let reason = no_records(view.snapshot, topic, &browse.query);
        let can = remedies::is_available(view, &reason.remedy);
        if empty_state(ui, &reason, can) && !remedies::apply(view, &reason.remedy) {
            self.apply_remedy(view, topic, browse, &reason.remedy);
        }
    }

    /// Changes the search so that it finds something.
    fn apply_remedy(
        &mut self,
        view: &mut ViewContext<'_>,
        topic: &TopicSnapshot,
        browse: &BrowseSnapshot,
        remedy: &EmptyStateRemedy,
    ) {
        let mut chosen = view.state.topic_options(&topic.name);
        match remedy {
            EmptyStateRemedy::ClearFilter => self.filter.clear(),
            EmptyStateRemedy::ReadFromStart => chosen.records.start = BrowseStart::Earliest,
            EmptyStateRemedy::AllPartitions => chosen.records.partition = None,
            EmptyStateRemedy::SearchAll => {
                let records = &mut chosen.records;
                (records.in_key, records.in_value, records.in_headers) = (true, true, true);
            }
            _ => _ = view.send_quietly(Command::Browse(browse.query.clone())),
        }
        view.state.set_topic_options(&topic.name, chosen);
        view.ctx.request_repaint();
    }
}

fn partition_choice(ui: &mut Ui, topic: &TopicSnapshot, chosen: &mut RecordSearchOptions) {
    let name = |partition: Option<i32>| match partition {
        None => "All partitions".to_owned(),
        Some(index) => format!("Partition {index}"),
    };
    let response = ComboBox::from_id_salt("partition")
        .selected_text(name(chosen.partition))
        .height(size::MENU)
        .show_ui(ui, |ui| {
            ui.selectable_value(&mut chosen.partition, None, name(None));
            for partition in &topic.partitions {
                let index = Some(partition.index.0);
                ui.selectable_value(&mut chosen.partition, index, name(index));
            }
        })
        .response;
    response
        .widget_info(|| egui::WidgetInfo::labeled(egui::Role::ComboBox, true, "Partition to read"));
}

fn fill_row(
    row: &BrowseRow,
    keys: &KeyPalette,
    theme: &ColorTheme,
    show_date: bool,
) -> Vec<TableCell> {
    let shade = keys.shade(row.key_hash);
    // While a key is followed, records with other keys are muted.
    let ink = match shade {
        KeyShade::Dimmed => theme.muted,
        _ => theme.text,
    };
    let time = if show_date {
        format::date_time(row.timestamp_ms)
    } else {
        format::time_of_day(row.timestamp_ms)
    };
    let bytes = |bytes: Option<&[u8]>, len, if_null: &str| match bytes {
        Some(bytes) => TableCell::mono(preview(bytes, len, MAX_CELL_CHARS)).color(ink),
        None => TableCell::mono(if_null).color(theme.muted),
    };
    let key_color = lane_paint::key_color(shade, theme);
    let headers = (row.headers != 0).then(|| row.headers.to_string());
    vec![
        TableCell::mono(time).color(theme.muted),
        TableCell::mono(row.partition.to_string()).color(theme.muted),
        TableCell::mono(format::signed(row.offset.0)).color(ink),
        bytes(row.key.as_deref(), row.key_len, "null").text_with_swatch(Some(key_color)),
        bytes(row.value.as_deref(), row.value_len, "∅ tombstone"),
        TableCell::mono(headers.unwrap_or_default()).color(theme.muted),
        TableCell::mono(format::bytes(row.key_len + row.value_len)).color(theme.muted),
    ]
}
