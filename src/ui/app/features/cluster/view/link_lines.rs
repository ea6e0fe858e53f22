//! Draws the links between brokers, with the requests that are pending on them.
//!
//! Cards in several columns leave no room for all links, so there only the faulty ones and the selected one are drawn.

use egui::{
    Align2, Color32, Pos2, Rect, Role, Sense, Shape, Stroke, StrokeKind, Ui, Vec2, WidgetInfo,
    pos2, vec2,
};
use klar_query::faults;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, cluster as measure, size, space};

use super::curve::LinkCurve;
use super::layout::CardsLayout;
use crate::components::cluster_operations::perform;
use crate::context::ViewContext;
use crate::context::state::SelectedItem;
use crate::features::cluster::query::links::{
    BrokerPairLink, InFlightRequestGroup, LinkAppearance, in_flight_groups,
};

/// The distance between two requests on a link, as a fraction of the curve.
const REQUEST_SPACING: f32 = 0.055;
/// Where a request that waits at its target broker is drawn, as a fraction of the curve.
const ARRIVED_POSITION: f32 = 0.92;

/// Draws every link and handles clicks on them. An audience is not shown the pending requests.
pub fn draw(ui: &Ui, view: &mut ViewContext<'_>, layout: &CardsLayout, is_presenting: bool) {
    let snapshot = view.snapshot.clone();
    let place = |id| snapshot.brokers.iter().position(|broker| broker.id == id);
    let links = BrokerPairLink::all(&snapshot);
    let mut drawn: Vec<(BrokerPairLink, LinkCurve)> = Vec::with_capacity(links.len());
    // A split has its own line, and its brokers have the button that ends it.
    let crosses_split =
        |link: &BrokerPairLink| snapshot.split_of(link.a) != snapshot.split_of(link.b);
    for link in links {
        let is_drawn = layout.stacked
            || link.label().is_some() && !crosses_split(&link)
            || view.state.location.selection == SelectedItem::Link(link.a, link.b);
        if is_drawn && let (Some(i), Some(j)) = (place(link.a), place(link.b)) {
            let curve = LinkCurve::new(layout, i, j);
            drawn.push((link, curve));
        }
    }
    // Faulty links are drawn on top of healthy ones.
    drawn.sort_by_key(|(link, _)| link.appearance() as u8);
    let gutter = ui.interact(layout.gutter, ui.scope_id().with("links"), Sense::click());
    let pointed = gutter.hover_pos().and_then(|at| nearest_link(&drawn, at));
    let shows_requests = shows_requests(view);
    for (nth, (link, curve)) in drawn.iter().enumerate() {
        let is_selected = view.state.location.selection == SelectedItem::Link(link.a, link.b);
        draw_link(ui, link, curve, is_selected || pointed == Some(nth));
        draw_ends(ui, link, curve);
        let flows = in_flight_groups(&snapshot, link.a, link.b, view.now);
        add_focus_target(ui, view, link, curve, &flows, is_selected);
        if !(shows_requests || is_selected || link.label().is_some()) {
            continue;
        }
        if !is_presenting {
            draw_pending_requests(ui, link, curve, &flows);
        }
    }
    let mut labels = Vec::new();
    for (link, curve) in drawn.iter().filter(|(link, _)| !crosses_split(link)) {
        if let Some(below) = draw_fault_label(ui, link, curve, layout, &mut labels) {
            draw_heal_button(ui, view, link, below);
        }
    }
    if let Some((link, _)) = pointed.map(|nth| &drawn[nth]) {
        if gutter.clicked() {
            view.state.select(SelectedItem::Link(link.a, link.b));
        }
        ui.ctx().set_cursor_icon(egui::CursorIcon::PointingHand);
        let mut lines = vec![link.description()];
        lines.extend(
            in_flight_groups(&snapshot, link.a, link.b, view.now)
                .into_iter()
                .map(|flow| flow.description),
        );
        gutter.on_hover_text_at_pointer(lines.join("\n"));
    }
}

/// Requests between brokers would suggest that the user's records are copied. If none are, they are drawn only for
/// somebody who studies the brokers themselves.
fn shows_requests(view: &ViewContext<'_>) -> bool {
    let (stats, pace) = (view.partition_stats(), &view.snapshot.pace);
    let mut replicated = stats
        .topics_with(|topic| !topic.internal && (!topic.has_single_replica || topic.moving > 0));
    replicated.next().is_some()
        || view.state.preferences.internal_topics
        || pace.paused
        || pace.slowdown > 1
}

/// Marks the two cards that a link joins, since it may pass through others.
fn draw_ends(ui: &Ui, link: &BrokerPairLink, curve: &LinkCurve) {
    let color = link_color(link.appearance(), ColorTheme::of(ui));
    for end in [curve.point_at(0.0), curve.point_at(1.0)] {
        ui.painter().circle_filled(end, size::DOT * 0.6, color);
    }
}

fn nearest_link(drawn: &[(BrokerPairLink, LinkCurve)], at: Pos2) -> Option<usize> {
    let distances = drawn
        .iter()
        .map(|(_, curve)| curve.distance(at))
        .enumerate();
    let near = distances.filter(|(_, distance)| *distance <= measure::LINK_HIT_RADIUS);
    near.min_by(|a, b| a.1.total_cmp(&b.1)).map(|(nth, _)| nth)
}

/// Adds a small widget in the middle of a link, so that the keyboard and screen readers can reach it.
fn add_focus_target(
    ui: &Ui,
    view: &mut ViewContext<'_>,
    link: &BrokerPairLink,
    curve: &LinkCurve,
    flows: &[InFlightRequestGroup],
    is_selected: bool,
) {
    let middle = Rect::from_center_size(curve.point_at(0.5), Vec2::splat(space::M));
    let response = ui.interact(
        middle,
        ui.scope_id().with(("link", link.a.0, link.b.0)),
        Sense::click(),
    );
    response.widget_info(|| {
        let mut lines = vec![link.description()];
        lines.extend(flows.iter().map(|flow| flow.description.clone()));
        WidgetInfo::selected(Role::ListBoxOption, true, is_selected, lines.join(". "))
    });
    if response.clicked() {
        view.state.select(SelectedItem::Link(link.a, link.b));
    }
    widgets::focus_ring(ui, &response, middle);
}

fn link_color(look: LinkAppearance, theme: &ColorTheme) -> Color32 {
    match look {
        LinkAppearance::Healthy | LinkAppearance::Down => theme.faint,
        LinkAppearance::Slow => theme.warning,
        LinkAppearance::Cut => theme.bad,
    }
}

/// Draws a healthy link as a line, a slow one as a double line, a cut one as dashes with a cross, and one whose broker
/// is down as dots.
pub fn draw_link(ui: &Ui, link: &BrokerPairLink, curve: &LinkCurve, strong: bool) {
    let theme = ColorTheme::of(ui);
    let look = link.appearance();
    let painter = ui.painter();
    let color = link_color(look, theme);
    if strong {
        let glow = Stroke::new(size::LINE_STRONG * 2.0, theme.selected);
        painter.add(Shape::line(curve.points.clone(), glow));
    }
    let stroke = Stroke::new(
        if strong {
            size::LINE_STRONG
        } else {
            size::LINE
        },
        color,
    );
    match look {
        LinkAppearance::Healthy => {
            painter.add(Shape::line(curve.points.clone(), stroke));
        }
        LinkAppearance::Down => painter.extend(Shape::dotted_line(&curve.points, color, 5.0, 0.8)),
        LinkAppearance::Slow => {
            for side in [-1.5, 1.5] {
                let shifted = curve.points.iter().map(|point| *point + vec2(side, 0.0));
                painter.add(Shape::line(shifted.collect(), stroke));
            }
        }
        LinkAppearance::Cut => {
            let stroke = Stroke::new(size::LINE_STRONG * 0.75, color);
            painter.extend(Shape::dashed_line(&curve.points, stroke, 5.0, 5.0));
            for share in cross_positions(link) {
                draw_cross(ui, curve.point_at(share), color);
            }
        }
    }
}

/// The positions of the crosses on a cut link: one in front of each end that is unreachable.
fn cross_positions(link: &BrokerPairLink) -> Vec<f32> {
    let ends = [(link.b_to_a.cut, 0.18), (link.a_to_b.cut, 0.82)];
    ends.iter()
        .filter(|(cut, _)| *cut)
        .map(|(_, share)| *share)
        .collect()
}

pub fn draw_cross(ui: &Ui, at: Pos2, color: Color32) {
    let stroke = Stroke::new(size::LINE_STRONG, color);
    let arm = space::XS;
    for (x, y) in [(arm, arm), (arm, -arm)] {
        ui.painter()
            .line_segment([at - vec2(x, y), at + vec2(x, y)], stroke);
    }
}

/// Draws what is wrong with a link, and returns the point below that label. `taken` has the areas of earlier labels
/// with their buttons.
fn draw_fault_label(
    ui: &Ui,
    link: &BrokerPairLink,
    curve: &LinkCurve,
    layout: &CardsLayout,
    taken: &mut Vec<Rect>,
) -> Option<Pos2> {
    let text = link.label()?;
    let theme = ColorTheme::of(ui);
    let color = link_color(link.appearance(), theme);
    let galley = ui
        .painter()
        .layout_no_wrap(text, theme::small_heading(), color);
    let middle = curve.point_at(0.5);
    let mut rect = Align2::CENTER_CENTER.anchor_size(middle, galley.size());
    let area = |label: Rect| label.with_max_y(label.bottom() + size::CONTROL);
    if layout.stacked {
        // The tracks are too close together for a label, so it goes beside the cards.
        let right = layout.gutter.right() + measure::CLIENT_GUTTER;
        let x = right - (rect.width() + space::S).max(measure::CLIENT_GUTTER) / 2.0;
        rect.set_center(pos2(x, middle.y));
    }
    while taken.iter().any(|other| other.intersects(area(rect))) {
        rect = rect.translate(vec2(0.0, space::S));
    }
    taken.push(area(rect));
    ui.painter()
        .line_segment([middle, rect.left_center()], Stroke::new(size::LINE, color));
    ui.painter().rect_filled(
        rect.expand2(vec2(space::XS, 1.0)),
        f32::from(theme::radius::SMALL),
        theme.window,
    );
    ui.painter().galley(rect.min, galley, color);
    Some(rect.center_bottom())
}

/// Draws the button that repairs a faulty link.
fn draw_heal_button(ui: &Ui, view: &mut ViewContext<'_>, link: &BrokerPairLink, below: Pos2) {
    let offer = faults::heal_link(view.snapshot, link.a, link.b);
    let Some(offer) = offer.filter(|_| view.abilities.break_things) else {
        return;
    };
    let theme = ColorTheme::of(ui);
    let painter = ui.painter();
    let text = offer.short_label.clone();
    let galley = painter.layout_no_wrap(text, theme::small(), theme.accent);
    let room = galley.size() + vec2(2.0 * space::S, space::XS);
    let rect = Align2::CENTER_TOP.anchor_size(below + vec2(0.0, space::XS), room);
    let id = ui.scope_id().with(("heal", link.a.0, link.b.0));
    let button = ui.interact(rect, id, Sense::click());
    button.widget_info(|| WidgetInfo::labeled(Role::Button, true, &offer.label));
    let background = if button.hovered() {
        theme.hover
    } else {
        theme.card
    };
    let round = f32::from(theme::radius::CONTROL);
    painter.rect(
        rect,
        round,
        background,
        theme.hairline(),
        StrokeKind::Inside,
    );
    painter.galley(rect.center() - galley.size() / 2.0, galley, theme.accent);
    widgets::focus_ring(ui, &button, rect);
    if button.clicked() {
        perform(view, &offer);
    }
}

/// Draws each kind of request as an arrow in its direction: filled while only the sender reports it, hollow once it has
/// arrived and waits.
fn draw_pending_requests(
    ui: &Ui,
    link: &BrokerPairLink,
    curve: &LinkCurve,
    flows: &[InFlightRequestGroup],
) {
    let mut there = [0_usize; 2];
    for flow in flows {
        let back = flow.from != link.a;
        let nth = there[usize::from(back)] as f32;
        there[usize::from(back)] += 1;
        let share = if flow.arrived {
            ARRIVED_POSITION - nth * REQUEST_SPACING
        } else {
            0.6 - nth * REQUEST_SPACING
        };
        let share = if back { 1.0 - share } else { share };
        draw_request_arrow(ui, curve, share, back, flow.arrived);
    }
}

/// Draws an arrow at a fraction of the curve, pointing along it or `back`.
pub fn draw_request_arrow(ui: &Ui, curve: &LinkCurve, share: f32, back: bool, arrived: bool) {
    let along = curve.direction(share) * if back { -1.0 } else { 1.0 };
    let at = curve.point_at(share);
    let side = along.rot90() * (measure::REQUEST * 0.7);
    let tip = at + along * measure::REQUEST;
    let foot = at - along * (measure::REQUEST * 0.6);
    let corners = vec![tip, foot + side, foot - side];
    let (fill, stroke) = request_style(arrived, ColorTheme::of(ui));
    ui.painter()
        .add(Shape::convex_polygon(corners, fill, stroke));
}

/// The fill and outline of a request arrow. It is hollow if the request has arrived and waits.
pub fn request_style(arrived: bool, theme: &ColorTheme) -> (Color32, Stroke) {
    if arrived {
        (theme.window, Stroke::new(size::LINE, theme.muted))
    } else {
        (theme.text, Stroke::NONE)
    }
}
