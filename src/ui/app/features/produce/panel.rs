//! The produce panel: one record or a stream of them, sent by klar's own producer.

use egui::style::ScrollAnimation;
use egui::{ComboBox, Frame, Label, Panel, RichText, ScrollArea, Ui};
use klar_files::import::TopicLimits;
use klar_model::{Acks, RecordPart, TopicSnapshot, one_line};
use klar_query::format::{self, TimestampMs};
use klar_query::time::assumption_hint;
use klar_widgets as widgets;
use klar_widgets::input::click_guard;
use klar_widgets::theme::{self, ColorTheme, size, space};

use super::editor::MIN_TEXT_HEIGHT;
use super::form::{
    BytesField, FieldEncoding, HeaderInput, MAX_HEADER_ROWS, ProduceForm, ProduceMode,
};
use super::state::{MAX_UNSENT_EDITS, ProducePanelState};
use super::templates::{PLACEHOLDERS, TEMPLATES};
use super::{destination, field, footer, schema_fields, transaction_fields};
use crate::components::forms::compression::COMPRESSIONS;
use crate::components::key_placement;
use crate::components::topic_drop_down::topic_drop_down;
use crate::context::ViewContext;
use crate::context::shortcut_scope::ShortcutScope;
use crate::context::state::{FormPanel, TopicTab, UiState, ViewKey};

/// More headers than this are folded.
const MAX_UNFOLDED_HEADERS: usize = 2;
const HEADERS_FOLD: &str = "Copied headers";

/// Whether the panel is as large as the reader. Beside a view that shows the records arriving, it stays narrow.
pub fn is_full_size(state: &UiState) -> bool {
    state.form_panel == Some(FormPanel::Produce) && is_expanded(state, state.features.get())
}

fn is_expanded(state: &UiState, panel: &ProducePanelState) -> bool {
    let shows_records =
        state.location.view == ViewKey::Topics && state.tab() == Some(TopicTab::Records);
    panel
        .is_expanded
        .unwrap_or(shows_records || panel.form.edits_copy())
}

/// Draws the panel in the inspector's place.
pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    // The state is taken out while it is drawn, so that the rest of the context can still be borrowed.
    let mut panel = std::mem::take(view.state.features.get_mut::<ProducePanelState>());
    let reveals_destination = draw_title(ui, view, &mut panel);
    if reveals_destination {
        widgets::set_fold_open(ui.ctx(), HEADERS_FOLD, true);
    }
    ui.scope(|ui| draw_unsent_edit(ui, view, &mut panel));
    update(view, &mut panel);
    destination::request_sample(view, &panel.form);
    let before = panel.form.clone();

    // The buttons and the last result stay visible while the fields scroll.
    let footer = Panel::bottom("produce buttons")
        .frame(Frame::new())
        .show_separator_line(false)
        .show(ui, |ui| {
            widgets::divider(ui);
            footer::draw(ui, view, &mut panel);
        });
    click_guard::relayout_if_footer_resized(ui.ctx(), "produce", footer.response.rect.height());

    let free_height = (ui.available_height() - panel.fields_height - space::XS).floor();
    ScrollArea::vertical()
        .auto_shrink([false, false])
        .show(ui, |ui| {
            ui.set_width(ui.available_width() - space::M);
            draw_form(ui, view, &mut panel, free_height);
            panel.fields_height = (ui.min_rect().height() - panel.editor.height).round();
            if reveals_destination {
                ui.scroll_to_cursor_animation(None, ScrollAnimation::none());
            }
        });
    click_guard::relayout_if_footer_resized(ui.ctx(), "produce fields", panel.fields_height);

    let form = &panel.form;
    if *form != before {
        if (&form.key, &form.value, &form.headers) != (&before.key, &before.value, &before.headers)
        {
            panel.is_edited = true;
        }
        // Neither the last result nor a request that waits for the check applies to the changed form.
        view.state.produce_sent.take_if(|sent| !sent.is_pending());
        panel.request.take_if(|_| panel.is_request_waiting);
        update(view, &mut panel);
        // The footer was drawn before this change.
        ui.ctx().request_repaint();
    }

    footer::run_request(view, &mut panel);
    panel.is_request_waiting = panel.request.is_some();
    *view.state.features.get_mut() = panel;
}

fn update(view: &ViewContext<'_>, panel: &mut ProducePanelState) {
    let registry = view.registry().map(AsRef::as_ref);
    panel.form.now_ms = view.wall_time().as_ms();
    panel.form.subjects.update(registry, &panel.form.topic);
    panel.editor.update(view, &panel.form);
}

/// Returns true if the user asks for the headers and the partition.
fn draw_title(ui: &mut Ui, view: &ViewContext<'_>, panel: &mut ProducePanelState) -> bool {
    ui.horizontal(|ui| {
        widgets::heading(ui, "Produce");
        // These layouts have a side panel of one size.
        if view.state.presenter.is_on || view.state.shows_stage() {
            return destination::draw(ui, view, &panel.form);
        }
        ui.with_layout(egui::Layout::right_to_left(egui::Align::Center), |ui| {
            let is_expanded = is_expanded(view.state, panel);
            if widgets::link(ui, if is_expanded { "Shrink" } else { "Expand" }).clicked() {
                panel.is_expanded = Some(!is_expanded);
            }
            destination::draw(ui, view, &panel.form)
        })
        .inner
    })
    .inner
}

/// Offers the newest edit that another record has replaced before it was sent.
fn draw_unsent_edit(ui: &mut Ui, view: &mut ViewContext<'_>, panel: &mut ProducePanelState) {
    let Some(newest) = panel.unsent_edits.last() else {
        return;
    };
    let topic = one_line(&newest.form.topic);
    let text = match panel.unsent_edits.len() {
        _ if newest.may_be_written => format!("An edit for {topic} may have been written."),
        1 => format!("An edit for {topic} was not sent."),
        MAX_UNSENT_EDITS => {
            format!("{MAX_UNSENT_EDITS} edits were not sent. One more replaces the oldest.")
        }
        count => format!("{count} edits were not sent, the last for {topic}."),
    };

    ui.horizontal_wrapped(|ui| {
        widgets::colored_paragraph(ui, &text, ColorTheme::of(ui).warning);
        if widgets::link(ui, "Restore").clicked()
            && let Some(edit) = panel.unsent_edits.pop()
        {
            panel.restore(edit);
            view.state.produce_sent.take_if(|sent| !sent.is_pending());
            (panel.wants_focus, panel.request) = (true, None);
        }
        if widgets::link(ui, "Discard").clicked() {
            panel.unsent_edits.pop();
        }
    });
}

/// Directs the keyboard to the value or its find box. Returns true if the key gets the focus instead.
fn direct_focus(state: &mut UiState, panel: &mut ProducePanelState) -> bool {
    let (form, text_view) = (&panel.form, &mut panel.editor.text_view);
    let wants_focus = std::mem::take(&mut panel.wants_focus);
    if form.value.encoding == FieldEncoding::Null {
        return wants_focus;
    }

    let is_copy = form.original.is_some();
    let is_active =
        text_view.has_focus() || (is_copy && state.shortcut_scope == ShortcutScope::Form);
    let has_key_field = form.key.encoding != FieldEncoding::Null && form.key.oversized().is_none();
    if is_active && std::mem::take(&mut state.focus_filter) {
        text_view.focus_find();
    } else if wants_focus && (is_copy || !has_key_field) {
        text_view.focus();
    }
    wants_focus && !is_copy
}

fn draw_form(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    panel: &mut ProducePanelState,
    free_height: f32,
) {
    let reveals_text = panel.wants_focus && panel.form.original.is_some();
    let focuses_key = direct_focus(view.state, panel);
    let form = &mut panel.form;
    let modes = [
        (ProduceMode::Once, "One record"),
        (ProduceMode::AtRate, "Continuous"),
    ];
    field::pair(
        ui,
        form,
        |ui, form| topic_field(ui, view, form),
        |ui, form| _ = widgets::choices(ui, &mut form.mode, &modes),
    );
    if form.mode == ProduceMode::AtRate {
        draw_templates(ui, form);
    }

    field::pair(
        ui,
        form,
        |ui, form| field::draw_key(ui, &mut form.key, focuses_key),
        |ui, form| schema_fields::draw(ui, view, form, RecordPart::Key),
    );
    panel.editor.draw(ui, view, form, free_height);
    if reveals_text {
        let top = ui.min_rect().bottom() - panel.editor.height;
        let first_lines = ui
            .min_rect()
            .with_min_y(top)
            .with_max_y(top + MIN_TEXT_HEIGHT);
        ui.scroll_to_rect_animation(first_lines, None, ScrollAnimation::none());
    }
    if form.mode == ProduceMode::AtRate {
        field::pair(ui, form, rate_fields, |ui, form| {
            transaction_fields::draw(ui, &mut form.transactions)
        });
    }

    form.draw_withheld_headers(ui);
    if form
        .original
        .as_ref()
        .is_some_and(|original| original.header_count > MAX_UNFOLDED_HEADERS)
    {
        let is_invalid = form.check().is_err_and(|why| why.starts_with("Header"));
        widgets::fold(ui, HEADERS_FOLD, is_invalid, |ui| header_fields(ui, form));
    } else {
        header_fields(ui, form);
    }
    let mut hash = key_placement::choice(view, &form.topic);
    let partition = |ui: &mut Ui, form: &mut ProduceForm| {
        widgets::property_list(ui, |facts| {
            facts.field("Partition", |ui| {
                destination::draw_field(ui, view, form, &mut hash)
            });
        });
    };
    field::pair(ui, form, partition, |ui, form| {
        folded_settings(ui, view, form)
    });
    key_placement::choose(view, &form.topic, hash);
}

/// Draws the rarely changed fields. They cannot be folded while one of them is set.
fn folded_settings(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ProduceForm) {
    let is_set = !form.settings.idempotence
        || form.settings.compression != ProduceForm::default().settings.compression
        || !form.timestamp.is_empty();

    widgets::fold(ui, "Producer settings", is_set, |ui| {
        settings_fields(ui, view, form);
        if form.mode == ProduceMode::Once {
            timestamp_field(ui, view, form);
        }
    });
}

fn topic_field(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ProduceForm) {
    let mut topics = view.snapshot.topics.iter().filter(|topic| !topic.internal);
    // On a remote cluster, the first topic by name is no safe default.
    if form.topic.is_empty() && !form.is_topic_edited && !view.profile().guards_writes {
        form.topic = topics
            .next()
            .map_or_else(String::new, |topic| topic.name.clone());
    }
    let mut name = form.topic.clone();
    ui.horizontal(|ui| {
        widgets::heading(ui, "Topic");
        let width = ui.available_width() - 2.0 * size::CONTROL;
        widgets::text_field(ui, &mut name, "Topic", width);
        topic_drop_down(ui, view.snapshot, &mut name);
    });
    form.edit_topic(&name);
    if !form.topic.is_empty() && view.topic(&form.topic).is_none() {
        widgets::small(
            ui,
            if view.profile().is_polled {
                "The cluster lists no such topic."
            } else {
                "This topic does not exist yet. Sending creates it."
            },
        );
    }
}

fn draw_templates(ui: &mut Ui, form: &mut ProduceForm) {
    ui.horizontal_wrapped(|ui| {
        ui.spacing_mut().interact_size.y = 0.0;
        for template in TEMPLATES {
            let link = widgets::link(ui, template.name);
            if link.on_hover_text("Use this template").clicked() {
                form.key = BytesField::from_text(template.key);
                form.value.set_text(template.value);
                (form.value.encoding, form.literal_placeholders) = (FieldEncoding::Text, false);
            }
        }
    });
    let color = ColorTheme::of(ui).muted;
    ui.add(
        Label::new(
            RichText::new(PLACEHOLDERS)
                .font(theme::small())
                .color(color),
        )
        .wrap(),
    );
}

fn header_fields(ui: &mut Ui, form: &mut ProduceForm) {
    let mut removed = None;
    for (index, row) in form.headers.iter_mut().enumerate() {
        ui.horizontal(|ui| {
            let width = (ui.available_width() - size::CONTROL - 2.0 * space::S) / 2.0;
            let name = format!("Header {} key", index + 1);
            widgets::text_field(ui, &mut row.key.text, &name, width);
            let name = format!("Header {} value", index + 1);
            match header_value_placeholder(&row.value) {
                Some(text) => {
                    ui.add_sized(
                        egui::vec2(width, size::CONTROL),
                        Label::new(RichText::new(text).color(ColorTheme::of(ui).muted)),
                    );
                }
                None => {
                    let mut width = width;
                    if row.value.encoding == FieldEncoding::Hex {
                        width -= widgets::small(ui, "hex").rect.width() + space::S;
                    }
                    widgets::text_field(ui, &mut row.value.text, &name, width);
                }
            }
            let remove = ui.add(
                egui::Button::new(RichText::new("×").color(ColorTheme::of(ui).muted)).frame(false),
            );
            let label = format!("Remove header {}", index + 1);
            remove.widget_info(|| egui::WidgetInfo::labeled(egui::Role::Button, true, &label));
            if remove.clicked() {
                removed = Some(index);
            }
        });
        field::draw_exact_text(ui, "The name", &row.key);
        // A value of several lines is usually a stack trace, so it gets no note.
        if !row.value.text.contains('\n') {
            field::draw_exact_text(ui, "The value", &row.value);
        }
    }
    if let Some(index) = removed {
        form.headers.remove(index);
    }

    if form.headers.len() < MAX_HEADER_ROWS && widgets::link(ui, "Add header").clicked() {
        form.headers.push(HeaderInput::default());
    }
}

/// The text shown in place of a header value that cannot be edited as text.
fn header_value_placeholder(value: &BytesField) -> Option<String> {
    match (value.encoding, value.oversized()) {
        (FieldEncoding::Null, _) => Some("null".to_owned()),
        (_, Some(held)) => Some(format::bytes(held.len() as u64)),
        _ => None,
    }
}

fn settings_fields(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ProduceForm) {
    widgets::property_list(ui, |facts| {
        facts.field("Compression", |ui| {
            let current = form.settings.compression;
            let text = COMPRESSIONS
                .iter()
                .find(|(compression, _)| *compression == current)
                .map_or("", |(_, text)| text);
            ComboBox::from_id_salt("compression")
                .selected_text(text)
                .show_ui(ui, |ui| {
                    for (compression, text) in COMPRESSIONS {
                        ui.selectable_value(&mut form.settings.compression, *compression, *text);
                    }
                })
                .response
                .widget_info(|| {
                    egui::WidgetInfo::labeled(egui::Role::ComboBox, true, "Compression")
                });
        });
        facts.field("Idempotent", |ui| {
            if form.is_transactional() {
                // A horizontal layout centres the text on its label, as a checkbox would be.
                ui.horizontal(|ui| widgets::muted(ui, "yes, for transactions"));
            } else {
                ui.checkbox(&mut form.settings.idempotence, "no duplicates");
            }
        });
        facts.field("Acks", |ui| acks_field(ui, view, form));
    });
}

fn acks_field(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ProduceForm) {
    let mut acks = form.settings.acks;
    if form.settings.idempotence || form.is_transactional() {
        acks = Acks::All;
        // A longer text would push the fields below out of the panel.
        ui.horizontal(|ui| widgets::muted(ui, "all, for idempotence"));
    } else {
        let all = [(Acks::None, "0"), (Acks::Leader, "1"), (Acks::All, "all")];
        widgets::choices(ui, &mut form.settings.acks, &all);
    }
    if let Some(topic) = view.topic(&form.topic).filter(|t| t.replication_factor > 1) {
        widgets::small_wrapped(ui, &describe_acks(acks, &topic));
    }
}

/// What an acknowledgement guarantees for a topic with several replicas.
fn describe_acks(acks: Acks, topic: &TopicSnapshot) -> String {
    match acks {
        Acks::None => "No acknowledgement: the write may fail unnoticed.".to_owned(),
        Acks::Leader => "Only the leader confirms; lost if it dies first.".to_owned(),
        Acks::All => {
            let least = topic.configs.iter();
            let least = least.clone().find(|c| c.name == "min.insync.replicas");
            let least = least.map_or("1", |config| config.value.as_str());
            format!("All in-sync replicas confirm, at least {least} (min.insync.replicas).")
        }
    }
}

fn timestamp_field(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ProduceForm) {
    widgets::property_list(ui, |facts| {
        facts.field("Timestamp", |ui| {
            let width = ui.available_width();
            widgets::text_field(ui, &mut form.timestamp, "Record timestamp", width)
                .on_hover_text("-10m, 14:05 or a number since 1970; empty for the current time");
        });
    });
    if let Ok(Some(ms)) = form.timestamp_ms() {
        let reading = assumption_hint(&form.timestamp, form.now_ms);
        let date = || format::date_time_with_zone(TimestampMs(ms));
        let replaced = TopicLimits::from_snapshot(view.snapshot, &form.topic).timestamp_warning();
        widgets::small_wrapped(ui, &replaced.or(reading).unwrap_or_else(date));
    }
}

fn rate_fields(ui: &mut Ui, form: &mut ProduceForm) {
    widgets::property_list(ui, |facts| {
        facts.field("Rate", |ui| {
            ui.horizontal(|ui| {
                widgets::number_input(ui, &mut form.rate, "Records per second");
                widgets::muted(ui, "per s");
            });
        });
        facts.field("Stop after", |ui| {
            let width = ui.available_width();
            widgets::text_field(ui, &mut form.count, "Stop after this many records", width)
                .on_hover_text("Number of records; empty to run until stopped");
        });
        facts.field("Name", |ui| {
            let width = ui.available_width();
            widgets::text_field(ui, &mut form.name, "Producer name", width);
        });
    });
}
