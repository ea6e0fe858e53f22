//! The legend of key colours: each key's name beside its hue, as many as fit, then the number of the others.
//!
//! Every name is a button that follows the key's records; the rest is a menu.

use std::sync::Arc;

use egui::containers::menu::MenuButton;
use egui::{
    Align, Button, Color32, CornerRadius, Galley, Layout, Rect, Response, RichText, Role,
    ScrollArea, Sense, Stroke, StrokeKind, Ui, Vec2, WidgetInfo, pos2, vec2,
};

use super::{elided, focus_ring, lane_paint, marked_row};
use crate::format;
use crate::query::keys::{RecordKey, RecordKeys, Shade};
use crate::theme::{self, Theme, lane, radius, size, space};

/// A key that has room.
struct Entry<'a> {
    hue: usize,
    key: &'a RecordKey,
    name: Arc<Galley>,
}

impl Entry<'_> {
    fn size(&self) -> Vec2 {
        let width = size::KEY_MARK + space::XS + self.name.size().x + 2.0 * space::XS;
        vec2(width, size::ROW)
    }
}

/// Draws the legend into at most `room` points of the line, and has the key followed that is clicked. Nothing while no
/// key is in view.
pub fn key_legend(ui: &mut Ui, keys: &mut RecordKeys, room: f32) {
    let clicked = draw(ui, keys, room);
    if let Some(key) = clicked {
        keys.toggle(key);
    }
}

fn draw(ui: &mut Ui, keys: &RecordKeys, room: f32) -> Option<RecordKey> {
    if keys.count() == 0 {
        return None;
    }
    let theme = Theme::of(ui);
    let mut entries: Vec<Entry<'_>> = Vec::new();
    for (hue, key) in keys.named() {
        let ink = match keys.followed() {
            Some(followed) if followed != key => theme.muted,
            _ => theme.text,
        };
        let name = elided(ui, &key.name, theme::small(), ink, lane::KEY_NAME);
        entries.push(Entry { hue, key, name });
    }
    let more = |named: usize| keys.count().saturating_sub(named) as u64;
    let wide = |text: &str| {
        let painter = ui.painter();
        let galley = painter.layout_no_wrap(text.to_owned(), theme::small(), theme.accent);
        galley.size().x + 2.0 * space::S
    };
    let taken = |entries: &[Entry<'_>]| -> f32 {
        let names = entries.iter().map(|entry| entry.size().x);
        let rest = match more(entries.len()) {
            0 => 0.0,
            rest => wide(&rest_words(entries.len(), rest)),
        };
        names.sum::<f32>() + rest
    };
    while !entries.is_empty() && taken(&entries) > room {
        // The followed key is the last to go.
        let other = entries.iter().rposition(|entry| !keys.follows(entry.key));
        entries.remove(other.unwrap_or(0));
    }
    let width = taken(&entries).min(room.max(0.0));
    let left_to_right = Layout::left_to_right(Align::Center);
    let drawn = ui.allocate_ui_with_layout(vec2(width, size::ROW), left_to_right, |ui| {
        ui.spacing_mut().item_spacing.x = 0.0;
        let mut clicked = None;
        for entry in &entries {
            if name(ui, keys, entry).clicked() {
                clicked = Some(entry.key.clone());
            }
        }
        match more(entries.len()) {
            0 => clicked,
            rest => {
                ui.add_space(space::XS);
                clicked.or(menu(ui, keys, &entries, rest))
            }
        }
    });
    drawn.inner
}

/// `13 more`, or `21 keys` where no name has room.
fn rest_words(named: usize, rest: u64) -> String {
    match named {
        0 => format::counted(rest, "key"),
        _ => format!("{} more", format::count(rest)),
    }
}

/// One key's hue and name.
fn name(ui: &mut Ui, keys: &RecordKeys, entry: &Entry<'_>) -> Response {
    let theme = Theme::of(ui);
    let (rect, response) = ui.allocate_exact_size(entry.size(), Sense::click());
    let follows = keys.follows(entry.key);
    let words = format!("Follow key {}", entry.key.name);
    response.widget_info(|| WidgetInfo::selected(Role::Button, true, follows, &words));
    let corner = CornerRadius::same(radius::SMALL);
    if follows {
        let edge = Stroke::new(size::LINE, theme.accent);
        let chip = rect.shrink2(vec2(0.0, size::LINE_STRONG));
        ui.painter()
            .rect(chip, corner, theme.selected, edge, StrokeKind::Inside);
    } else if response.hovered() {
        ui.painter().rect_filled(rect, corner, theme.hover);
    }
    let inner = rect.shrink2(vec2(space::XS, 0.0));
    let color = lane_paint::key_color(Shade::Hue(entry.hue), theme);
    key_mark(ui, pos2(inner.left(), inner.center().y), color);
    let left = inner.left() + size::KEY_MARK + space::XS;
    let at = pos2(left, inner.center().y - entry.name.size().y / 2.0);
    ui.painter().galley(at, Arc::clone(&entry.name), theme.text);
    focus_ring(ui, &response, rect);
    response.on_hover_text(if follows {
        format!(
            "{}: click to see all records alike again (Esc)",
            entry.key.name
        )
    } else {
        format!("{words}: its records stand out in every view")
    })
}

/// A square in a key's colour; `at` is the middle of its left side.
pub fn key_mark(ui: &Ui, at: egui::Pos2, color: Color32) {
    let side = size::KEY_MARK;
    let middle = at + vec2(side / 2.0, 0.0);
    let square = Rect::from_center_size(middle, Vec2::splat(side));
    let corner = CornerRadius::same(radius::SMALL);
    ui.painter().rect_filled(square, corner, color);
}

/// The keys without room or without a hue; the one that was clicked.
fn menu(ui: &mut Ui, keys: &RecordKeys, named: &[Entry<'_>], rest: u64) -> Option<RecordKey> {
    let theme = Theme::of(ui);
    let text = rest_words(named.len(), rest);
    let words = RichText::new(&text)
        .font(theme::small())
        .color(theme.accent);
    let button = Button::new(words).frame(false);
    let is_named = |key: &RecordKey| named.iter().any(|entry| entry.key == key);
    let hued = keys.named().map(|(hue, key)| (Shade::Hue(hue), key));
    let others = keys.others().iter().map(|key| (Shade::Other, key));
    let offered = hued.chain(others).filter(|(_, key)| !is_named(key));
    let offered: Vec<(Shade, &RecordKey)> = offered.collect();
    let (response, opened) = MenuButton::from_button(button).ui(ui, |ui| {
        // Rows take all the width there is, and a menu has the window's.
        ui.set_width(size::FIELD_TIME);
        let list = ScrollArea::vertical()
            .max_height(size::MENU)
            .show(ui, |ui| {
                ui.spacing_mut().item_spacing.y = 0.0;
                let mut clicked = None;
                for (shade, key) in &offered {
                    let entry = super::Row {
                        name: &key.name,
                        number: "",
                        selected: keys.follows(key),
                        height: size::ROW,
                        dimmed: false,
                    };
                    let color = lane_paint::key_color(*shade, theme);
                    if marked_row(ui, &entry, Some(color)).clicked() {
                        clicked = Some((*key).clone());
                    }
                }
                clicked
            });
        let unnamed = (rest as usize).saturating_sub(offered.len());
        if unnamed > 0 {
            let more = format::count(unnamed as u64);
            super::small_wrapped(
                ui,
                &format!("and {more} more: open a record to follow its key"),
            );
        }
        if list.inner.is_some() {
            ui.close();
        }
        list.inner
    });
    response.widget_info(|| WidgetInfo::labeled(Role::Button, true, format!("Keys: {text}")));
    opened.and_then(|opened| opened.inner)
}
