//! The frame around the views: top bar, navigation, inspector, timeline, notices.

mod banner;
mod copies;
mod dropping;
mod followed;
mod nav;
mod notices;
mod pace;
mod past;
mod playhead;
mod presenter;
mod remote;
mod timeline;
mod topbar;
mod transfers;
mod words;

pub use dropping::dropping;
use egui::{CentralPanel, Frame, Margin, Panel, Rect, Ui, Vec2, vec2};
pub use notices::notices;
pub use presenter::keys_and_clicks;
pub use words::words;

use super::input::hands::Places;
use super::input::steady;
use super::scene::Scene;
use super::state::FormPanel;
use super::theme::{Theme, size, space};
use super::views::View;
use super::{inspector, panels};
use crate::query::reported;
use crate::views::connection;

/// Draws the whole window but for dialogs and notices.
pub fn draw(ui: &mut Ui, views: &mut [Box<dyn View>], scene: &mut Scene<'_>) {
    scene.sight_selection();
    if presenter::draw(ui, views, scene) {
        return;
    }
    let theme = Theme::of(ui);
    let panel = |x: f32, y: f32| {
        Frame::new()
            .fill(theme.panel)
            .inner_margin(Margin::symmetric(x as i8, y as i8))
    };
    let band = past::height(scene);
    Panel::top("top")
        .exact_size(size::TOP_BAR + band)
        .frame(panel(space::M, 0.0))
        .show(ui, |ui| past::below(ui, scene, size::TOP_BAR, topbar::draw));
    if scene.state.remembered.timeline_open {
        let drawn = Panel::bottom("timeline")
            .resizable(true)
            .default_size(scene.state.remembered.timeline_height)
            .size_range(size::TIMELINE_RANGE)
            .frame(panel(space::M, space::S))
            .show(ui, |ui| timeline::draw(ui, scene));
        scene.state.remembered.timeline_height = drawn.response.rect.height().round();
    }
    let drawn = Panel::left("nav")
        .default_size(scene.state.remembered.nav_width)
        .size_range(size::NAV_RANGE)
        .frame(panel(space::S, space::S))
        .show(ui, |ui| nav::draw(ui, views, scene));
    scene.state.remembered.nav_width = drawn.response.rect.width().round();
    let listed = drawn.inner;
    let mut form = None;
    if scene.state.remembered.inspector_open {
        let has_form = scene.state.form_panel.is_some();
        let drawn = Panel::right("inspector")
            .default_size(scene.state.remembered.inspector_width)
            .size_range(size::INSPECTOR_RANGE)
            .frame(panel(space::L, space::M))
            .show(ui, |ui| beside(ui, scene));
        scene.state.remembered.inspector_width = drawn.response.rect.width().round();
        form = has_form.then_some(drawn.response.rect);
    }
    let room = vec2(space::L, space::M);
    middle(ui, views, scene, room, form, |ui, scene| {
        steady::height(ui, "banner", |ui| {
            banner::draw(ui, scene);
            transfers::draw(ui, scene);
            copies::draw(ui, scene);
        });
    });
    // Last, so that the view's own rows take priority.
    listed
        .into_iter()
        .for_each(|topic| scene.sight_topic(topic));
}

/// Draws the view that is shown, `above` it what concerns all views, and notes where the hands are.
fn middle(
    ui: &mut Ui,
    views: &mut [Box<dyn View>],
    scene: &mut Scene<'_>,
    room: Vec2,
    form: Option<Rect>,
    above: impl FnOnce(&mut Ui, &mut Scene<'_>),
) {
    let frame = Frame::new()
        .fill(Theme::of(ui).window)
        .inner_margin(Margin::symmetric(room.x as i8, room.y as i8));
    scene.state.has_inline_form = false;
    let drawn = CentralPanel::no_frame().frame(frame).show(ui, |ui| {
        above(ui, scene);
        if let Some(remote) = scene.remote().filter(|_| reported::is_blank(scene.picture)) {
            return connection::draw(ui, scene, remote);
        }
        let shown = scene.state.view;
        for view in views {
            if view.key() == shown {
                view.draw(ui, scene)
            } else {
                view.hidden(scene)
            }
        }
    });
    let view = drawn.response.rect;
    // A panel that a click has opened in this frame is not drawn yet, and keeps the keyboard.
    if form.is_some() || !scene.state.shows_form_panel() {
        scene.state.hands = Places { view, form }.follow(scene.ctx, scene.state.hands);
    }
    scene.state.forget_keys();
}

/// Draws what stands beside the view: an open form, else the lesson, else the inspector.
fn beside(ui: &mut Ui, scene: &mut Scene<'_>) {
    match scene.state.form_panel {
        Some(FormPanel::Produce) => panels::produce::draw(ui, scene),
        Some(FormPanel::Consume) => panels::consume::draw(ui, scene),
        Some(FormPanel::Reset) => panels::reset::draw(ui, scene),
        None if scene.state.shows_lesson() => panels::lesson::draw(ui, scene),
        None => inspector::draw(ui, scene),
    }
}
