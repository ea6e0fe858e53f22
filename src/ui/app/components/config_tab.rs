//! The Config tab: every setting in effect with its meaning, and a field to change it for this topic or share group.

use std::sync::Arc;

use egui::{Key, ScrollArea, Ui, vec2};
use klar_model::configs::ignored::why_ignored;
use klar_model::configs::topic_config_def;
use klar_model::{Command, CommandId, ConfigValue, FactKind, ShareCommand, TopicSnapshot};
use klar_query::replicas::capped_min_isr;
use klar_query::{format, reported};
use klar_widgets::config_value::{editable_text, readable_value, unit_examples, value_to_send};
use klar_widgets::theme::{self, ColorTheme, size, space};
use klar_widgets::{
    button, button_unless, colored_paragraph, config_field, divider, focus_and_select, fold, link,
    mono, name_cell, placeholder, primary_button_if, search_field, small, small_wrapped,
};

use crate::context::ViewContext;
use crate::context::sent_command::SentCommand;

/// The settings that the list begins with.
const FIRST_CONFIGS: [&str; 5] = [
    "retention.ms",
    "retention.bytes",
    "cleanup.policy",
    "min.insync.replicas",
    "max.message.bytes",
];

/// Whether a topic setting has no effect on klar's brokers, like the broker setting that gives its default.
fn is_ignored(name: &str) -> bool {
    match topic_config_def(name).and_then(|config| config.falls_back_to.first()) {
        Some((broker_setting, _)) => why_ignored(broker_setting).is_some(),
        // These have no counterpart among the broker settings.
        None => name.starts_with("remote.") || name.ends_with(".throttled.replicas"),
    }
}

/// A setting's description. Its remark on how klar's brokers differ is not true of any others.
fn description<'a>(view: &ViewContext<'_>, config: &'a ConfigValue) -> &'a str {
    match config.doc.split_once(" klar ") {
        Some((general, _)) if !view.profile().controls_brokers => general,
        _ => config.doc,
    }
}

/// What the settings belong to, with its name.
#[derive(Debug, Clone, Copy)]
pub enum ConfigOwner<'a> {
    Topic(&'a str),
    ShareGroup(&'a str),
}

/// The Config tab's state: the filter and the setting being edited.
#[derive(Default)]
pub struct ConfigTab {
    filter: String,
    only_overridden: bool,
    edited: Option<(&'static str, String)>,
    /// Whether the setting's field gets keyboard focus when it is next drawn.
    focus_edited: bool,
    /// The change that was sent for the edited setting. The field stays open until it has succeeded.
    sent: Option<SentCommand>,
}

/// The settings whose name or documentation contains `filter`: retention and cleanup, then the overrides.
fn matching_configs<'a>(
    configs: &'a [ConfigValue],
    filter: &str,
    only_overridden: bool,
) -> Vec<&'a ConfigValue> {
    let filter = filter.trim().to_lowercase();
    let mut listed: Vec<&ConfigValue> = configs
        .iter()
        .filter(|config| !only_overridden || config.set)
        .filter(|config| {
            config.name.contains(&filter) || config.doc.to_lowercase().contains(&filter)
        })
        .collect();
    listed.sort_by_key(|config| {
        let place = FIRST_CONFIGS.iter().position(|name| *name == config.name);
        (place.unwrap_or(FIRST_CONFIGS.len()), !config.set)
    });
    listed
}

impl ConfigTab {
    /// Draws the tab into the rest of the space.
    pub fn draw(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>, topic: &Arc<TopicSnapshot>) {
        if view.profile().is_polled && topic.configs.is_empty() {
            placeholder(
                ui,
                &reported::missing_reason(view.snapshot, FactKind::TopicSettings),
                None,
            );
            return;
        }
        self.draw_configs(ui, view, ConfigOwner::Topic(&topic.name), &topic.configs);
    }

    pub fn draw_configs(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        owner: ConfigOwner<'_>,
        configs: &[ConfigValue],
    ) {
        self.observe_result(view);
        ui.horizontal(|ui| {
            let field = search_field(ui, &mut self.filter, "Filter configs", size::FILTER);
            view.state.keyboard.offer_filter_focus(&field);
            ui.checkbox(&mut self.only_overridden, "Overrides only");
        });
        ui.add_space(space::XS);
        let listed = matching_configs(configs, &self.filter, self.only_overridden);
        if listed.is_empty() {
            let (sentence, action) = if self.filter.is_empty() {
                let sentence = match owner {
                    ConfigOwner::Topic(_) => {
                        "This topic overrides nothing, so the broker's defaults apply."
                    }
                    ConfigOwner::ShareGroup(_) => {
                        "This group overrides nothing, so the broker's defaults apply."
                    }
                };
                (sentence, "Show all")
            } else {
                (
                    "No config has this in its name or description.",
                    "Clear the filter",
                )
            };
            if placeholder(ui, sentence, Some(action)) {
                self.filter.clear();
                self.only_overridden = false;
            }
            return;
        }

        // Another cluster may obey every setting, and an override or a match is never hidden.
        let folds = !view.profile().is_polled && self.filter.trim().is_empty();
        let (folded, listed): (Vec<_>, Vec<_>) = listed
            .into_iter()
            .partition(|config| folds && !config.set && is_ignored(config.name));
        ScrollArea::vertical()
            .auto_shrink([false, false])
            .show(ui, |ui| {
                ui.spacing_mut().item_spacing.y = space::XS;
                for config in listed {
                    self.draw_row(ui, view, owner, config);
                }
                if !folded.is_empty() {
                    fold(ui, "Settings that klar ignores", false, |ui| {
                        for config in folded {
                            self.draw_row(ui, view, owner, config);
                        }
                    });
                }
            });
    }

    /// Closes the field once the broker has accepted its value.
    fn observe_result(&mut self, view: &ViewContext<'_>) {
        let Some(sent) = &mut self.sent else {
            return;
        };
        sent.observe(view.snapshot);
        if matches!(sent.result, Some(Ok(_))) || sent.is_missed(view.snapshot) {
            (self.edited, self.sent) = (None, None);
        }
    }

    fn draw_row(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        owner: ConfigOwner<'_>,
        config: &ConfigValue,
    ) {
        let line = ui.horizontal_wrapped(|ui| {
            ui.style_mut().wrap_mode = Some(egui::TextWrapMode::Extend);
            ui.set_min_height(size::CONTROL);
            let theme = ColorTheme::of(ui);
            let color = if config.set { theme.text } else { theme.muted };
            let width = config.name.len() as f32 * theme::records::MONO_CHAR + space::XS;
            let cell = vec2(width.max(size::CONFIG_NAME), size::CONTROL);
            name_cell(ui, config.name, theme::mono(), color, cell).on_hover_text(config.name);
            if self
                .edited
                .as_ref()
                .is_some_and(|(name, _)| *name == config.name)
            {
                self.draw_editor(ui, view, owner, config);
            } else {
                self.draw_value(ui, view, owner, config);
            }
        });
        klar_widgets::mark_target(ui, config.name, line.response.rect);
        if let Some((name, typed)) = self
            .edited
            .as_ref()
            .filter(|(name, _)| *name == config.name)
        {
            draw_value_to_send(ui, name, typed);
        }
        if !config.doc.is_empty() {
            small_wrapped(ui, description(view, config));
        }
        if let ConfigOwner::Topic(name) = owner
            && config.name == "min.insync.replicas"
            && let Some(cap) = view
                .snapshot
                .topic(name)
                .and_then(|topic| capped_min_isr(topic))
        {
            let text = format!(
                "Kafka 4 caps it at the number of replicas, so {cap} in sync is enough where this topic has only {}.",
                format::pluralize(cap as u64, "replica")
            );
            let color = ColorTheme::of(ui).warning;
            colored_paragraph(ui, &text, color);
        }
        divider(ui);
    }

    fn draw_value(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        owner: ConfigOwner<'_>,
        config: &ConfigValue,
    ) {
        mono(
            ui,
            if config.value.is_empty() {
                "–"
            } else {
                &config.value
            },
        );
        if let Some(readable) = readable_value(config.name, &config.value) {
            small(ui, &readable);
        }
        if !view.shows_write_controls() {
            // Elsewhere, the Reset link marks an override.
            if config.set {
                small(ui, "override");
            }
            return;
        }
        let change = button_unless(ui, view.read_only_reason(), link, "Change");
        change.widget_info(|| button_info(change.enabled(), &format!("Change {}", config.name)));
        if change.clicked() {
            self.edited = Some((config.name, editable_text(config.name, &config.value)));
            self.focus_edited = true;
            self.sent = None;
        }
        if config.set {
            let reset = button_unless(ui, view.read_only_reason(), link, "Reset")
                .on_hover_text("Use the broker's default");
            reset.widget_info(|| button_info(reset.enabled(), &format!("Reset {}", config.name)));
            if reset.clicked() {
                send_alter_config(view, owner, config.name, None);
            }
        }
    }

    fn draw_editor(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        owner: ConfigOwner<'_>,
        config: &ConfigValue,
    ) {
        let Some((_, value)) = &mut self.edited else {
            return;
        };
        let field = config_field(ui, config.name, value, size::FIELD_TIME);
        if std::mem::take(&mut self.focus_edited) {
            focus_and_select(&field, value);
        }
        view.state.keyboard.has_inline_form = true;
        let enter = klar_widgets::is_entered(&field);
        let escape = ui.input(|input| input.key_pressed(Key::Escape));
        let to_send = value_to_send(config.name, value).ok();
        let is_pending = self.sent.as_ref().is_some_and(SentCommand::is_pending);
        let can_save = to_send.is_some() && !is_pending;
        if primary_button_if(ui, can_save, "Save").clicked() || enter && can_save {
            let id = send_alter_config(view, owner, config.name, to_send);
            self.sent = id.map(SentCommand::new);
            // A confirmation dialog may have taken over.
            if self.sent.is_none() {
                self.edited = None;
            }
        } else if button(ui, "Cancel").clicked() || escape {
            (self.edited, self.sent) = (None, None);
        }
    }
}

/// Shows the value that the broker will get, or why there is none.
fn draw_value_to_send(ui: &mut Ui, name: &str, typed: &str) {
    let theme = ColorTheme::of(ui);
    let examples = unit_examples(name).map(|all| format!(" You can use units: {all}."));
    let (text, color) = match value_to_send(name, typed) {
        Ok(value) => {
            let examples = examples.unwrap_or_default();
            (format!("Sends `{name}={value}`.{examples}"), theme.text)
        }
        Err(why) => (why, theme.warning),
    };
    colored_paragraph(ui, &text, color);
}

fn button_info(enabled: bool, name: &str) -> egui::WidgetInfo {
    egui::WidgetInfo::labeled(egui::Role::Button, enabled, name)
}

fn send_alter_config(
    view: &mut ViewContext<'_>,
    owner: ConfigOwner<'_>,
    name: &str,
    value: Option<String>,
) -> Option<CommandId> {
    let configs = vec![(name.to_owned(), value)];
    view.send(match owner {
        ConfigOwner::Topic(topic) => Command::AlterTopic {
            name: topic.to_owned(),
            configs,
        },
        ConfigOwner::ShareGroup(group) => Command::share(ShareCommand::AlterGroup {
            group: group.to_owned(),
            configs,
        }),
    })
}

#[cfg(test)]
mod tests {
    use klar_query::format;

    use super::*;

    fn config(name: &'static str, doc: &'static str, set: bool) -> ConfigValue {
        ConfigValue {
            name,
            value: String::new(),
            set,
            doc,
        }
    }

    #[test]
    fn the_ignored_settings_are_those_whose_description_says_what_klar_does_instead() {
        for config in klar_model::configs::TOPIC_CONFIGS {
            assert_eq!(
                is_ignored(config.name),
                config.doc.contains(". klar "),
                "{}",
                config.name
            );
        }
    }

    #[test]
    fn retention_comes_first_and_then_the_overrides() {
        let all = [
            config("flush.ms", "", false),
            config("retention.ms", "How long records are kept.", false),
            config("segment.bytes", "Size at which a segment is rolled.", true),
        ];
        let names = |filter, only_overridden| -> Vec<&str> {
            let listed = matching_configs(&all, filter, only_overridden);
            listed.iter().map(|config| config.name).collect()
        };
        assert_eq!(
            names("", false),
            ["retention.ms", "segment.bytes", "flush.ms"]
        );
        assert_eq!(names("KEPT", false), ["retention.ms"]);
        assert_eq!(names("", true), ["segment.bytes"]);
    }

    #[test]
    fn times_and_sizes_are_also_shown_in_readable_units() {
        for (name, value, expected) in [
            ("retention.ms", "604800000", Some("7 d")),
            ("segment.bytes", "1073741824", Some("1.0 GiB")),
            ("retention.bytes", "-1", None),
            ("flush.ms", "9223372036854775807", None),
            ("min.insync.replicas", "20000", None),
        ] {
            assert_eq!(
                format::humanized_config_value(name, value).as_deref(),
                expected,
                "{name}"
            );
        }
    }
}
