//! The cards of the user's applications that write to the topic, or read it without a group.

use std::time::Duration;

use klar_diagnosis::flow::{FlowDirection, FlowEdge, FlowGraph, state_of, symptom_of};
use klar_query::topic_events::sent_to_application;
use klar_widgets::panels::PanelEdge;
use klar_widgets::topic_diagram::scene::{ClientCard, SceneText, SceneTone, SceneWire, WireEnd};

use super::client_ids::ShownClient;
use super::inboxes;
use super::traffic::CHANGE_SHOWN_US;
use crate::context::ViewContext;

/// The cards of the applications that use the topic in this direction, other than as members of a group.
pub fn build<'a>(
    view: &mut ViewContext<'_>,
    topic: &str,
    direction: FlowDirection,
) -> Vec<(ShownClient<'a>, ClientCard)> {
    let flow = view.flow();
    let edges = application_edges(view, &flow, topic, direction);
    edges
        .into_iter()
        .map(|edge| card_of(view, &flow, edge, direction))
        .collect()
}

fn application_edges<'a>(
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
        // A script that writes one record has often exited before that record has flown.
        let has_just_written = direction == FlowDirection::Write
            && edge
                .last_active
                .is_some_and(|at| view.now.since_us(at) < CHANGE_SHOWN_US);
        !application.is_own
            && (!application.is_stopped || has_just_written)
            && edge.group.is_none()
            && health.direction_of(flow, edge) == Some(direction)
    });
    edges.collect()
}

fn card_of<'a>(
    view: &ViewContext<'_>,
    flow: &FlowGraph,
    edge: &FlowEdge,
    direction: FlowDirection,
) -> (ShownClient<'a>, ClientCard) {
    let application = &flow.applications[edge.application];
    let health = view.state.problems.health();
    let progress = health.of_edge(&application.id, direction, &flow.topics[edge.topic].name);
    let client = ShownClient::Application(application.id.clone(), direction);
    let (mut card, kind) = match direction {
        FlowDirection::Write => (
            ClientCard::producer(client.id(), &application.name),
            "your application",
        ),
        FlowDirection::Read => (
            ClientCard::consumer(client.id(), &application.name),
            "not a member of a group",
        ),
    };

    let state = state_of(progress);
    card.status = SceneText::new(view.edge_text(flow, edge), SceneTone::of_health(state));
    if state.needs_attention() {
        card.edge = PanelEdge::Warning;
    }
    let software = klar_query::flow_nodes::software_of_edge(view.snapshot, flow, edge, direction);
    let details = symptom_of(progress).into_iter().chain([kind, software]);
    card.details = details
        .map(|text| SceneText::new(text, SceneTone::Muted))
        .collect();
    let topic = &flow.topics[edge.topic].name;
    card.inbox = card.inbox.and_then(|_| {
        let fetched = sent_to_application(view.snapshot, flow, topic, &application.id);
        Some(inboxes::of_fetched(view, topic, &fetched)).filter(|inbox| !inbox.is_empty())
    });
    if application.is_stopped {
        card.edge = PanelEdge::Inactive;

        // Nothing else draws the frame in which the card goes.
        let shown_us = edge.last_active.map_or(0, |at| view.now.since_us(at));
        if view.present.is_none() && !view.snapshot.pace.paused {
            let rest = Duration::from_micros(CHANGE_SHOWN_US.saturating_sub(shown_us));
            view.ctx.request_repaint_after(rest);
        }
    }

    // A snapshot has the topics of an application, but not its partitions.
    if direction == FlowDirection::Write {
        card.wires.push(SceneWire {
            to: WireEnd::AllPartitions,
            tone: SceneTone::Muted,
        });
    }
    (client, card)
}
