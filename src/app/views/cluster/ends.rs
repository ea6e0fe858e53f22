//! The clients beside the brokers' cards: a box each, with wires to the leaders it talks to.
//!
//! A wire meets a card at the rows of the partitions it is about, as long as they are few, else at the card's side. The
//! requests of its connections fly along it.

use std::collections::{BTreeMap, BTreeSet};

use egui::{
    Align2, Color32, CornerRadius, Id, Pos2, Rect, Role, Sense, Shape, Stroke, StrokeKind, Ui,
    WidgetInfo, pos2, vec2,
};
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_inspect::{Asker, ClusterSnapshot, ConnectionSnapshot, InFlight, WaitsFor};

use super::curve::Curve;
use super::layout::{Detail, Layout, Sides, card_body};
use super::rows::Row;
use super::wires::{Counts, flight, request};
use super::{clients, groups};
use crate::query::replicas::ReplicaRole;
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::{self, Theme, cluster as measure, radius, size, space};
use crate::{format, widgets};

/// Rows of a card that a wire meets one by one.
const ROWS_MET: usize = 6;
/// Unanswered requests drawn on a wire.
const ASKED_SHOWN: usize = 3;

/// Somebody who writes or reads.
pub struct End<'a> {
    /// Tells it from the others.
    pub id: String,
    pub name: String,
    /// Below the name.
    pub lines: Vec<Line>,
    /// The whole as a sentence.
    pub words: String,
    pub selection: Selection,
    pub wires: Vec<Wire<'a>>,
}

/// A line of a box.
pub struct Line {
    /// At length and shorter.
    pub ways: Vec<String>,
    pub ink: Color32,
}

/// What somebody has to do with one broker.
pub struct Wire<'a> {
    pub broker: BrokerId,
    /// The partitions it leads that this is about, in order; `None` where the picture does not tell.
    pub about: Option<Vec<(&'a str, PartitionIndex)>>,
    pub connections: Vec<&'a ConnectionSnapshot>,
}

/// The brokers' cards with the replicas they list.
pub struct Cards<'a, 'p> {
    pub layout: &'a Layout,
    rows: &'a BTreeMap<BrokerId, Vec<Row<'p>>>,
    counts: &'a Counts,
}

/// How the brokers share the picture with those who write and read.
pub fn sides(picture: &ClusterSnapshot, area: Rect) -> Sides {
    let readers = groups::client_ids(picture);
    let brokers = picture.brokers.len();
    let mut sides = Sides::new(area, brokers, groups::are_there(picture), |apart| {
        let nobody = BTreeSet::new();
        clients::are_there(picture, if apart { &readers } else { &nobody })
    });
    // No wires run between remote brokers, so the cards take the gutter's room.
    if picture.remote.is_some() && brokers > 1 && Layout::stacks(brokers) && !sides.have_groups() {
        sides.brokers.max.x += measure::GUTTER;
    }
    sides
}

impl<'a, 'p> Cards<'a, 'p> {
    pub fn new(
        layout: &'a Layout,
        rows: &'a BTreeMap<BrokerId, Vec<Row<'p>>>,
        counts: &'a Counts,
    ) -> Cards<'a, 'p> {
        Cards {
            layout,
            rows,
            counts,
        }
    }
}

impl Cards<'_, '_> {
    /// Draws everybody who has room beside the cards.
    pub fn surround(&self, ui: &Ui, scene: &mut Scene<'_>, sides: &Sides) {
        let picture = scene.picture.clone();
        let mut apart = BTreeSet::new();
        if sides.have_groups() {
            groups::draw(ui, scene, sides.groups, self);
            apart = groups::client_ids(&picture);
        }
        if sides.clients.width() > 0.0 {
            clients::draw(ui, scene, sides.clients, self, &apart);
        }
    }

    /// Draws a box into each of these places and its wires, and how many of `count` have no room.
    pub fn connect(
        &self,
        ui: &Ui,
        scene: &mut Scene<'_>,
        ends: &[End<'_>],
        places: &[Rect],
        count: usize,
    ) {
        self.counts.keep_free(places);
        for (nth, (end, rect)) in ends.iter().zip(places).enumerate() {
            let share = (nth as f32 + 1.0) / (places.len() as f32 + 1.0);
            for wire in &end.wires {
                self.wire(ui, scene, wire, *rect, share);
            }
        }
        for (end, rect) in ends.iter().zip(places) {
            end.draw(ui, scene, *rect);
        }
        let more = count.saturating_sub(ends.len());
        if let Some(last) = places.last().filter(|_| more > 0) {
            let text = format!("and {} more", format::count(more as u64));
            let at = last.left_bottom() + vec2(0.0, space::XS);
            let muted = Theme::of(ui).muted;
            ui.painter()
                .text(at, Align2::LEFT_TOP, text, theme::small(), muted);
        }
    }

    /// Where a wire meets its broker's card; nowhere if the card shows nothing that it is about.
    fn ports(
        &self,
        picture: &ClusterSnapshot,
        wire: &Wire<'_>,
        left: bool,
        share: f32,
    ) -> Vec<Pos2> {
        let mut brokers = picture.brokers.iter();
        let place = brokers.position(|broker| broker.id == wire.broker);
        let Some(card) = place.and_then(|place| self.layout.cards.get(place)) else {
            return Vec::new();
        };
        let x = if left { card.left() } else { card.right() };
        let side = || vec![pos2(x, card.top() + card.height() * share)];
        let Some(about) = &wire.about else {
            return side();
        };
        let rows = self.rows.get(&wire.broker).map_or(&[][..], Vec::as_slice);
        let is_met = |row: &Row<'_>| {
            let partition = (row.topic, row.partition.index);
            row.role == ReplicaRole::Leader && about.binary_search(&partition).is_ok()
        };
        let met = rows.iter().enumerate().filter(|(_, row)| is_met(row));
        let met: Vec<usize> = met.map(|(nth, _)| nth).take(ROWS_MET + 1).collect();
        let fit = &self.layout.fit;
        let reach_the_side = fit.columns == 1 && !matches!(fit.detail, Detail::Heatmap(_));
        if !met.is_empty() && (!reach_the_side || met.len() > ROWS_MET) {
            return side();
        }
        let body = card_body(*card);
        let middle = |nth: usize| fit.place(body, rows.len(), nth).center().y;
        met.into_iter().map(|nth| pos2(x, middle(nth))).collect()
    }

    fn wire(&self, ui: &Ui, scene: &Scene<'_>, wire: &Wire<'_>, from: Rect, share: f32) {
        let left = self
            .layout
            .cards
            .first()
            .is_some_and(|card| from.left() < card.left());
        let ports = self.ports(scene.picture, wire, left, share);
        let start = if left {
            from.right_center()
        } else {
            from.left_center()
        };
        let Some(trunk) = draw_bundle(ui, start, &ports) else {
            return;
        };
        for connection in &wire.connections {
            let there = (connection.broker, connection.id);
            let flying = scene.flights.flying().iter().filter(|f| f.wire == there);
            for one in flying {
                flight(ui, scene, &trunk, (one, one.back), self.counts);
            }
        }
        let asked = wire.connections.iter();
        let asked = asked.flat_map(|connection| asked_on(scene.picture, connection));
        for (nth, asked) in asked.take(ASKED_SHOWN).enumerate() {
            let arrived = asked.waits_for != WaitsFor::Answer;
            let share = if arrived { 0.85 } else { 0.5 } - nth as f32 * 0.12;
            request(ui, &trunk, share, false, arrived);
        }
    }
}

/// Draws a wire that parts shortly before it ends, if it ends in several places; the part that all requests take.
fn draw_bundle(ui: &Ui, start: Pos2, ports: &[Pos2]) -> Option<Curve> {
    let first = ports.first()?;
    let stroke = Stroke::new(size::LINE, Theme::of(ui).faint);
    let draw = |from: Pos2, to: Pos2| {
        let half = vec2((to.x - from.x) * 0.5, 0.0);
        let curve = Curve::bent(from, from + half, to - half, to);
        ui.painter().add(Shape::line(curve.points.clone(), stroke));
        curve
    };
    if ports.len() == 1 {
        return Some(draw(start, *first));
    }
    let middle = ports.iter().map(|port| port.y).sum::<f32>() / ports.len() as f32;
    let before = measure::WIRE_PARTS * (start.x - first.x).signum();
    let knot = pos2(first.x + before, middle);
    for port in ports {
        draw(knot, *port);
    }
    Some(draw(start, knot))
}

/// The requests of a connection that have no answer yet.
pub fn asked_on<'a>(
    picture: &'a ClusterSnapshot,
    connection: &'a ConnectionSnapshot,
) -> impl Iterator<Item = &'a InFlight> {
    let by = Asker::Client(connection.id);
    let all = picture.in_flight.iter();
    all.filter(move |asked| asked.from == by && asked.to == connection.broker)
}

/// The box of somebody, by what tells it from the others.
pub fn id_of(ui: &Ui, end: &str) -> Id {
    ui.scope_id().with(("end", end))
}

impl End<'_> {
    fn draw(&self, ui: &Ui, scene: &mut Scene<'_>, rect: Rect) {
        let theme = Theme::of(ui);
        let chosen = scene.state.selection == self.selection;
        let response = ui.interact(rect, id_of(ui, &self.id), Sense::click());
        response
            .widget_info(|| WidgetInfo::selected(Role::ListBoxOption, true, chosen, &self.words));
        if response.clicked() {
            scene.state.select(self.selection.clone());
        }
        if response.double_clicked()
            && let Selection::Group(group) = &self.selection
        {
            scene.state.open_group(group);
        }
        let corner = CornerRadius::same(radius::CARD);
        let edge = Stroke::new(size::LINE, if chosen { theme.accent } else { theme.line });
        ui.painter()
            .rect(rect, corner, theme.card, edge, StrokeKind::Inside);
        widgets::focus_ring(ui, &response, rect);
        let width = rect.width() - 2.0 * space::M;
        let name = widgets::elided(ui, &self.name, theme::heading(), theme.text, width);
        let mut all = vec![(name, theme.text)];
        for line in &self.lines {
            let text = widgets::fitting(ui, &line.ways, theme::small(), line.ink, width);
            all.push((text, line.ink));
        }
        let pitch = rect.height() / (all.len() as f32 + 1.0);
        for (nth, (text, ink)) in all.into_iter().enumerate() {
            let middle = rect.top() + pitch * (nth as f32 + 1.0);
            let at = pos2(rect.left() + space::M, middle - text.size().y / 2.0);
            ui.painter().galley(at, text, ink);
        }
        response.on_hover_text_at_pointer(&self.words);
    }
}
