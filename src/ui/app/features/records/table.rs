//! The table of a search's records, with their fields as columns.
//!
//! Columns are chosen from the first rows of a search and then stay. A frame builds only the visible rows; the others
//! are looked at only when the results or the selection change.

use std::sync::Arc;

use egui::{Align, Id, Popup, PopupCloseBehavior, Role, ScrollArea, Sense, Ui, WidgetInfo};
use klar_decode::{FilterKind, RecordFilter, SearchScope};
use klar_model::{
    BrowseQuery, BrowseRow, BrowseSnapshot, DecodedPart, FieldPath, FieldTreeLimit, PathStep,
    RecordPart,
};
use klar_query::format::{self, TimestampMs};
use klar_query::record_columns::{
    FieldCatalog, MAX_CHOSEN_COLUMNS, PlacedColumn, RecordColumn, TableSpace,
};
use klar_widgets::theme::records::{COLUMNS_MENU_WIDTH, MONO_CHAR, WIDE_TABLE};
use klar_widgets::theme::{self, ColorTheme, size, space};
use klar_widgets::{
    DataTable, TableColumn, TableRows, button_if, focus_ring, glossary_label, paint_cell_text,
    small_link, step_index,
};

use super::cells::RowFormatter;
use super::controls::outline_checkboxes;
use super::field_menu::{self, FieldMenuTarget};
use crate::context::ViewContext;
use crate::context::state::SelectedItem;

#[derive(Default)]
pub struct RecordTable {
    results: Option<Arc<BrowseSnapshot>>,
    /// The filter of `results`, for highlighting.
    filter: Option<RecordFilter>,
    fields: FieldCatalog,
    automatic: Vec<RecordColumn>,
    /// Whether `fields` and `automatic` come from this search.
    has_sampled: bool,
    /// The columns of the last frame.
    placed: Vec<PlacedColumn>,
    /// The selection of the last frame, and its row.
    selection: SelectedItem,
    selected_row: Option<usize>,
    /// How many rows were inserted above the first since the last frame.
    inserted_above: usize,
    is_new_search: bool,
}

fn topic_of<'a>(query: &'a BrowseQuery, row: &'a BrowseRow) -> &'a str {
    row.topic.as_deref().unwrap_or(&query.topic)
}

fn is_same_record(a: &BrowseRow, b: &BrowseRow) -> bool {
    (a.offset, a.partition, &a.topic) == (b.offset, b.partition, &b.topic)
}

impl RecordTable {
    pub fn fields(&self) -> &FieldCatalog {
        &self.fields
    }

    /// A key or value from near the top of the table; a decodable one if there is any.
    pub fn typical_part(&self, part: RecordPart) -> Option<&DecodedPart> {
        const MAX_ROWS: usize = 20;
        let rows = self.results.as_ref()?.rows.iter().take(MAX_ROWS);
        let parts = rows.filter_map(|row| row.decoded.as_ref()?.part(part));
        parts.min_by_key(|part| part.fields.is_err())
    }

    pub fn filter_kind(&self) -> Option<FilterKind> {
        self.filter.as_ref().map(RecordFilter::kind)
    }

    /// Makes the table return to its first row.
    pub fn on_new_search(&mut self) {
        self.is_new_search = true;
    }

    /// Takes the results to show. Call once per frame, before drawing.
    pub fn observe(&mut self, results: &Arc<BrowseSnapshot>) {
        let before = self.results.replace(Arc::clone(results));
        if before.as_ref().is_some_and(|one| Arc::ptr_eq(one, results)) {
            return;
        }
        let before = before.filter(|before| before.query == results.query);
        if before.is_none() {
            self.filter = RecordFilter::parse(&results.query.filter, SearchScope::default()).ok();
        }
        let old_first = before.as_ref().and_then(|before| before.rows.first());
        let now_at = old_first.and_then(|first| {
            let mut rows = results.rows.iter();
            rows.position(|row| is_same_record(row, first))
        });
        self.inserted_above = now_at.unwrap_or(0);
        // The same record is decoded differently after its format was changed or its schema has appeared.
        let is_decoded_anew = |(first, at): (&Arc<BrowseRow>, usize)| *first != results.rows[at];
        if old_first.is_none() || old_first.zip(now_at).is_some_and(is_decoded_anew) {
            self.has_sampled = false;
        }
        if !self.has_sampled && !results.rows.is_empty() {
            self.fields = FieldCatalog::of(&results.query.topic, &results.rows);
            self.automatic = self.fields.automatic_columns();
            self.has_sampled = self.fields.has_values();
        }
        for row in results.rows.first().into_iter().chain(results.rows.last()) {
            self.fields.add_new_fields(row);
        }
        self.selected_row = self.find_row(&self.selection);
    }

    fn find_row(&self, selection: &SelectedItem) -> Option<usize> {
        let (SelectedItem::Record(topic, partition, offset), Some(results)) =
            (selection, &self.results)
        else {
            return None;
        };
        results.rows.iter().position(|row| {
            (row.offset, row.partition) == (*offset, *partition)
                && topic_of(&results.query, row) == topic
        })
    }

    fn is_placed(&self, column: &RecordColumn) -> bool {
        self.placed.iter().any(|one| one.column == *column)
    }

    /// Whether the table has been drawn, so that a column can be added to those that it shows.
    pub fn has_columns(&self) -> bool {
        !self.placed.is_empty()
    }

    /// Adds a column to the user's choice or removes it. The first change starts from the columns that are shown.
    pub fn choose(&self, chosen: &mut Option<Vec<RecordColumn>>, column: RecordColumn, on: bool) {
        let shown = self.automatic.iter().filter(|one| self.is_placed(one));
        let chosen = chosen.get_or_insert_with(|| shown.cloned().collect());
        chosen.retain(|one| *one != column);
        if on {
            chosen.insert(0, column);
            chosen.truncate(MAX_CHOSEN_COLUMNS);
        }
    }

    /// A field that the filter reads and that none of the records seen so far has.
    pub fn unknown_filter_field(&self) -> Option<&FieldPath> {
        // The catalogue has only the first element of each list.
        let is_unknown = |path: &&FieldPath| {
            let is_in_list = path
                .steps
                .iter()
                .any(|step| matches!(step, PathStep::Index(_)));
            !is_in_list && !self.fields.paths().contains(path)
        };
        self.filtered_fields()
            .iter()
            .filter(|_| self.fields.has_values())
            .find(is_unknown)
    }

    fn filtered_fields(&self) -> &[FieldPath] {
        self.filter.as_ref().map_or(&[], RecordFilter::fields)
    }

    /// Draws the link that opens the list of columns.
    pub fn draw_columns_menu(&self, ui: &mut Ui, chosen: &mut Option<Vec<RecordColumn>>) {
        let chosen_now = chosen.clone().unwrap_or_default();
        let hidden = chosen_now.iter().filter(|one| !self.is_placed(one));
        let text = match hidden.count() {
            hidden if hidden > 0 && self.has_columns() => format!("Columns ({hidden} hidden) ▾"),
            _ => "Columns ▾".to_owned(),
        };
        let link = small_link(ui, &text).accessible_name("Columns");
        let menu = Popup::menu(&link).close_behavior(PopupCloseBehavior::CloseOnClickOutside);
        menu.show(|ui| {
            ui.set_width(COLUMNS_MENU_WIDTH);
            ui.style_mut().wrap_mode = Some(egui::TextWrapMode::Truncate);
            ui.spacing_mut().item_spacing.y = 0.0;
            let why_not = "The columns are already chosen automatically.";
            if button_if(ui, chosen.is_some(), "Choose automatically", why_not).clicked() {
                *chosen = None;
                ui.close();
            }
            outline_checkboxes(ui);
            let columns = self.fields.choosable_columns(&chosen_now);
            let area = ScrollArea::vertical().max_height(size::MENU);
            area.show_rows(ui, size::CONTROL, columns.len(), |ui, visible| {
                for column in &columns[visible] {
                    let is_filtered = matches!(column, RecordColumn::Field(path)
                        if self.filtered_fields().contains(path));
                    let mut on = self.is_placed(column) || chosen_now.contains(column);
                    let checkbox = egui::Checkbox::new(&mut on, column.heading());
                    let checkbox = ui.add_enabled(!is_filtered, checkbox);
                    let why = "The filter reads this field, so it is always shown.";
                    if checkbox.on_disabled_hover_text(why).changed() {
                        self.choose(chosen, column.clone(), on);
                    }
                }
            });
        });
    }

    /// Draws the table into the rest of the space, with the `chosen` columns or else the automatic ones.
    pub fn draw(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        chosen: Option<&[RecordColumn]>,
    ) {
        let Some(results) = self.results.clone().filter(|one| !one.rows.is_empty()) else {
            return;
        };
        let (format_time, time_chars) = time_format(ui, view, &results);
        self.place_columns(ui, chosen, time_chars);
        let to_column = |one: &PlacedColumn| {
            let width = (one.chars * MONO_CHAR).floor();
            if one.is_number {
                TableColumn::number("", width)
            } else {
                TableColumn::fixed("", width)
            }
        };
        let columns: Vec<TableColumn> = self.placed.iter().map(to_column).collect();
        let table = DataTable::ruled(&columns);
        self.draw_header(ui, view, table);
        let rows = self.follow_selection(view, &results);
        let is_new_search = std::mem::take(&mut self.is_new_search);
        let formatter = RowFormatter {
            topic: &results.query.topic,
            columns: &self.placed,
            filter: self.filter.as_ref(),
            searches_keys: results.query.in_key,
            searches_values: results.query.in_value,
            keys: &view.state.key_palette,
            theme: ColorTheme::of(ui),
            format_time,
        };
        let salt = ("records", &results.query.topic);
        let click = table.scrolling_cells(ui, salt, &rows, is_new_search, |index| {
            formatter.cells(&results.rows[index])
        });
        let mut target = None;
        if let Some(click) = click {
            let row = &results.rows[click.row];
            select(view, &results.query, row);
            let column = click.menu_column.map(|index| &self.placed[index].column);
            if let Some(RecordColumn::Field(path)) = column {
                let found = row.decoded.as_ref().and_then(|record| record.find(path));
                target = found.map(|(tree, index)| {
                    let topic = topic_of(&results.query, row);
                    FieldMenuTarget::field(topic, path.part, tree, index, FieldTreeLimit::ROW)
                });
            }
        }
        field_menu::draw(ui, view, Id::unique("menu of a table cell"), target);
    }

    fn place_columns(&mut self, ui: &Ui, chosen: Option<&[RecordColumn]>, time_chars: usize) {
        let filtered = self.filtered_fields().iter().cloned();
        let mut requested: Vec<_> = filtered.map(RecordColumn::Field).collect();
        let is_inner_field = |column: &RecordColumn| matches!(column, RecordColumn::Field(path) if path.part == RecordPart::Value && !path.steps.is_empty());
        let chosen = chosen
            .filter(|all| !(self.fields.has_only_plain_values() && all.iter().any(is_inner_field)));
        // The key identifies a row, so it is the last of the chosen columns to be left out.
        let key = RecordColumn::whole(RecordPart::Key);
        requested.extend(chosen.is_some_and(|all| all.contains(&key)).then_some(key));
        requested.extend_from_slice(chosen.unwrap_or_default());
        let automatic = if chosen.is_some() {
            &[]
        } else {
            &self.automatic[..]
        };
        let heading_chars = time_heading().chars().count() * 7 / 8;
        let space = TableSpace {
            chars: (ui.available_width() - 2.0 * space::S - size::LINE) / MONO_CHAR,
            gap_chars: space::M / MONO_CHAR,
            time_chars: time_chars.max(heading_chars) as f32 + 0.5,
        };
        self.placed = self.fields.place(&requested, automatic, space);
    }

    fn draw_header(&self, ui: &mut Ui, view: &mut ViewContext<'_>, table: DataTable<'_>) {
        let muted = ColorTheme::of(ui).muted;
        table.header_with(ui, |ui, id, index, column, place| {
            let name = match &self.placed[index].column {
                RecordColumn::Time => return draw_time_heading(ui, view, id, place),
                column => column.heading(),
            };
            let (text, is_cut) =
                paint_cell_text(ui, place, column.align, &name, theme::small(), muted);
            match &self.placed[index].column {
                // A field may be named like one of Kafka's terms without being one.
                RecordColumn::Field(path) if !path.steps.is_empty() => {
                    let heading = ui.interact(place, id.with(index), Sense::hover());
                    let label = format!("Column {name}");
                    heading.widget_info(|| WidgetInfo::labeled(Role::ColumnHeader, true, &label));
                    if is_cut {
                        heading.on_hover_text(name);
                    }
                }
                _ => glossary_label::column_term(ui, text, id.with(index), &name),
            }
        });
    }

    /// Moves the selection with the arrow keys, and finds its row if it has changed.
    fn follow_selection(
        &mut self,
        view: &mut ViewContext<'_>,
        results: &BrowseSnapshot,
    ) -> TableRows {
        let step = std::mem::take(&mut view.state.row_step);
        if step != 0 {
            let from = self.find_row(&view.state.location.selection);
            let row = &results.rows[step_index(from, step, results.rows.len())];
            select(view, &results.query, row);
        }
        let has_changed = self.selection != view.state.location.selection;
        if has_changed {
            self.selection = view.state.location.selection.clone();
            self.selected_row = self.find_row(&self.selection);
        }
        TableRows {
            count: results.rows.len(),
            selected: self.selected_row,
            scroll_to_selected: has_changed || step != 0,
            inserted_above: std::mem::take(&mut self.inserted_above),
        }
    }
}

fn select(view: &mut ViewContext<'_>, query: &BrowseQuery, row: &BrowseRow) {
    let topic = topic_of(query, row).to_owned();
    let record = SelectedItem::Record(topic, row.partition, row.offset);
    view.state.select(record);
}

/// How to write the rows' times, and how long they are. They have dates only if some row is not from today.
fn time_format(
    ui: &Ui,
    view: &ViewContext<'_>,
    results: &BrowseSnapshot,
) -> (fn(TimestampMs) -> String, usize) {
    let today = format::date(view.wall_time());
    let mut ends = results.rows.first().into_iter().chain(results.rows.last());
    let is_today = ends.all(|row| format::date(TimestampMs(row.timestamp_ms)) == today);
    let format_time: fn(TimestampMs) -> String = if is_today {
        format::time_of_day
    } else if ui.available_width() >= WIDE_TABLE {
        format::date_time
    } else {
        format::date_minute
    };
    (format_time, format_time(view.wall_time().into()).len())
}

fn time_heading() -> String {
    format!("time ({})", format::zone_place())
}

/// Draws the heading that names the time zone and switches between local time and UTC.
fn draw_time_heading(ui: &Ui, view: &mut ViewContext<'_>, id: Id, place: egui::Rect) {
    let (theme, name) = (ColorTheme::of(ui), time_heading());
    let heading = ui.interact(place, id.with("time zone"), Sense::click());
    heading.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
    let color = if heading.hovered() {
        theme.accent
    } else {
        theme.muted
    };
    paint_cell_text(ui, place, Align::Min, &name, theme::small(), color);
    focus_ring(ui, &heading, place);
    let in_utc = &mut view.state.preferences.times_in_utc;
    let other = if *in_utc {
        "Show local times"
    } else {
        "Show times in UTC"
    };
    *in_utc ^= heading.on_hover_text(other).clicked();
}
