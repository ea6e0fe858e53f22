//! The band across the window while the past is shown: which moment it is, and how to continue from there.

use egui::{
    Align, Button, Color32, Label, Layout, Rect, Response, RichText, Role, Sense, Stroke, Ui,
    UiBuilder, WidgetInfo, vec2,
};
use klar_base::ids::Time;

use super::pace::{Sign, paint};
use crate::actions::past::{back_to_now, beside, step, toggle};
use crate::format;
use crate::query::pace::speed;
use crate::scene::{Present, Scene};
use crate::state::{Dialog, Looking, SLOWDOWNS};
use crate::theme::{self, Theme, size, space};
use crate::widgets;

const ICON: [f32; 2] = [24.0, 24.0];

/// Height of the band; none while the present is shown.
pub fn height(scene: &Scene<'_>) -> f32 {
    scene.present.map_or(0.0, |_| size::PAST_BAR)
}

/// Draws a bar of this height, and the band below it in the same panel. A panel of its own would give all that follows
/// other ids, and a drag along the timeline would end where it begins.
pub fn below(
    ui: &mut Ui,
    scene: &mut Scene<'_>,
    height: f32,
    bar: impl FnOnce(&mut Ui, &mut Scene<'_>),
) {
    let whole = ui.max_rect();
    let (above, band) = whole.split_top_bottom_at_y(whole.top() + height);
    ui.scope_builder(UiBuilder::new().max_rect(above), |ui| bar(ui, scene));
    draw(ui, scene, band);
}

/// Draws the band there if the past is shown, from one edge of the window to the other.
fn draw(ui: &mut Ui, scene: &mut Scene<'_>, band: Rect) {
    let (Some(present), Some(looking)) = (scene.present, scene.state.looking) else {
        return;
    };
    let ground = band.expand2(vec2(space::M, 0.0));
    ui.painter().rect_filled(ground, 0.0, Theme::of(ui).past);
    let right_to_left = Layout::right_to_left(Align::Center);
    let place = UiBuilder::new().max_rect(band).layout(right_to_left);
    ui.scope_builder(place, |ui| {
        ui.spacing_mut().item_spacing.x = space::XS;
        controls(ui, scene, present, looking);
        ui.add_space(space::S);
        let left_to_right = Layout::left_to_right(Align::Center);
        ui.with_layout(left_to_right, |ui| words(ui, scene, present));
    });
}

/// Which moment is shown, and what is missing around it.
fn words(ui: &mut Ui, scene: &Scene<'_>, present: Present<'_>) {
    let theme = Theme::of(ui);
    let moment = format::time_of_day(scene.now.as_ms());
    let ago = present.now.since_us(scene.now) / 1_000;
    let said = if present.runs {
        format!("Looking at {moment}, {} ago", format::duration_ms(ago))
    } else {
        let date = format::date(scene.now.as_ms());
        let left = format::duration_ms(ago);
        format!("A recording: looking at {date} {moment}, {left} before its end")
    };
    let text = RichText::new(&said).font(theme::heading());
    ui.add(Label::new(text.color(theme.on_past)).truncate());
    let Some(gap) = gap(scene) else {
        return;
    };
    let room = ui.available_width() - space::S;
    let line = widgets::fitting(ui, &gap, theme::body(), theme.on_past, room);
    ui.add(Label::new(line)).on_hover_text(&gap[0]);
}

/// What there is no picture of beside the one that is shown, at length and shorter.
fn gap(scene: &Scene<'_>) -> Option<[String; 2]> {
    let kept = scene.kept;
    let nth = kept.nth_at(scene.now)?;
    let (shown, next) = (kept.moment(nth)?, kept.moment(nth + 1));
    let (from, to) = match next.filter(|next| next.unseen_before) {
        Some(next) => (shown.at, next.at),
        None if shown.unseen_before => (kept.moment(nth.checked_sub(1)?)?.at, shown.at),
        None => return None,
    };
    let time = |time: Time| format::time_of_day(time.as_ms());
    let span = format!("{} – {}", time(from), time(to));
    Some([
        format!("No pictures of {span}: the window was hidden, or its memory full"),
        format!("No pictures of {span}"),
    ])
}

/// From the right: the way back, the speeds, and the way on.
fn controls(ui: &mut Ui, scene: &mut Scene<'_>, present: Present<'_>, looking: Looking) {
    if present.runs && button(ui, "Back to now", false).clicked() {
        back_to_now(scene);
    }
    if present.runs && button(ui, "Save…", false).clicked() {
        scene.state.dialog = Some(Dialog::SaveRecording);
    }
    ui.add_space(space::S);
    for slowdown in SLOWDOWNS.into_iter().rev() {
        let chosen = looking.slowdown == slowdown;
        let name = format!("Play at {}", speed(slowdown));
        let response = button(ui, &speed(slowdown), chosen);
        response.widget_info(|| WidgetInfo::selected(Role::RadioButton, true, chosen, &name));
        if response.clicked() {
            scene.state.looking = Some(Looking {
                slowdown,
                plays: true,
                ..looking
            });
        }
    }
    ui.add_space(space::S);
    let on = beside(scene, true).is_some();
    if icon(ui, Sign::Step, on, "The picture after", ".").clicked() {
        step(scene, true);
    }
    let (sign, name) = if looking.plays {
        (Sign::Pause, "Stop playing")
    } else {
        (Sign::Play, "Play from here")
    };
    if icon(ui, sign, on, name, "Space").clicked() {
        toggle(scene);
    }
    let back = beside(scene, false).is_some();
    if icon(ui, Sign::Back, back, "The picture before", ",").clicked() {
        step(scene, false);
    }
}

/// A button in the band's colours.
fn button(ui: &mut Ui, text: &str, chosen: bool) -> Response {
    let theme = Theme::of(ui);
    let (fill, ink) = if chosen {
        (theme.on_past, theme.past)
    } else {
        (Color32::TRANSPARENT, theme.on_past)
    };
    let text = RichText::new(text).color(ink);
    let line = Stroke::new(size::LINE, theme.on_past.gamma_multiply(0.6));
    let button = Button::new(text).fill(fill).stroke(line);
    ui.add(button.min_size(vec2(0.0, size::CONTROL - space::XS)))
}

fn icon(ui: &mut Ui, sign: Sign, can: bool, name: &str, key: &str) -> Response {
    let sense = if can { Sense::click() } else { Sense::hover() };
    let (rect, response) = ui.allocate_exact_size(ICON.into(), sense);
    response.widget_info(|| WidgetInfo::labeled(Role::Button, can, name));
    let theme = Theme::of(ui);
    let ink = if can {
        theme.on_past
    } else {
        theme.on_past.gamma_multiply(0.5)
    };
    widgets::focus_ring(ui, &response, rect);
    let at = Rect::from_center_size(rect.center(), vec2(10.0, 10.0));
    paint(ui, sign, at, ink);
    response.on_hover_text(format!("{name} ({key})"))
}
