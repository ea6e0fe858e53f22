//! klar's own consumers as the consume panel lists them: each one's state, last records and actions.

use egui::{Align, Layout, Role, Ui, WidgetInfo};
use klar_inspect::{ConsumedRecord, ConsumerSnapshot, ConsumerState};

use crate::actions::consumers::perform;
use crate::actions::help;
use crate::query::consumers::{Act, acts, numbers, owns, place, state_word};
use crate::query::keys::Shade;
use crate::query::nothing::reads_nothing;
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::{self, Theme, space};
use crate::{format, widgets};

/// Records shown of each consumer.
const RECORDS: usize = 2;
/// Characters of a key and of a value.
const CHARS: usize = 40;

/// Draws all of them, those that run first. True when there is none and one is to be started.
pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>) -> bool {
    let picture = scene.picture.clone();
    if picture.consumers.is_empty() {
        widgets::paragraph(ui, "No consumer of klar's own runs.");
        return widgets::link(ui, "Start one").clicked();
    }
    let alive = picture.consumers.iter().filter(|one| one.state.is_alive());
    let ended = picture.consumers.iter().filter(|one| !one.state.is_alive());
    for consumer in alive.chain(ended.rev()) {
        widgets::card(ui, |ui| {
            ui.set_width(ui.available_width());
            ui.spacing_mut().item_spacing.y = space::XS / 2.0;
            // Lines of text as high as their text; buttons keep their own height.
            ui.spacing_mut().interact_size.y = 0.0;
            card(ui, scene, consumer);
        });
    }
    false
}

fn card(ui: &mut Ui, scene: &mut Scene<'_>, consumer: &ConsumerSnapshot) {
    ui.horizontal(|ui| {
        if widgets::link(ui, &format!("Consumer {}", consumer.id)).clicked() {
            scene.state.select(Selection::Consumer(consumer.id));
        }
        ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
            state_badge(ui, consumer.state);
        });
    });
    let lines = [
        place(scene.picture, scene.now, consumer),
        owns(consumer),
        numbers(scene.picture, scene.consumer_rate(consumer), consumer),
    ];
    let width = ui.available_width();
    for (line, mono) in lines.into_iter().zip([false, false, true]) {
        let theme = Theme::of(ui);
        let (font, ink) = if mono {
            (theme::mono_small(), theme.text)
        } else {
            (theme::small(), theme.muted)
        };
        let galley = widgets::elided(ui, &line, font, ink, width);
        let cut = galley.elided;
        let shown = ui.add(egui::Label::new(galley));
        shown.widget_info(|| WidgetInfo::labeled(Role::Label, true, &line));
        if cut {
            shown.on_hover_text(line);
        }
    }
    if consumer.state.is_alive() {
        let newest = &consumer.newest[..consumer.newest.len().min(RECORDS)];
        records(ui, scene, newest);
        why_nothing(ui, scene, consumer);
    }
    if let Some(error) = &consumer.last_error {
        widgets::small_wrapped(ui, &format!("{}: {}", error.name, error.sentence()));
    }
    buttons(ui, scene, consumer);
}

/// Why a consumer has read nothing, if that is so, and what helps.
pub fn why_nothing(ui: &mut Ui, scene: &mut Scene<'_>, consumer: &ConsumerSnapshot) {
    let Some(reason) = reads_nothing(scene.picture, consumer) else {
        return;
    };
    let can = help::can(scene, &reason.helps);
    if widgets::nothing_in_short(ui, &reason, can) && !help::give(scene, &reason.helps) {
        help::read_from_the_start(scene, consumer);
    }
}

/// How it stands, in a coloured word.
pub fn state_badge(ui: &mut Ui, state: ConsumerState) {
    let theme = Theme::of(ui);
    let color = match state {
        ConsumerState::Running => theme.ok,
        ConsumerState::Paused | ConsumerState::Stopping => theme.warning,
        ConsumerState::Crashed | ConsumerState::Failed => theme.bad,
        ConsumerState::Stopped => theme.muted,
    };
    widgets::badge(ui, state_word(state), color);
}

/// Records below each other, the newest first.
pub fn records(ui: &mut Ui, scene: &Scene<'_>, records: &[ConsumedRecord]) {
    ui.scope(|ui| {
        ui.spacing_mut().item_spacing.y = space::XS / 2.0;
        ui.spacing_mut().interact_size.y = 0.0;
        for record in records {
            record_line(ui, scene, record);
        }
    });
}

/// One record: where it is, and the beginning of its key and value.
fn record_line(ui: &mut Ui, scene: &Scene<'_>, record: &ConsumedRecord) {
    let theme = Theme::of(ui);
    let shade = scene.state.record_keys.shade(record.key_hash);
    // Where a key is followed, the others' records step back.
    let ink = match shade {
        Shade::Back => theme.muted,
        _ => theme.text,
    };
    let text = |bytes: &Option<Vec<u8>>, none: &str| match bytes {
        Some(bytes) => format::text_or_hex(bytes, CHARS),
        None => none.to_owned(),
    };
    let line = format!(
        "{}-{} @ {} {} {}",
        record.topic,
        record.partition,
        format::signed(record.offset.0),
        text(&record.key, "–"),
        text(&record.value, "⌀")
    );
    ui.horizontal(|ui| {
        let side = theme::size::KEY_MARK;
        let high = ui.fonts_mut(|fonts| fonts.row_height(&theme::mono_small()));
        let (cell, _) = ui.allocate_exact_size(egui::vec2(side, high), egui::Sense::hover());
        let color = widgets::lane_paint::key_color(shade, theme);
        widgets::key_mark(ui, cell.left_center(), color);
        let room = ui.available_width();
        let galley = widgets::elided(ui, &line, theme::mono_small(), ink, room);
        let shown = ui.add(egui::Label::new(galley));
        shown.widget_info(|| WidgetInfo::labeled(Role::Label, true, &line));
        shown.on_hover_text(format::zoned(record.timestamp_ms));
    });
}

/// What can be done to it.
pub fn buttons(ui: &mut Ui, scene: &mut Scene<'_>, consumer: &ConsumerSnapshot) {
    ui.add_space(space::XS);
    ui.horizontal_wrapped(|ui| {
        ui.spacing_mut().item_spacing.x = space::XS;
        for act in acts(consumer.state) {
            let button = match act {
                Act::Crash => widgets::danger_button(ui, act.word()),
                _ => widgets::button(ui, act.word()),
            };
            let name = format!("{} consumer {}", act.word(), consumer.id);
            button.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
            if button.on_hover_text(act.why()).clicked() {
                perform(scene, consumer, *act);
            }
        }
    });
}
