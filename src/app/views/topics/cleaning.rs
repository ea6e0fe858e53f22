//! The cleaner at work on one partition of a compacted topic: which part of the log is clean, which it would look
//! through next, and which it may not touch yet.

use egui::{Align, CornerRadius, Layout, Rect, Role, Sense, Ui, WidgetInfo, pos2, vec2};
use klar_inspect::{CleaningSnapshot, PartitionSnapshot, TopicSnapshot};

use crate::format;
use crate::query::cleaning::{dirty_share, held_back, last_run, least_dirty, percent};
use crate::scene::Scene;
use crate::state::Dialog;
use crate::theme::{self, Theme, radius, size, space};
use crate::widgets::{button, elided, key_mark, small_term};

/// What the bar is drawn from: bytes of the three parts, which lie one after the other in the log.
struct Parts {
    clean: f32,
    dirty: f32,
    later: f32,
}

impl Parts {
    fn of(partition: &PartitionSnapshot, cleaning: &CleaningSnapshot) -> Parts {
        let known = cleaning.clean_bytes + cleaning.dirty_bytes;
        Parts {
            clean: cleaning.clean_bytes as f32,
            dirty: cleaning.dirty_bytes as f32,
            later: partition.bytes.saturating_sub(known) as f32,
        }
    }
}

/// Draws it, as high whatever the cleaner does.
pub fn draw(
    ui: &mut Ui,
    scene: &mut Scene<'_>,
    topic: &TopicSnapshot,
    partition: &PartitionSnapshot,
) {
    let Some(cleaning) = &partition.cleaning else {
        return;
    };
    ui.horizontal(|ui| {
        small_term(ui, "Cleaner");
        ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
            if scene.abilities.change_topics && button(ui, "Compact now").clicked() {
                scene.state.dialog = Some(Dialog::CompactNow(topic.name.clone()));
            }
            ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
                line(ui, &state(topic, partition, cleaning));
            });
        });
    });
    bar(ui, topic, partition, cleaning);
    legend(ui, topic, partition, cleaning);
    let last = match &cleaning.last_run {
        Some(run) => format!("Last run {}", last_run(scene.now, run)),
        None => "It has not run since the broker started".to_owned(),
    };
    line(ui, &format!("{last}."));
    ui.add_space(space::S);
}

/// A line of small text, cut where it does not fit.
fn line(ui: &mut Ui, text: &str) {
    let ink = Theme::of(ui).muted;
    let galley = elided(ui, text, theme::small(), ink, ui.available_width());
    let cut = galley.elided;
    let shown = ui.add(egui::Label::new(galley));
    shown.widget_info(|| WidgetInfo::labeled(Role::Label, true, text));
    if cut {
        shown.on_hover_text(text);
    }
}

/// How dirty it is, against when the cleaner begins; or how far it is.
fn state(
    topic: &TopicSnapshot,
    partition: &PartitionSnapshot,
    cleaning: &CleaningSnapshot,
) -> String {
    let name = format!("{}-{}", topic.name, partition.index);
    if let Some(progress) = cleaning.progress {
        let done = percent(f64::from(progress) / 1_000.0);
        return format!("{name}: at work, {done} looked through");
    }
    let (share, least) = (dirty_share(cleaning), least_dirty(topic));
    let dirty = percent(share);
    if share > least {
        format!("{name}: {dirty} dirty, so the cleaner comes soon")
    } else {
        format!(
            "{name}: {dirty} dirty, the cleaner begins above {}",
            percent(least)
        )
    }
}

/// What the parts of the bar are, and why the last of them may not be cleaned yet.
fn legend(
    ui: &mut Ui,
    topic: &TopicSnapshot,
    partition: &PartitionSnapshot,
    cleaning: &CleaningSnapshot,
) {
    let theme = Theme::of(ui);
    let (dirty, end) = (cleaning.first_dirty, cleaning.first_uncleanable);
    let offsets = if dirty < end {
        format!(
            ", {} – {}",
            format::signed(dirty.0),
            format::signed(end.0 - 1)
        )
    } else {
        String::new()
    };
    let why = held_back(topic, partition, end);
    let parts = [
        (
            theme.heat[0],
            format!("{} clean", format::bytes(cleaning.clean_bytes)),
        ),
        (
            theme.heat[1],
            format!("{} dirty{offsets}", format::bytes(cleaning.dirty_bytes)),
        ),
        (
            theme.line,
            format!("from {} on: {why}", format::signed(end.0)),
        ),
    ];
    ui.horizontal(|ui| {
        ui.spacing_mut().item_spacing.x = space::XS;
        ui.spacing_mut().interact_size.y = 0.0;
        for (color, text) in parts {
            let side = size::KEY_MARK;
            let (cell, _) = ui.allocate_exact_size(vec2(side, side), Sense::hover());
            key_mark(ui, cell.left_center(), color);
            line(ui, &text);
            ui.add_space(space::S);
        }
    });
}

/// The log from its start to its end: clean, dirty, and what may not be cleaned yet. A tick says how far the dirty part
/// may reach before the cleaner begins.
fn bar(
    ui: &mut Ui,
    topic: &TopicSnapshot,
    partition: &PartitionSnapshot,
    cleaning: &CleaningSnapshot,
) {
    let theme = Theme::of(ui);
    let high = theme::lane::BAR_HEIGHT;
    let (rect, response) = ui.allocate_exact_size(vec2(ui.available_width(), high), Sense::hover());
    let parts = Parts::of(partition, cleaning);
    let all = (parts.clean + parts.dirty + parts.later).max(1.0);
    let x = |bytes: f32| rect.left() + rect.width() * bytes / all;
    let part = |from: f32, to: f32| {
        Rect::from_min_max(pos2(x(from), rect.top()), pos2(x(to), rect.bottom()))
    };
    let corner = CornerRadius::same(radius::SMALL);
    let painter = ui.painter();
    painter.rect_filled(rect, corner, theme.line);
    let touched = parts.clean + parts.dirty;
    painter.rect_filled(part(0.0, parts.clean), corner, theme.heat[0]);
    painter.rect_filled(part(parts.clean, touched), corner, theme.heat[1]);
    if touched > 0.0 {
        let begins = touched * (1.0 - least_dirty(topic) as f32);
        let tick = egui::Stroke::new(size::LINE_STRONG, theme.text);
        painter.vline(x(begins), rect.y_range(), tick);
    }
    let said = format!(
        "{} clean, {} dirty, {} not to be cleaned yet",
        format::bytes(cleaning.clean_bytes),
        format::bytes(cleaning.dirty_bytes),
        format::bytes(parts.later as u64),
    );
    response.widget_info(|| WidgetInfo::labeled(Role::Image, true, &said));
    let least = percent(least_dirty(topic));
    response.on_hover_text(format!(
        "{said}. The cleaner begins by itself once the dirty part reaches back to the tick: {least} of both \
         (min.cleanable.dirty.ratio)."
    ));
}
