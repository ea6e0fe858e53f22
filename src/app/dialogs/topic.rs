//! The dialogs that change a topic: its settings, more partitions, and emptying it.

use egui::{DragValue, Label, RichText, ScrollArea, Ui};
use klar_inspect::{Command, ConfigValue, FactKind, TopicSnapshot};

use super::{MAX_PARTITIONS, draw_command_failure, draw_confirm_buttons, is_command_pending};
use crate::forms::topic_settings::TopicSettingsForm;
use crate::query::compaction::{min_dirty_ratio, percent};
use crate::query::reported;
use crate::theme::{self, ColorTheme, size, space};
use crate::view_context::ViewContext;
use crate::{format, widgets};

/// What is typed in these dialogs.
#[derive(Default)]
pub struct TopicDialogs {
    /// The new total number of partitions; `None` until the dialog opens.
    new_partition_count: Option<i32>,
    settings: TopicSettingsForm,
    filter: String,
}

impl TopicDialogs {
    /// Whether a setting was changed.
    pub fn has_unsaved_input(&self) -> bool {
        self.settings.has_input()
    }

    pub fn draw_add_partitions(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>, name: &str) {
        let Some(topic) = topic_or_notice(ui, view, name) else {
            return;
        };
        let now = topic.partitions.len() as i32;
        let mut total = self.new_partition_count.unwrap_or(now + 1);
        widgets::title(ui, &format!("Add partitions to {name}"));
        widgets::property_list(ui, |facts| {
            facts.mono("Now", &now.to_string());
            facts.field("Then", |ui| {
                ui.add(DragValue::new(&mut total).range(now + 1..=MAX_PARTITIONS.max(now + 1)))
                    .accessible_name("Partitions then");
            });
        });
        self.new_partition_count = Some(total);
        widgets::paragraph(
            ui,
            &format!(
                "Keys move: murmur2(key) mod {now} and mod {total} differ for most keys, so records of one \
                 key will lie in two partitions and their order across them is lost. \
                 Partitions cannot be taken away again."
            ),
        );
        draw_confirm_buttons(ui, view, "Add partitions", false, |view| {
            view.send_from_dialog(Command::AddPartitions {
                name: name.to_owned(),
                total,
            });
        });
    }

    pub fn draw_settings(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>, name: &str) {
        let Some(topic) = topic_or_notice(ui, view, name) else {
            return;
        };
        widgets::title(ui, &format!("Settings of {name}"));
        if view.is_remote() && topic.configs.is_empty() {
            widgets::paragraph(
                ui,
                &reported::missing_reason(view.snapshot, FactKind::TopicSettings),
            );
        }
        let width = ui.available_width();
        widgets::search_field(ui, &mut self.filter, "Filter settings", width);
        // The height is fixed however few settings match. If the dialog shrank, a click could land outside it.
        ScrollArea::vertical()
            .max_height(size::DIALOG_LIST)
            .auto_shrink([false, false])
            .show(ui, |ui| {
                let filter = self.filter.to_lowercase();
                for config in topic.configs.iter() {
                    if filter.is_empty() || config.name.contains(&filter) {
                        self.draw_setting(ui, config);
                    }
                }
            });
        let changed = self.settings.changes(&topic);
        let text = match changed.len() {
            0 => "Nothing changed".to_owned(),
            count => format!("Apply {}", format::pluralize(count as u64, "change")),
        };
        ui.add_space(space::S);
        ui.horizontal(|ui| {
            let can = !changed.is_empty() && !is_command_pending(view);
            if widgets::primary_button_if(ui, can, &text).clicked() {
                view.send_from_dialog(Command::AlterTopic {
                    name: name.to_owned(),
                    configs: changed,
                });
            }
            if widgets::button(ui, "Cancel").clicked() {
                view.state.dialog = None;
            }
        });
        draw_command_failure(ui, view);
    }

    fn draw_setting(&mut self, ui: &mut Ui, config: &ConfigValue) {
        let theme = ColorTheme::of(ui);
        ui.horizontal(|ui| {
            let (mut value, set) = self.settings.displayed_value(config);
            let ink = if set { theme.text } else { theme.muted };
            let cell = egui::vec2(size::CONFIG_NAME, size::CONTROL);
            widgets::name_cell(ui, config.name, theme::mono(), ink, cell).on_hover_text(config.doc);
            let width = ui.available_width() - size::CONFIG_RESET;
            if widgets::text_field(ui, &mut value, config.name, width).changed() {
                self.settings.set(config.name, Some(value));
            }
            if set {
                let reset = widgets::link(ui, "Broker's value");
                let text = format!("Use the broker's value of {}", config.name);
                reset.widget_info(|| egui::WidgetInfo::labeled(egui::Role::Button, true, &text));
                if reset.clicked() {
                    self.settings.set(config.name, None);
                }
            } else {
                widgets::small(ui, "broker's value");
            }
        });
    }
}

/// Asks before every record of a topic is deleted: that cannot be undone.
pub fn draw_empty_topic(ui: &mut Ui, view: &mut ViewContext<'_>, name: &str) {
    let Some(topic) = topic_or_notice(ui, view, name) else {
        return;
    };
    let offsets: i64 = topic
        .partitions
        .iter()
        .map(|partition| partition.high_watermark - partition.log_start)
        .sum();
    widgets::title(ui, &format!("Empty {name}"));
    // The text promises no freed bytes, because a segment is deleted only once all its records are.
    widgets::paragraph(
        ui,
        &format!(
            "Deletes every record below the high watermark: {}. The topic, its id, its settings and \
             its next offsets stay. This cannot be undone.",
            format::pluralize(offsets.unsigned_abs(), "offset"),
        ),
    );
    draw_confirm_buttons(ui, view, "Delete all records", true, |view| {
        view.send_from_dialog(Command::EmptyTopic {
            name: name.to_owned(),
        });
    });
}

/// Asks before retention is applied immediately, which deletes records for good.
pub fn draw_apply_retention(ui: &mut Ui, view: &mut ViewContext<'_>, name: &str) {
    let Some(topic) = topic_or_notice(ui, view, name) else {
        return;
    };
    let config = |name: &str| {
        let config = topic.config(name);
        config
            .map_or("-1", |config| config.value.as_str())
            .to_owned()
    };
    widgets::title(ui, &format!("Apply retention to {name}"));
    widgets::paragraph(
        ui,
        &format!(
            "Deletes the files that have outlived retention.ms = {} or retention.bytes = {}. The brokers would do \
             it at their next look, which comes every few minutes. This cannot be undone.",
            config("retention.ms"),
            config("retention.bytes"),
        ),
    );
    draw_confirm_buttons(ui, view, "Delete what has expired", true, |view| {
        view.send_from_dialog(Command::ApplyRetention {
            name: Some(name.to_owned()),
        });
    });
}

/// Asks before the cleaner runs immediately, which removes the older records of each key.
pub fn draw_compact_now(ui: &mut Ui, view: &mut ViewContext<'_>, name: &str) {
    let Some(topic) = topic_or_notice(ui, view, name) else {
        return;
    };
    widgets::title(ui, &format!("Compact {name}"));
    widgets::paragraph(
        ui,
        &format!(
            "Removes every record that has a newer one of the same key, and every record without a key. klar begins new files \
             first, so that this includes the newest records. The cleaner does the same by itself once more than {} of a \
             partition is dirty (min.cleanable.dirty.ratio). This cannot be undone.",
            percent(min_dirty_ratio(&topic)),
        ),
    );
    draw_confirm_buttons(ui, view, "Remove older records", true, |view| {
        view.send_from_dialog(Command::CompactNow {
            name: Some(name.to_owned()),
        });
    });
}

fn topic_or_notice(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    name: &str,
) -> Option<std::sync::Arc<TopicSnapshot>> {
    view.mark_topic_visible(name);
    let topic = view.topic(name);
    if topic.is_none() {
        let theme = ColorTheme::of(ui);
        let text = format!("Topic {name} was deleted.");
        ui.add(Label::new(RichText::new(text).color(theme.muted)));
        if widgets::button(ui, "Close").clicked() {
            view.state.dialog = None;
        }
    }
    topic
}
