//! Shows where a file that is dragged over the window would go, and takes it when it is dropped.

use egui::{
    Align2, Area, Context, CornerRadius, Id, LayerId, Order, Pos2, Rect, Stroke, StrokeKind, vec2,
};
use klar_inspect::Failure;

use super::notices::frame;
use crate::actions::transfers::cannot_import;
use crate::input::dropping::{self, Files, Taker};
use crate::scene::Scene;
use crate::state::Dialog;
use crate::theme::{Theme, radius, size, space};
use crate::widgets;

pub fn dropping(ctx: &Context, scene: &mut Scene<'_>) {
    let taker = dropping::taker(ctx);
    let Some(files) = dropping::files(ctx) else {
        return;
    };
    // A dialog covers what lies below it.
    let taker = taker.filter(|_| scene.state.dialog.is_none());
    let refusal = refusal(scene, taker.as_ref());
    if !files.are_dropped {
        show(ctx, scene, &files, taker.as_ref(), refusal);
        return;
    }
    ctx.request_repaint();
    match (refusal, files.first) {
        (Some(why), _) => {
            let failure = Failure {
                name: "Not imported".into(),
                what: why.into(),
                what_to_do: String::new(),
            };
            scene.notices.fail(scene.wall, &failure);
        }
        (None, Some(file)) => {
            let topic = taker.map(|taker| taker.topic);
            scene.state.dialog = Some(Dialog::ImportRecords(Some(file), topic));
            if files.count > 1 {
                let said = format!("Only the first of {} files is read", files.count);
                scene.notices.confirm(scene.wall, said);
            }
        }
        (None, None) => {}
    }
}

/// Why files cannot be dropped there.
fn refusal(scene: &Scene<'_>, taker: Option<&Taker>) -> Option<&'static str> {
    let topic = taker.and_then(|taker| scene.picture.topic(&taker.topic));
    match &scene.state.dialog {
        _ if topic.is_some_and(|topic| topic.internal) => {
            Some("This topic is internal: only brokers write to it.")
        }
        None | Some(Dialog::ImportRecords(..)) => cannot_import(scene),
        Some(_) => Some("Another dialog is open: close it first."),
    }
}

fn show(
    ctx: &Context,
    scene: &Scene<'_>,
    files: &Files,
    taker: Option<&Taker>,
    refusal: Option<&str>,
) {
    let theme = Theme::for_mode(scene.dark);
    let whole = ctx.content_rect();
    let color = if refusal.is_some() {
        theme.warning
    } else {
        theme.accent
    };
    let rect = taker.map_or(whole.shrink(space::XS), |taker| taker.rect);
    edge(ctx, rect, color);
    let name = files.first.as_ref().and_then(|file| file.file_name());
    let name = name.map_or("the file".into(), |name| name.to_string_lossy());
    let words = match (refusal, taker) {
        (Some(why), _) => why.to_owned(),
        (None, Some(taker)) => format!("Import {name} into {}", taker.topic),
        (None, None) => format!("Import {name}: choose its topic next"),
    };
    let at = dropping::place(ctx).unwrap_or_else(|| whole.center());
    Area::new(Id::unique("dragged files"))
        .order(Order::Tooltip)
        .interactable(false)
        .pivot(pivot(whole, at))
        .fixed_pos(
            at + vec2(
                0.0,
                if at.y < whole.center().y {
                    space::XL
                } else {
                    -space::S
                },
            ),
        )
        .show(ctx, |ui| {
            frame(theme, color).show(ui, |ui| widgets::heading(ui, &words));
        });
}

/// The corner at the pointer, so that the words stay in the window.
fn pivot(whole: Rect, at: Pos2) -> Align2 {
    match (at.x < whole.center().x, at.y < whole.center().y) {
        (true, true) => Align2::LEFT_TOP,
        (true, false) => Align2::LEFT_BOTTOM,
        (false, true) => Align2::RIGHT_TOP,
        (false, false) => Align2::RIGHT_BOTTOM,
    }
}

fn edge(ctx: &Context, rect: Rect, color: egui::Color32) {
    let layer = LayerId::new(Order::Tooltip, Id::unique("place for dragged files"));
    ctx.layer_painter(layer).rect(
        rect,
        CornerRadius::same(radius::CONTROL),
        color.gamma_multiply(0.12),
        Stroke::new(size::LINE_STRONG, color),
        StrokeKind::Inside,
    );
}
