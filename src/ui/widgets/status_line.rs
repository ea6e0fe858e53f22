//! The parts of a line that shows the progress of long work.

use egui::{
    Button, Color32, CornerRadius, Frame, Margin, Rect, Response, RichText, Role, Sense, Stroke,
    Ui, WidgetInfo, vec2,
};

use crate::theme::{ColorTheme, radius, size, space};

const PROGRESS_BAR_SIZE: [f32; 2] = [140.0, 6.0];

pub fn frame(ui: &Ui, color: Color32) -> Frame {
    Frame::new()
        .fill(ColorTheme::of(ui).card)
        .stroke(Stroke::new(size::LINE, color))
        .corner_radius(CornerRadius::same(radius::CONTROL))
        .inner_margin(Margin::symmetric(space::M as i8, space::XS as i8))
}

pub fn close_button(ui: &mut Ui, title: &str) -> Response {
    let close = Button::new(RichText::new("×").color(ColorTheme::of(ui).muted)).frame(false);
    let close = ui.add(close.min_size(vec2(space::XL, size::CONTROL)));
    with_accessible_name(close, &format!("Close: {title}"))
}

pub fn with_accessible_name(button: Response, name: &str) -> Response {
    button.widget_info(|| WidgetInfo::labeled(Role::Button, true, name));
    button
}

pub fn progress_bar(ui: &mut Ui, share: f32, of: &str) {
    let theme = ColorTheme::of(ui);
    let [width, height] = PROGRESS_BAR_SIZE;
    let (rect, response) = ui.allocate_exact_size(vec2(width, size::CONTROL), Sense::hover());
    let whole = Rect::from_center_size(rect.center(), vec2(width, height));
    let corner = CornerRadius::same(radius::SMALL);
    let done = whole.with_max_x(whole.left() + width * share);
    ui.painter().rect_filled(whole, corner, theme.line);
    ui.painter().rect_filled(done, corner, theme.accent);
    let percent = format!("{:.0} % of {of}", share * 100.0);
    response.widget_info(|| WidgetInfo::labeled(Role::ProgressIndicator, true, &percent));
}
