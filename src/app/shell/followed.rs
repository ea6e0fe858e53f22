//! Names the followed key below the navigation, in every view.

use egui::{
    CornerRadius, Frame, Margin, Panel, Role, Sense, Stroke, StrokeKind, Ui, WidgetInfo, pos2, vec2,
};

use crate::scene::Scene;
use crate::theme::{self, Theme, radius, size, space};
use crate::widgets::{self, lane_paint};

/// Draws the chip at the foot of the navigation; a click on it ends the following. Nothing while no key is followed.
pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>) {
    let keys = &mut scene.state.record_keys;
    let Some(key) = keys.followed().cloned() else {
        return;
    };
    let color = lane_paint::key_color(keys.shade(Some(key.hash)), Theme::of(ui));
    let foot = Panel::bottom("followed key")
        .show_separator_line(false)
        .frame(Frame::new().inner_margin(Margin::symmetric(0, space::S as i8)));
    let clicked = foot.show(ui, |ui| {
        let theme = Theme::of(ui);
        let room = vec2(ui.available_width(), size::CONTROL);
        let (rect, response) = ui.allocate_exact_size(room, Sense::click());
        let words = format!("Stop following key {}", key.name);
        response.widget_info(|| WidgetInfo::labeled(Role::Button, true, &words));
        let ground = if response.hovered() {
            theme.hover
        } else {
            theme.selected
        };
        let corner = CornerRadius::same(radius::CONTROL);
        let edge = Stroke::new(size::LINE, theme.accent);
        ui.painter()
            .rect(rect, corner, ground, edge, StrokeKind::Inside);
        widgets::focus_ring(ui, &response, rect);
        let inner = rect.shrink2(vec2(space::S, 0.0));
        widgets::key_mark(ui, inner.left_center(), color);
        let left = inner.left() + size::KEY_MARK + space::S;
        let cross = ui
            .painter()
            .layout_no_wrap("×".to_owned(), theme::body(), theme.muted);
        let end = inner.right() - cross.size().x;
        let ways = [format!("Following {}", key.name), key.name.clone()];
        let name = widgets::fitting(ui, &ways, theme::body(), theme.text, end - left - space::XS);
        for (x, galley, ink) in [(left, name, theme.text), (end, cross, theme.muted)] {
            let at = pos2(x, inner.center().y - galley.size().y / 2.0);
            ui.painter().galley(at, galley, ink);
        }
        let why = format!("{words}: all records are seen alike again (Esc)");
        response.on_hover_text(why).clicked()
    });
    if clicked.inner {
        keys.unfollow();
    }
}
