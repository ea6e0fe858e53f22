//! The produce panel: one record or a stream of them, sent by klar's own producer.

use egui::{ComboBox, Frame, Label, Panel, RichText, ScrollArea, Ui};
use klar_base::ids::{PartitionIndex, partition_by_librdkafka, partition_for_key};
use klar_model::{Acks, PartitionBy, RecordPart, TopicSnapshot};
use klar_query::format::{self, TimestampMs};
use klar_widgets as widgets;
use klar_widgets::input::click_guard;
use klar_widgets::theme::{self, ColorTheme, size, space};

use super::form::{
    BytesField, FieldEncoding, HeaderInput, MAX_HEADER_ROWS, ProduceForm, ProduceMode,
};
use super::state::ProducePanelState;
use super::templates::{PLACEHOLDERS, TEMPLATES};
use super::{field, footer, schema_fields, transaction_fields};
use crate::components::forms::compression::COMPRESSIONS;
use crate::context::ViewContext;
use crate::context::sent_command::SentCommand;

/// Lines the value field shows before it scrolls.
const VALUE_LINES: usize = 7;

/// Draws the panel in the inspector's place.
pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    // The form is taken out while it is drawn, so that the rest of the context can still be borrowed.
    let mut form = std::mem::take(&mut view.state.features.get_mut::<ProducePanelState>().form);
    let registry = view.registry().map(AsRef::as_ref);
    form.subjects.update(registry, &form.topic);
    // The buttons and the last result stay visible while the fields scroll.
    let footer = Panel::bottom("produce buttons")
        .frame(Frame::new())
        .show_separator_line(false)
        .show(ui, |ui| {
            widgets::divider(ui);
            footer::draw(ui, view, &mut form);
        });
    click_guard::relayout_if_footer_resized(ui.ctx(), "produce", footer.response.rect.height());
    ScrollArea::vertical()
        .auto_shrink([false, false])
        .show(ui, |ui| {
            let width = ui.available_width() - space::M;
            ui.set_width(width);
            let before = form.clone();
            draw_form(ui, view, &mut form);
            let ended = |sent: &SentCommand| !sent.is_pending();
            if form != before {
                // The form has changed since it was sent, so the result no longer applies.
                view.state.produce_sent.take_if(|sent| ended(sent));
                // The footer was drawn before this change.
                ui.ctx().request_repaint();
            }
        });
    view.state.features.get_mut::<ProducePanelState>().form = form;
}

fn draw_form(ui: &mut Ui, view: &mut ViewContext<'_>, form: &mut ProduceForm) {
    widgets::header(ui, "Produce", "klar's own producer");
    topic_field(ui, view, form);
    widgets::choices(
        ui,
        &mut form.mode,
        &[
            (ProduceMode::Once, "One record"),
            (ProduceMode::AtRate, "Continuous"),
        ],
    );
    if form.mode == ProduceMode::AtRate {
        draw_templates(ui, form);
    }
    if std::mem::take(
        &mut view
            .state
            .features
            .get_mut::<ProducePanelState>()
            .wants_focus,
    ) {
        field::focus_first(ui, [("Key", &form.key), ("Value", &form.value)]);
    }
    field::draw(ui, "Key", &mut form.key, 1, "Null key");
    schema_fields::draw(ui, view, form, RecordPart::Key);
    field::draw(ui, "Value", &mut form.value, VALUE_LINES, "Tombstone");
    schema_fields::draw(ui, view, form, RecordPart::Value);
    footer::draw_placeholder_option(ui, view, form);
    header_fields(ui, form);
    settings_fields(ui, view, form);
    match form.mode {
        ProduceMode::Once => timestamp_field(ui, form),
        ProduceMode::AtRate => {
            rate_fields(ui, form);
            transaction_fields::draw(ui, &mut form.transactions);
        }
    }
}

fn topic_field(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ProduceForm) {
    let names = || view.snapshot.topics.iter().filter(|topic| !topic.internal);
    // On a remote cluster, the first topic by name is no safe default.
    if form.topic.is_empty() && !form.is_topic_edited && !view.profile().guards_writes {
        form.topic = names()
            .next()
            .map_or_else(String::new, |topic| topic.name.clone());
    }
    widgets::heading(ui, "Topic");
    let mut name = form.topic.clone();
    ui.horizontal(|ui| {
        let width = ui.available_width() - 2.0 * size::CONTROL;
        widgets::text_field(ui, &mut name, "Topic", width);
        ComboBox::from_id_salt("produce topic")
            .selected_text("")
            .width(size::CONTROL)
            .show_ui(ui, |ui| {
                for topic in names().take(MAX_OFFERED_TOPICS) {
                    ui.selectable_value(&mut name, topic.name.clone(), &topic.name);
                }
            })
            .response
            .widget_info(|| {
                egui::WidgetInfo::labeled(egui::Role::ComboBox, true, "Choose a topic")
            });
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

/// The most topics in the drop-down beside the topic field; others can be typed.
const MAX_OFFERED_TOPICS: usize = 200;

fn draw_templates(ui: &mut Ui, form: &mut ProduceForm) {
    ui.horizontal_wrapped(|ui| {
        ui.spacing_mut().interact_size.y = 0.0;
        for template in TEMPLATES {
            let link = widgets::link(ui, template.name);
            if link.on_hover_text("Use this template").clicked() {
                form.key = BytesField::from_text(template.key);
                form.value = BytesField::from_text(template.value);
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
    ui.horizontal(|ui| {
        widgets::heading(ui, "Headers");
        if form.headers.len() < MAX_HEADER_ROWS && widgets::link(ui, "Add header").clicked() {
            form.headers.push(HeaderInput::default());
        }
    });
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
    }
    if let Some(index) = removed {
        form.headers.remove(index);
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
    widgets::divider(ui);
    widgets::property_list(ui, |facts| {
        facts.field("Partition", |ui| partition_field(ui, view, form));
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

fn partition_field(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ProduceForm) {
    let mut automatic = form.settings.partition == PartitionBy::Automatic;
    if widgets::choices(ui, &mut automatic, &[(true, "auto"), (false, "fixed")]) {
        form.settings.partition = if automatic {
            PartitionBy::Automatic
        } else {
            // The number comes from the field.
            PartitionBy::Fixed(PartitionIndex(0))
        };
    }
    let count = view
        .topic(&form.topic)
        .map_or(0, |topic| topic.partitions.len() as i32);
    if !automatic {
        widgets::number_input(ui, &mut form.fixed_partition, "Fixed partition");
        return;
    }
    widgets::small_wrapped(ui, &describe_target_partition(form, count));
}

const NO_KEY: &str = "No key: spread over the partitions.";

/// Where the default partitioner puts what is typed, as far as that is known beforehand.
fn describe_target_partition(form: &ProduceForm, partitions: i32) -> String {
    if let Some(kept) = form.kept_partition() {
        return format!("Stays in partition {kept} unless the key or topic changes.");
    }

    match form.key.encoding {
        _ if form.key.is_blank() && !form.key.blank_is_empty_string => NO_KEY.to_owned(),
        FieldEncoding::Null => NO_KEY.to_owned(),
        _ if form.record_subjects().key.is_some() => "murmur2 of the encoded key".to_owned(),
        _ if !form.literal_placeholders && form.key.text.contains('{') => {
            format!("murmur2(key) mod {partitions}, for each key")
        }
        _ if partitions == 0 => "murmur2(key) mod partitions".to_owned(),
        _ if form.key.oversized().is_some() => format!("murmur2(key) mod {partitions}"),
        _ => match form.key.bytes("Key") {
            Ok(Some(key)) => describe_partition_for_key(&key, partitions),
            _ => String::new(),
        },
    }
}

/// Where Java's default partitioner puts a key, and librdkafka's, if that is elsewhere.
fn describe_partition_for_key(key: &[u8], partitions: i32) -> String {
    let java = partition_for_key(key, partitions);
    let text = format!("murmur2(key) mod {partitions} = {java}");
    match partition_by_librdkafka(key, partitions).filter(|place| *place != java) {
        None => text,
        Some(place) => format!(
            "{text}. Clients built on librdkafka (Python, Go, C#) send it to {place} unless partitioner=murmur2_random is set."
        ),
    }
}

fn timestamp_field(ui: &mut Ui, form: &mut ProduceForm) {
    widgets::property_list(ui, |facts| {
        facts.field("Timestamp, ms", |ui| {
            let width = ui.available_width();
            widgets::text_field(ui, &mut form.timestamp, "Timestamp in milliseconds", width)
                .on_hover_text("Milliseconds since 1970-01-01 UTC; empty for the current time");
        });
    });
    if let Ok(ms) = form.timestamp.trim().parse::<i64>() {
        widgets::small(ui, &format::date_time_with_zone(TimestampMs(ms)));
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

#[cfg(test)]
mod tests {
    use super::*;

    /// murmur2 puts `abc` into 7 of 10, CRC-32 (0x352441c2 = 891568578) into 8.
    #[test]
    fn a_key_that_librdkafka_partitions_differently_gets_a_note() {
        let text = describe_partition_for_key(b"abc", 10);
        assert!(text.starts_with("murmur2(key) mod 10 = 7. "), "{text}");
        assert!(text.contains("send it to 8 unless"), "{text}");
        assert_eq!(
            describe_partition_for_key(b"abc", 1),
            "murmur2(key) mod 1 = 0"
        );
    }
}
