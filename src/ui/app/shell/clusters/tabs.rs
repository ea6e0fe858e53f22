//! Shows which cluster is in view: a tab for each open one, the window's edge, and its title.

use egui::{
    Align2, Color32, Context, CornerRadius, Frame, Id, LayerId, Margin, Order, Panel, Role, Sense,
    Stroke, StrokeKind, Ui, WidgetInfo, vec2,
};
use klar_model::one_line;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, radius, size, space};

use crate::context::state::{ClusterListRequest, OpenCluster};

/// The width of the link after the tabs, and the maximum width of a tab, in points.
const LINK_WIDTH: f32 = 130.0;
const TAB_MAX_WIDTH: f32 = 340.0;
/// The width of the window's coloured border, in points.
const BORDER_WIDTH: f32 = 3.0;

pub fn draw(ui: &mut Ui, open: &[OpenCluster]) -> Option<ClusterListRequest> {
    let margin = Margin::symmetric(space::M as i8, 0);
    let frame = Frame::new()
        .fill(ColorTheme::of(ui).window)
        .inner_margin(margin);
    let mut request = None;
    let panel = Panel::top("clusters").exact_size(size::PAST_BAR);
    panel.frame(frame).show(ui, |ui| {
        ui.horizontal_centered(|ui| {
            ui.spacing_mut().item_spacing.x = space::XS;
            let share = (ui.available_width() - LINK_WIDTH) / open.len() as f32 - space::XS;
            for cluster in open {
                request = draw_tab(ui, cluster, share.min(TAB_MAX_WIDTH)).or(request.take());
            }
            ui.add_space(space::S);
            if widgets::link(ui, "Open a cluster…").clicked() {
                request = Some(ClusterListRequest::List);
            }
        });
    });
    request
}

fn draw_tab(ui: &mut Ui, cluster: &OpenCluster, max_width: f32) -> Option<ClusterListRequest> {
    let theme = ColorTheme::of(ui);
    let (fill, color, line) = match (cluster.shown, cluster.is_production) {
        (true, true) => (theme.bad, theme.window, theme.bad),
        (true, false) => (theme.selected, theme.text, theme.accent),
        (false, true) => (theme.panel, theme.bad, theme.line),
        (false, false) => (theme.panel, theme.muted, theme.line),
    };
    let (label, name) = (label(cluster), &cluster.name);
    let after = if cluster.is_local {
        space::M
    } else {
        space::XL
    };
    let galley = widgets::elided(
        ui,
        &label,
        theme::heading(),
        color,
        max_width - space::M - after,
    );
    let whole = vec2(space::M + galley.size().x + after, space::XL);
    let (rect, response) = ui.allocate_exact_size(whole, Sense::click());
    let is_highlighted = response.hovered() || response.has_focus();
    let line = Stroke::new(size::LINE, if is_highlighted { theme.text } else { line });
    let round = CornerRadius::same(radius::CONTROL);
    let painter = ui.painter();
    painter.rect(rect, round, fill, line, StrokeKind::Inside);
    let at = rect.left_center() + vec2(space::M, -galley.size().y / 2.0);
    painter.galley(at, galley, color);
    response.widget_info(|| WidgetInfo::selected(Role::Tab, true, cluster.shown, &label));
    let response = response.on_hover_text(format!(
        "{label}\n{}",
        super::access_summary(&cluster.access)
    ));
    if !cluster.is_local && close_button(ui, &response, name, color) {
        return Some(ClusterListRequest::Close(name.clone()));
    }
    response
        .clicked()
        .then(|| ClusterListRequest::Show(name.clone()))
}

/// Draws a tab's close button. Returns true if it was clicked.
fn close_button(ui: &Ui, tab: &egui::Response, name: &str, color: Color32) -> bool {
    let rect = tab.rect.with_min_x(tab.rect.right() - space::XL);
    let response = ui.interact(rect, tab.id.with("close"), Sense::click());
    response.widget_info(|| WidgetInfo::labeled(Role::Button, true, format!("Close {name}")));
    let painter = ui.painter();
    if response.hovered() || response.has_focus() {
        painter.circle_stroke(rect.center(), space::S, Stroke::new(size::LINE, color));
    }
    painter.text(
        rect.center(),
        Align2::CENTER_CENTER,
        "×",
        theme::body(),
        color,
    );
    response.clicked()
}

/// Frames the window while it shows a cluster that is not klar's own. Dialogs do not cover the frame.
pub fn draw_window_border(ctx: &Context, theme: &ColorTheme, shown: &OpenCluster) {
    if !shown.is_local {
        let stroke = Stroke::new(
            BORDER_WIDTH,
            if shown.is_production {
                theme.bad
            } else {
                theme.accent
            },
        );
        let painter = ctx.layer_painter(LayerId::new(Order::Tooltip, Id::unique("window edge")));
        painter.rect_stroke(ctx.content_rect(), 0, stroke, StrokeKind::Inside);
    }
}

pub fn window_title(shown: &OpenCluster, own_title: Option<&str>) -> String {
    match own_title {
        _ if !shown.is_local => format!("{} – klar", label(shown)),
        Some(own) => format!("{} – klar", one_line(own)),
        None => "klar".to_owned(),
    }
}

/// The production mark is also spelled out, for users who cannot see the red.
fn label(cluster: &OpenCluster) -> String {
    let mark = if cluster.is_production {
        " · PRODUCTION"
    } else {
        ""
    };
    format!("{}{mark}", one_line(&cluster.name))
}
