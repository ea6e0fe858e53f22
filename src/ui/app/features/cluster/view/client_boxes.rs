//! The clients beside the broker cards: a box for each, with connector lines to the brokers it talks to.
//!
//! A connector ends at the rows of its partitions if there are only a few, and otherwise at the card's side. The
//! pending requests of its connections stand on it.

use std::collections::BTreeMap;

use egui::{
    Align2, Color32, CornerRadius, Id, Pos2, Rect, Role, Sense, Shape, Stroke, StrokeKind, Ui,
    WidgetInfo, pos2, vec2,
};
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_diagnosis::flow::{state_of, symptom_of};
use klar_diagnosis::health::{HealthState, TopicProgress};
use klar_diagnosis::{AvailabilityCheck, StrandedClient, StrandedRoute};
use klar_model::{ClusterSnapshot, ConnectionSnapshot, InFlightRequest, Requester, WaitReason};
use klar_query::format;
use klar_query::replicas::is_up;
use klar_query::source_profile::SourceProfile;
use klar_widgets::health::health_colour;
use klar_widgets::theme::{self, ColorTheme, cluster as measure, radius, size, space};
use klar_widgets::{self as widgets};

use super::curve::LinkCurve;
use super::diagram::DiagramScope;
use super::layout::{CardsLayout, DiagramColumns, card_body};
use super::link_lines::{draw_cross, draw_request_arrow};
use super::rows::ReplicaRow;
use super::{clients, groups, stranded_text};
use crate::context::ViewContext;
use crate::context::state::SelectedItem;

/// The most rows of a card that a connector leads to individually.
const MAX_CONNECTED_ROWS: usize = 6;
/// The most pending requests that are drawn on a connector.
const MAX_SHOWN_REQUESTS: usize = 3;

/// The box of a producer, a consumer or a group.
pub struct ClientBox<'a> {
    /// Distinguishes the box from the others.
    pub id: String,
    pub name: String,
    /// The lines of text below the name.
    pub lines: Vec<ClientBoxLine>,
    /// The whole box as a sentence, for the tooltip and accessibility.
    pub description: String,
    pub selection: SelectedItem,
    pub connectors: Vec<BrokerConnector<'a>>,
    pub health: ClientHealth,
    /// The most urgent of them replaces the lines of text.
    pub stranded: Vec<StrandedRoute>,
}

/// A line of text in a client's box.
pub struct ClientBoxLine {
    /// Alternative wordings, the longest first.
    pub variants: Vec<String>,
    /// Whether it is about the client's progress, and so has the colour of its state.
    pub shows_progress: bool,
}

/// What the health model says of a client.
pub struct ClientHealth {
    state: HealthState,
    /// Set if the client is blocked or falls behind. It replaces the first line.
    symptom: Option<String>,
}

impl ClientHealth {
    pub fn of(progress: Option<&TopicProgress>) -> ClientHealth {
        ClientHealth {
            state: state_of(progress),
            symptom: symptom_of(progress).map(str::to_owned),
        }
    }

    pub fn waiting(symptom: &str) -> ClientHealth {
        ClientHealth {
            state: HealthState::Waiting,
            symptom: Some(symptom.to_owned()),
        }
    }

    fn alarm_color(&self, theme: &ColorTheme) -> Option<Color32> {
        self.state
            .needs_attention()
            .then(|| health_colour(theme, self.state))
    }
}

/// The line between a client's box and one broker.
pub struct BrokerConnector<'a> {
    pub broker: BrokerId,
    /// The client's partitions that it asks this broker for, sorted; `None` if the snapshot does not say.
    pub partitions: Option<Vec<(&'a str, PartitionIndex)>>,
    pub connections: Vec<&'a ConnectionSnapshot>,
}

/// The brokers' cards with the replicas they list.
pub struct BrokerCards<'a, 'p> {
    pub layout: &'a CardsLayout,
    pub rows: &'a BTreeMap<BrokerId, Vec<ReplicaRow<'p>>>,
    pub availability: &'a AvailabilityCheck,
    pub stranded: &'a [StrandedRoute],
    pub scope: DiagramScope<'p>,
}

/// Divides the diagram between the brokers, the producers and the consumers. On klar's own cluster both sides are always
/// reserved, because clients and groups disappear for a moment when their broker dies.
pub fn diagram_columns(snapshot: &ClusterSnapshot, area: Rect) -> DiagramColumns {
    let knows_clients = SourceProfile::of(snapshot).knows_requests;
    let left = knows_clients || clients::has_any(snapshot);
    let right = knows_clients || groups::has_any(snapshot);
    DiagramColumns::new(area, snapshot.brokers.len(), left, right)
}

impl BrokerCards<'_, '_> {
    /// Draws all clients and groups that fit beside the cards.
    pub fn draw_clients(&self, ui: &Ui, view: &mut ViewContext<'_>, sides: &DiagramColumns) {
        if sides.has_groups() {
            groups::draw(ui, view, sides.groups, self);
        }
        if sides.clients.width() > 0.0 {
            clients::draw(ui, view, sides.clients, self);
        }
    }

    /// The stranded routes of one of klar's own clients.
    pub fn stranded_of(&self, client: StrandedClient) -> Vec<StrandedRoute> {
        let routes = self.stranded.iter().filter(|route| route.client == client);
        routes.cloned().collect()
    }

    /// The routes on which another client's connections are stranded while they write, or else while they read.
    pub fn stranded_on(
        &self,
        connections: &[&ConnectionSnapshot],
        writes: bool,
    ) -> Vec<StrandedRoute> {
        let routes = self.stranded.iter().filter(|route| {
            let is_on = |one: &&ConnectionSnapshot| {
                one.broker == route.broker && route.client == StrandedClient::Connection(one.id)
            };
            route.cause.is_producer() == writes && connections.iter().any(is_on)
        });
        routes.cloned().collect()
    }

    /// Offers to start a client in a column that has none. Returns true if that was clicked.
    pub fn offer_client(&self, ui: &Ui, view: &ViewContext<'_>, side: Rect, label: &str) -> bool {
        let is_offered = view.abilities.produce && !self.scope.is_presenting;
        let place = self.layout.side_boxes(side, 1).pop();
        let Some(place) = place.filter(|_| is_offered && !self.rows.is_empty()) else {
            return false;
        };
        let theme = ColorTheme::of(ui);
        let rect = Rect::from_center_size(place.center(), vec2(place.width(), size::CONTROL));
        let response = ui.interact(rect, box_id(ui, label), Sense::click());
        response.widget_info(|| WidgetInfo::labeled(Role::Button, true, label));
        let ink = if response.hovered() {
            theme.accent
        } else {
            theme.muted
        };
        klar_widgets::marks::dashed_outline(ui, rect, theme.faint);
        let centred = Align2::CENTER_CENTER;
        ui.painter()
            .text(rect.center(), centred, label, theme::small(), ink);
        widgets::focus_ring(ui, &response, rect);
        response.clicked()
    }

    /// Draws a box and its connectors into each of `places`, and a note on how many of `count` do not fit.
    pub fn draw_boxes(
        &self,
        ui: &Ui,
        view: &mut ViewContext<'_>,
        boxes: &[ClientBox<'_>],
        places: &[Rect],
        count: usize,
    ) {
        // Connectors share parts of their way, so the stranded ones are drawn last.
        for stranded in [false, true] {
            for (nth, (client_box, rect)) in boxes.iter().zip(places).enumerate() {
                let share = (nth as f32 + 1.0) / (places.len() as f32 + 1.0);
                let connectors = client_box.connectors.iter();
                for connector in
                    connectors.filter(|one| client_box.is_stranded_at(one.broker) == stranded)
                {
                    self.draw_connector(ui, view, connector, client_box, *rect, share);
                }
            }
        }
        for (client_box, rect) in boxes.iter().zip(places) {
            client_box.draw(ui, view, *rect);
        }
        let more = count.saturating_sub(boxes.len());
        if let Some(last) = places.last().filter(|_| more > 0) {
            let text = format!("and {} more", format::count(more as u64));
            let at = last.left_bottom() + vec2(0.0, space::XS);
            let muted = ColorTheme::of(ui).muted;
            ui.painter()
                .text(at, Align2::LEFT_TOP, text, theme::small(), muted);
        }
    }

    /// The points where a connector meets its broker's card; none if the card shows none of its partitions.
    fn connector_endpoints(
        &self,
        card: Rect,
        connector: &BrokerConnector<'_>,
        left: bool,
        share: f32,
    ) -> Vec<Pos2> {
        let x = if left { card.left() } else { card.right() };
        let side = || vec![pos2(x, card.top() + card.height() * share)];
        let Some(partitions) = &connector.partitions else {
            return side();
        };
        let rows = self
            .rows
            .get(&connector.broker)
            .map_or(&[][..], Vec::as_slice);
        let is_met = |row: &ReplicaRow<'_>| {
            let partition = (row.topic_name(), row.partition.index);
            partitions.binary_search(&partition).is_ok()
        };
        let met = rows.iter().enumerate().filter(|(_, row)| is_met(row));
        let met: Vec<usize> = met
            .map(|(nth, _)| nth)
            .take(MAX_CONNECTED_ROWS + 1)
            .collect();
        let fit = &self.layout.fit;
        if met.len() > MAX_CONNECTED_ROWS {
            return side();
        }
        let body = card_body(card);
        let middle = |nth: usize| fit.row_rect(body, nth).center().y;
        met.into_iter().map(|nth| pos2(x, middle(nth))).collect()
    }

    fn draw_connector(
        &self,
        ui: &Ui,
        view: &ViewContext<'_>,
        connector: &BrokerConnector<'_>,
        client: &ClientBox<'_>,
        from: Rect,
        share: f32,
    ) {
        let mut cards = view.snapshot.brokers.iter().zip(&self.layout.cards);
        let Some((broker, card)) = cards.find(|(broker, _)| broker.id == connector.broker) else {
            return;
        };
        let left = from.left() < card.left();
        let ports = self.connector_endpoints(*card, connector, left, share);
        let start = if left {
            from.right_center()
        } else {
            from.left_center()
        };

        let theme = ColorTheme::of(ui);
        let is_unreachable = view.snapshot.is_cut_off_from_clients(broker.id);
        let is_broken = !is_up(&broker.state) || is_unreachable;
        let is_stranded = client.is_stranded_at(broker.id);
        let color = match (is_broken, left) {
            (true, _) => theme.bad,
            _ if is_stranded => theme.warning,
            // The stranded connector alone explains the client's state.
            (false, true) if !client.stranded.is_empty() => theme.accent,
            (false, true) => client.health.alarm_color(theme).unwrap_or(theme.accent),
            (false, false) => theme.faint,
        };
        let width = if is_stranded {
            size::LINE_STRONG
        } else {
            size::LINE
        };
        let (stroke, detour) = (Stroke::new(width, color), self.detour(*card, left));
        let Some(trunk) = draw_bundle(ui, start, detour, &ports, stroke, is_broken) else {
            return;
        };
        if is_unreachable {
            draw_cross(ui, trunk.point_at(1.0), color);
        }
        if is_broken {
            return;
        }

        self.draw_traffic(ui, view, connector, &trunk);
        // The arrowheads show which way the records go.
        for tip in if left {
            &ports[..]
        } else {
            std::slice::from_ref(&start)
        } {
            draw_arrowhead(ui, *tip, color);
        }
    }

    /// The straight part of a connector that passes below the cards between the clients and `card`, if there are any.
    fn detour(&self, card: Rect, left: bool) -> Option<[Pos2; 2]> {
        let cards = self.layout.cards.iter();
        let row = cards.filter(|other| other.top() == card.top());
        let row = row.fold(card, |row, other| row.union(*other));
        let (outer, inner) = if left {
            (row.left(), card.left() - measure::COLUMN_GAP)
        } else {
            (row.right(), card.right() + measure::COLUMN_GAP)
        };
        // Beside a short row, the connector must still keep clear of the other rows until it reaches its own.
        let outer = if left {
            outer
        } else {
            outer.max(self.layout.gutter.right())
        };
        let y = card.bottom() + space::XS / 2.0;
        let is_behind = if left { outer < inner } else { outer > inner };
        is_behind.then(|| [pos2(outer, y), pos2(inner, y)])
    }

    /// Draws a connector's pending requests.
    fn draw_traffic(
        &self,
        ui: &Ui,
        view: &ViewContext<'_>,
        connector: &BrokerConnector<'_>,
        trunk: &LinkCurve,
    ) {
        if self.scope.is_presenting {
            return;
        }
        let pending = connector.connections.iter();
        let pending = pending.flat_map(|connection| pending_requests(view.snapshot, connection));
        for (nth, pending) in pending.take(MAX_SHOWN_REQUESTS).enumerate() {
            let arrived = pending.waits_for != WaitReason::Answer;
            let share = if arrived { 0.85 } else { 0.5 } - nth as f32 * 0.12;
            draw_request_arrow(ui, trunk, share, false, arrived);
        }
    }
}

/// Draws an arrowhead that points right.
fn draw_arrowhead(ui: &Ui, tip: Pos2, color: Color32) {
    let (back, side) = (measure::REQUEST * 1.2, measure::REQUEST * 0.7);
    let corners = vec![tip, tip + vec2(-back, side), tip - vec2(back, side)];
    ui.painter()
        .add(Shape::convex_polygon(corners, color, Stroke::NONE));
}

/// Draws a connector, which forks shortly before its endpoints if it has several. Returns the trunk that all requests
/// travel along.
fn draw_bundle(
    ui: &Ui,
    start: Pos2,
    detour: Option<[Pos2; 2]>,
    ports: &[Pos2],
    stroke: Stroke,
    is_dashed: bool,
) -> Option<LinkCurve> {
    let first = ports.first()?;
    let draw = |from: Pos2, to: Pos2| {
        let half = vec2((to.x - from.x) * 0.5, 0.0);
        let curve = LinkCurve::cubic_bezier(from, from + half, to - half, to);
        if is_dashed {
            let dash = theme::lane::DASH;
            ui.painter()
                .extend(Shape::dashed_line(&curve.points, stroke, dash, dash));
        } else {
            ui.painter().add(Shape::line(curve.points.clone(), stroke));
        }
        curve
    };
    if let Some([entry, knot]) = detour {
        for port in ports {
            draw(knot, *port);
        }
        let mut trunk = draw(start, entry);
        trunk.points.extend(draw(entry, knot).points);
        return Some(trunk);
    }
    if ports.len() == 1 {
        return Some(draw(start, *first));
    }
    let middle = ports.iter().map(|port| port.y).sum::<f32>() / ports.len() as f32;
    let before = measure::FORK_DISTANCE * (start.x - first.x).signum();
    let knot = pos2(first.x + before, middle);
    for port in ports {
        draw(knot, *port);
    }
    Some(draw(start, knot))
}

/// The requests of a connection that have no response yet.
pub fn pending_requests<'a>(
    snapshot: &'a ClusterSnapshot,
    connection: &'a ConnectionSnapshot,
) -> impl Iterator<Item = &'a InFlightRequest> {
    let by = Requester::Client(connection.id);
    let all = snapshot.in_flight.iter();
    all.filter(move |pending| pending.from == by && pending.to == connection.broker)
}

/// The widget id of a client's box.
fn box_id(ui: &Ui, client_box: &str) -> Id {
    ui.scope_id().with(("end", client_box))
}

impl ClientBox<'_> {
    fn is_stranded_at(&self, broker: BrokerId) -> bool {
        self.stranded.iter().any(|route| route.broker == broker)
    }

    /// The lines below the name, each in several wordings and with its colour.
    fn colored_lines(
        &self,
        view: &ViewContext<'_>,
        theme: &ColorTheme,
    ) -> Vec<(Vec<String>, Color32)> {
        if let Some(route) = stranded_text::most_urgent(&self.stranded) {
            let lines = stranded_text::lines(view, route).into_iter();
            return lines.map(|line| (line, theme.warning)).collect();
        }

        let ClientHealth { state, symptom } = &self.health;
        let progress = health_colour(theme, *state);
        let symptom = symptom
            .as_ref()
            .map(|symptom| (vec![symptom.clone(), state.name().to_owned()], progress));
        let lines = self.lines.iter().skip(usize::from(symptom.is_some()));
        let lines = lines.map(|line| {
            let color = if line.shows_progress {
                progress
            } else {
                theme.muted
            };
            (line.variants.clone(), color)
        });
        symptom.into_iter().chain(lines).collect()
    }

    fn draw(&self, ui: &Ui, view: &mut ViewContext<'_>, rect: Rect) {
        let theme = ColorTheme::of(ui);
        let ClientHealth { state, symptom } = &self.health;
        let mut description = self.description.clone();
        if let Some(symptom) = symptom {
            description.push_str(&format!(
                ". {}: {symptom}",
                format::capitalized(state.name())
            ));
        }
        if let Some(route) = stranded_text::most_urgent(&self.stranded) {
            description.push_str(&format!(". {}", stranded_text::describe(view, route)));
        }

        let is_selected = view.state.location.selection == self.selection;
        let response = ui.interact(rect, box_id(ui, &self.id), Sense::click());
        response.widget_info(|| {
            WidgetInfo::selected(Role::ListBoxOption, true, is_selected, &description)
        });
        if response.clicked() {
            view.state.select(self.selection.clone());
        }
        if response.double_clicked()
            && let SelectedItem::Group(group) = &self.selection
        {
            view.state.open_group(group);
        }
        let corner = CornerRadius::same(radius::CARD);
        let edge = Stroke::new(
            size::LINE,
            if is_selected {
                theme.accent
            } else if !self.stranded.is_empty() {
                theme.warning
            } else {
                self.health.alarm_color(theme).unwrap_or(theme.line)
            },
        );
        ui.painter()
            .rect(rect, corner, theme.card, edge, StrokeKind::Inside);
        widgets::focus_ring(ui, &response, rect);
        let width = rect.width() - space::M - space::XS;
        let name = widgets::elided(ui, &self.name, theme::heading(), theme.text, width);
        let mut all = vec![(name, theme.text)];
        for (variants, color) in self.colored_lines(view, theme) {
            let text = widgets::first_that_fits(ui, &variants, theme::small(), color, width);
            all.push((text, color));
        }

        let pitch = rect.height() / (all.len() as f32 + 1.0);
        for (nth, (text, color)) in all.into_iter().enumerate() {
            let middle = rect.top() + pitch * (nth as f32 + 1.0);
            let at = pos2(rect.left() + space::M, middle - text.size().y / 2.0);
            ui.painter().galley(at, text, color);
        }
        response.on_hover_text_at_pointer(description);
    }
}
