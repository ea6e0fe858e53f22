//! The icons that pause, resume and step time.

use egui::{Color32, CornerRadius, Rect, Ui, pos2, vec2};

#[derive(Clone, Copy)]
pub enum PlaybackIcon {
    Pause,
    Play,
    Step,
    Back,
}

pub fn paint_icon(ui: &Ui, icon: PlaybackIcon, at: Rect, ink: Color32) {
    let painter = ui.painter();
    let bar = |left: f32| {
        let bar = Rect::from_min_size(pos2(left, at.top()), vec2(3.0, at.height()));
        painter.rect_filled(bar, CornerRadius::same(1), ink);
    };
    let triangle = |from: f32, to: f32| {
        let corners = vec![
            pos2(from, at.top()),
            pos2(to, at.center().y),
            pos2(from, at.bottom()),
        ];
        painter.add(egui::Shape::convex_polygon(
            corners,
            ink,
            egui::Stroke::NONE,
        ));
    };
    match icon {
        PlaybackIcon::Pause => {
            bar(at.left() + 0.5);
            bar(at.right() - 3.5);
        }
        PlaybackIcon::Play => triangle(at.left(), at.right()),
        PlaybackIcon::Step => {
            triangle(at.left(), at.right() - 3.0);
            bar(at.right() - 2.0);
        }
        PlaybackIcon::Back => {
            bar(at.left() - 1.0);
            triangle(at.right(), at.left() + 3.0);
        }
    }
}
