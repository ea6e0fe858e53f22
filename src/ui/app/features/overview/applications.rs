//! The cards of the user's applications that write to the topic, or read it without a group.

use egui::{Rect, Ui};
use klar_diagnosis::flow::{FlowDirection, FlowEdge, FlowGraph, state_of, symptom_of};
use klar_widgets::health::health_colour;
use klar_widgets::panels::PanelEdge;
use klar_widgets::theme::ColorTheme;

use super::cards::ClientCard;
use crate::context::ViewContext;
use crate::context::state::SelectedItem;

/// The running applications that use the topic in this direction, other than as members of a group.
pub fn application_edges<'a>(
    view: &ViewContext<'_>,
    flow: &'a FlowGraph,
    topic: &str,
    direction: FlowDirection,
) -> Vec<&'a FlowEdge> {
    let health = view.state.problems.health();
    let edges = flow
        .topic_index(topic)
        .into_iter()
        .flat_map(|index| flow.edges_of_topic(index));
    let edges = edges.filter(|edge| {
        let application = &flow.applications[edge.application];
        !application.is_own
            && !application.is_stopped
            && edge.group.is_none()
            && health.direction_of(flow, edge) == Some(direction)
    });
    edges.collect()
}

pub fn draw_application(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    flow: &FlowGraph,
    edge: &FlowEdge,
    rect: Rect,
) {
    let application = &flow.applications[edge.application];
    let health = view.state.problems.health();
    let direction = health.direction_of(flow, edge).unwrap_or(edge.direction);
    let progress = health.of_edge(&application.id, direction, &flow.topics[edge.topic].name);
    let kind = match direction {
        FlowDirection::Write => "your application",
        FlowDirection::Read => "reads without a group",
    };

    let state = state_of(progress);
    let details = symptom_of(progress)
        .into_iter()
        .chain([kind, &application.software]);
    let card = ClientCard {
        name: &application.name,
        status: (
            view.edge_text(flow, edge),
            health_colour(ColorTheme::of(ui), state),
        ),
        details: details.map(str::to_owned).collect(),
        records: Vec::new(),
        edge: if state.needs_attention() {
            PanelEdge::Warning
        } else {
            PanelEdge::Plain
        },
        item: SelectedItem::Application(application.id.clone()),
        has_buttons: false,
    };
    card.draw(ui, view, rect);
}
