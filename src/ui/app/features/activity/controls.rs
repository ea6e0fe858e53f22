//! The filter, menus and buttons above the list, and the lines below it that say what it covers.

use std::collections::BTreeSet;

use egui::{Align, Layout, Ui};
use klar_base::wall_clock::WallTime;
use klar_diagnosis::activity::producer_name;
use klar_model::{ActivityList, FieldPath, MAX_ACTIVITY_ENTRIES, MAX_VISIBLE_ROWS};
use klar_query::format;
use klar_query::record_fields::short_text;
use klar_widgets::filter_box::FilterInput;
use klar_widgets::theme::activity::{MENU_WIDTH, VIEW_WITH_MENUS, WIDE_VIEW};
use klar_widgets::theme::{self, ColorTheme, size};
use klar_widgets::{self as widgets, ScrollingRows, small_link};

use super::ctl_command;
use super::state::{can_show_earlier, clear, show_earlier, toggle_pause, view_state};
use crate::components::filter_zone::draw_zone_note;
use crate::components::page_header;
use crate::components::typed_filter::TypedFilter;
use crate::context::ViewContext;

/// A warning may quote a record.
const MAX_WARNING_CHARS: usize = 300;

pub fn draw_header(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    filter: &mut TypedFilter,
    fields: &[FieldPath],
) {
    let width = ui.available_width();
    // The header can be wider than the view below it, and the controls must stand in only one of them.
    let has_one_line = page_header::width(ui) >= WIDE_VIEW && width >= VIEW_WITH_MENUS;
    let mut draw_filter = |ui: &mut Ui, view: &mut ViewContext<'_>| {
        let hint = "Filter by text, key, trace id or expression";
        if view.present.is_none()
            && matches!(
                filter.draw(ui, view, hint, fields, false),
                Some(FilterInput::LeftForRows)
            )
        {
            view.state.keyboard.row_step = 1;
        }
    };

    page_header::draw(ui, |ui| {
        widgets::title(ui, "Activity");
        ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
            if view.present.is_none() {
                draw_buttons(ui, view);
            }
            draw_events_button(ui, view);
            if has_one_line {
                draw_menus(ui, view);
                ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
                    draw_filter(ui, view)
                });
            }
        });
    });

    if width < VIEW_WITH_MENUS {
        ui.horizontal_wrapped(|ui| draw_menus(ui, view));
        draw_filter(ui, view);
    } else if !has_one_line {
        ui.horizontal(|ui| {
            draw_menus(ui, view);
            draw_filter(ui, view);
        });
    }
    if view_state(view).burst.is_some() && widgets::link(ui, "← Back to the list").clicked() {
        let own = view_state(view);
        (own.burst, own.is_scrolled) = (None, false);
    }
}

fn draw_buttons(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let button = widgets::button(ui, "Clear").accessible_name("Clear the list");
    if button
        .on_hover_text("Begins the list now. No record is deleted.")
        .clicked()
    {
        clear(view);
    }

    let text = if view_state(view).paused_at_us.is_some() {
        "Resume"
    } else {
        "Pause"
    };
    let button = widgets::button(ui, text).accessible_name(format!("{text} the list"));
    if button
        .on_hover_text("Holds new lines back. The cluster keeps running (F).")
        .clicked()
    {
        toggle_pause(view);
    }
}

fn draw_events_button(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let button = widgets::button(ui, "Filter events");
    widgets::mark_target(ui, "Filter events", button.rect);
    if button
        .on_hover_text("Lists all of the cluster's events, without the records.")
        .clicked()
    {
        view.state.open_events();
    }
}

fn draw_menus(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let (snapshot, runs, knows_runs) = (
        view.snapshot,
        view.run_histories(),
        view.profile().knows_requests,
    );
    let query = &mut view.state.location.filters.activity;

    let topics = snapshot
        .topics
        .iter()
        .filter(|topic| topic.is_of_applications());
    if let Some(topic) = draw_menu(
        ui,
        "topics",
        query.topic.as_deref(),
        topics.map(|topic| &*topic.name),
    ) {
        query.topic = topic;
    }
    if !knows_runs {
        return;
    }

    let entries = snapshot
        .own_activity()
        .into_iter()
        .flat_map(|list| &list.entries);
    let names = entries
        .filter_map(|entry| producer_name(entry, &runs))
        .chain(runs.iter().map(|run| &*run.name));
    let current = query
        .run
        .map(|_| "One run")
        .or(query.application.as_deref());
    if let Some(application) = draw_menu(ui, "applications", current, names) {
        (query.application, query.run) = (application, None);
    }
}

/// Returns the user's choice, in which `None` stands for all.
fn draw_menu<'a>(
    ui: &mut Ui,
    plural: &str,
    current: Option<&str>,
    names: impl Iterator<Item = &'a str>,
) -> Option<Option<String>> {
    let (all, mut chosen) = (format!("All {plural}"), None);
    widgets::drop_down(
        ui,
        &format!("Listed {plural}"),
        current.unwrap_or(&all),
        MENU_WIDTH,
        |ui| {
            let choices = Vec::from_iter(
                [None]
                    .into_iter()
                    .chain(BTreeSet::from_iter(names).into_iter().map(Some)),
            );
            let rows = ScrollingRows {
                id: ui.scope_id().with(plural),
                row_height: size::CONTROL,
                count: choices.len(),
                // Half a row shows that the menu goes on.
                height: (choices.len() as f32).min((size::MENU / size::CONTROL).floor() - 0.5)
                    * size::CONTROL,
                reveal: None,
            };

            ui.set_width(2.0 * MENU_WIDTH);
            rows.show(ui, |ui, index| {
                let choice = choices[index];
                let row = widgets::ListRow {
                    name: choice.unwrap_or(&all),
                    number: "",
                    selected: choice == current,
                    height: size::CONTROL,
                    dimmed: false,
                };
                if widgets::row(ui, &row).clicked() {
                    chosen = Some(choice.map(str::to_owned));
                }
            });
        },
    );
    chosen
}

pub fn draw_status(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    list: &ActivityList,
    filter: &TypedFilter,
) {
    for warning in filter.problem(true).iter().chain(&list.warnings) {
        widgets::small_warning(ui, &short_text(warning, MAX_WARNING_CHARS));
    }
    draw_zone_note(ui, &filter.applied, view.wall_time().as_ms());
    if view.present.is_some() {
        widgets::small_wrapped(
            ui,
            "A replay has no records, because they are read from running brokers.",
        );
        return;
    }
    if !view.profile().knows_requests {
        let text = "Times are the records' timestamps, not their arrival.";
        widgets::small_wrapped(ui, text);
    }

    ui.spacing_mut().interact_size.y = size::LINK_ROW;
    ui.spacing_mut().button_padding = egui::Vec2::ZERO;
    ui.horizontal_wrapped(|ui| {
        // A link that appears must not shorten the list under the selected row.
        ui.set_min_height(size::LINK_ROW);
        if ctl_command::can_copy(view) && small_link(ui, "Copy as command").clicked() {
            ctl_command::copy(view);
        }
        if let Some(text) = Some(coverage_text(view, list)).filter(|text| !text.is_empty()) {
            let text = egui::RichText::new(text).font(theme::small());
            ui.add(egui::Label::new(text.color(ColorTheme::of(ui).muted)).truncate());
        }
        ui.style_mut().wrap_mode = Some(egui::TextWrapMode::Extend);
        draw_links(ui, view, list);
    });
}

fn draw_links(ui: &mut Ui, view: &mut ViewContext<'_>, list: &ActivityList) {
    if view_state(view).burst.is_some() {
        return;
    }

    let earlier = if list.query.filter.is_empty() {
        "Show earlier"
    } else {
        "Search earlier records"
    };
    if can_show_earlier(view) && small_link(ui, earlier).clicked() {
        show_earlier(view);
    }
    if list.query.reads_earlier && list.offsets_to_search > 0 && small_link(ui, "Cancel").clicked()
    {
        view.state.location.filters.activity.reads_earlier = false;
    }

    let newer = view_state(view).newer_lines as u64;
    if view_state(view).is_scrolled
        && newer > 0
        && small_link(ui, &format!("{} newer ↓", format::count(newer))).clicked()
    {
        view_state(view).is_scrolled = false;
    }
}

fn coverage_text(view: &ViewContext<'_>, list: &ActivityList) -> String {
    let (query, is_polled) = (&list.query, view.profile().is_polled);
    let mut sentences = Vec::new();
    if !query.filter.is_empty() {
        let matches = list
            .entries
            .iter()
            .map(|entry| entry.record_count())
            .fold(0, u64::saturating_add);
        sentences.push(format!(
            "{}.",
            format::counted_as(matches, "match", "matches")
        ));
    }

    match query.since_us {
        _ if list.is_held => sentences.push("The list is full, so new records wait.".to_owned()),
        _ if list.has_dropped => sentences.push(format!(
            "Only the newest {} lines are listed.",
            format::count(MAX_ACTIVITY_ENTRIES as u64)
        )),
        Some(since_us) => sentences.push(format!(
            "Since {}, when you cleared the list.",
            format::short_moment(view.wall_time(), WallTime(since_us))
        )),
        None => {}
    }
    if list.omitted_offsets > 0 {
        sentences.push(format!(
            "Not listed: up to {}.",
            format::pluralize(list.omitted_offsets, "earlier record")
        ));
    }
    if is_polled && query.topic.is_none() && view.partition_stats().topics > MAX_VISIBLE_ROWS {
        sentences.push(format!(
            "Only the first {MAX_VISIBLE_ROWS} topics are followed."
        ));
    }

    if let Some(topic) = list
        .unreported_topics
        .first()
        .filter(|_| query.reads_earlier)
    {
        sentences.push(format!("Waiting for the offsets of {topic}."));
    } else if list.offsets_to_search > 0 {
        sentences.push(format!(
            "Searching {}…",
            format::pluralize(list.offsets_to_search, "more offset")
        ));
    }
    sentences.join(" ")
}
