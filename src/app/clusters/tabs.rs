//! Shows which cluster is in view: a tab for each open one, the window's edge, and its title.

use egui::{
    Align2, Color32, Context, CornerRadius, Frame, Id, LayerId, Margin, Order, Panel, Role, Sense,
    Stroke, StrokeKind, Ui, WidgetInfo, vec2,
};
use klar_inspect::one_line;

use crate::state::{ClusterWish, OpenCluster};
use crate::theme::{self, Theme, radius, size, space};
use crate::widgets;

/// Points that the link after the tabs takes, and the most that a tab does.
const LINK: f32 = 130.0;
const TAB_MOST: f32 = 340.0;
/// Width of the window's edge, points.
const EDGE: f32 = 3.0;

pub fn draw(ui: &mut Ui, open: &[OpenCluster]) -> Option<ClusterWish> {
    let margin = Margin::symmetric(space::M as i8, 0);
    let frame = Frame::new().fill(Theme::of(ui).window).inner_margin(margin);
    let mut wish = None;
    let panel = Panel::top("clusters").exact_size(size::PAST_BAR);
    panel.frame(frame).show(ui, |ui| {
        ui.horizontal_centered(|ui| {
            ui.spacing_mut().item_spacing.x = space::XS;
            let share = (ui.available_width() - LINK) / open.len() as f32 - space::XS;
            for cluster in open {
                wish = tab(ui, cluster, share.min(TAB_MOST)).or(wish.take());
            }
            ui.add_space(space::S);
            if widgets::link(ui, "Open a cluster…").clicked() {
                wish = Some(ClusterWish::List);
            }
        });
    });
    wish
}

fn tab(ui: &mut Ui, cluster: &OpenCluster, most: f32) -> Option<ClusterWish> {
    let theme = Theme::of(ui);
    let (fill, ink, line) = match (cluster.shown, cluster.marked) {
        (true, true) => (theme.bad, theme.window, theme.bad),
        (true, false) => (theme.selected, theme.text, theme.accent),
        (false, true) => (theme.panel, theme.bad, theme.line),
        (false, false) => (theme.panel, theme.muted, theme.line),
    };
    let (label, name) = (label(cluster), &cluster.name);
    let after = if cluster.own { space::M } else { space::XL };
    let words = widgets::elided(ui, &label, theme::heading(), ink, most - space::M - after);
    let whole = vec2(space::M + words.size().x + after, space::XL);
    let (rect, response) = ui.allocate_exact_size(whole, Sense::click());
    let is_pointed_at = response.hovered() || response.has_focus();
    let line = Stroke::new(size::LINE, if is_pointed_at { theme.text } else { line });
    let round = CornerRadius::same(radius::CONTROL);
    let painter = ui.painter();
    painter.rect(rect, round, fill, line, StrokeKind::Inside);
    let at = rect.left_center() + vec2(space::M, -words.size().y / 2.0);
    painter.galley(at, words, ink);
    response.widget_info(|| WidgetInfo::selected(Role::Tab, true, cluster.shown, &label));
    let response = response.on_hover_text(format!("{label}\n{}", super::detail(&cluster.access)));
    if !cluster.own && cross(ui, &response, name, ink) {
        return Some(ClusterWish::Close(name.clone()));
    }
    response.clicked().then(|| ClusterWish::Show(name.clone()))
}

/// The button at a tab's end that closes it. True if it was clicked.
fn cross(ui: &Ui, tab: &egui::Response, name: &str, ink: Color32) -> bool {
    let rect = tab.rect.with_min_x(tab.rect.right() - space::XL);
    let response = ui.interact(rect, tab.id.with("close"), Sense::click());
    response.widget_info(|| WidgetInfo::labeled(Role::Button, true, format!("Close {name}")));
    let painter = ui.painter();
    if response.hovered() || response.has_focus() {
        painter.circle_stroke(rect.center(), space::S, Stroke::new(size::LINE, ink));
    }
    painter.text(
        rect.center(),
        Align2::CENTER_CENTER,
        "×",
        theme::body(),
        ink,
    );
    response.clicked()
}

/// Frames the window while it shows a cluster that is not klar's own. Dialogs do not cover the frame.
pub fn edge(ctx: &Context, theme: &Theme, shown: &OpenCluster) {
    if !shown.own {
        let stroke = Stroke::new(
            EDGE,
            if shown.marked {
                theme.bad
            } else {
                theme.accent
            },
        );
        let painter = ctx.layer_painter(LayerId::new(Order::Tooltip, Id::unique("window edge")));
        painter.rect_stroke(ctx.content_rect(), 0, stroke, StrokeKind::Inside);
    }
}

pub fn title(shown: &OpenCluster) -> String {
    if shown.own {
        "klar".to_owned()
    } else {
        format!("{} – klar", label(shown))
    }
}

/// The mark is a word, too, for those who do not see the red.
fn label(cluster: &OpenCluster) -> String {
    let mark = if cluster.marked { " · PRODUCTION" } else { "" };
    format!("{}{mark}", one_line(&cluster.name))
}
