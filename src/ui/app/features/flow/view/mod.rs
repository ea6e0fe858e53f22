//! The Flow view: applications and topics as a graph, with rates, lag, problems and the path of a followed key.
//!
//! Guarantees: the diagram is bounded, it is laid out only when its nodes or links change, and a frame draws only what
//! is visible. No node moves within a second of a click, unless that click asked for it.

mod canvas;
mod geometry;
mod header;
mod label_row;
mod links;
mod nodes;
mod path_search;

use std::sync::Arc;

use egui::Ui;
use klar_diagnosis::flow::FlowGraph;
use klar_query::flow_nodes::{FlowNodeId, GraphIndex};
use klar_query::reported;
use klar_widgets::input::click_guard;
use klar_widgets::placeholder;

use super::diagram::{DiagramScope, FlowDiagram};
use super::state::FlowViewState;
use crate::context::ViewContext;
use crate::context::main_view::MainView;
use crate::context::state::{DialogKind, ViewKey};

#[derive(Default)]
pub struct FlowView {
    header: header::FlowHeader,
    search: path_search::PathSearch,
    canvas: canvas::FlowCanvas,
    diagram: Option<Arc<FlowDiagram>>,
    /// The nodes of the path and the selection when the diagram was built.
    preferred: Vec<GraphIndex>,
}

impl MainView for FlowView {
    fn key(&self) -> ViewKey {
        ViewKey::Flow
    }

    fn name(&self) -> &'static str {
        "Flow"
    }

    fn nav_count(&self, _view: &ViewContext<'_>) -> String {
        String::new()
    }

    fn draw(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        self.search.update(view);
        let diagram = self.current_diagram(view);
        // Rates fall to zero only if snapshots keep coming.
        let mut rates = diagram.graph.edges.iter().filter_map(|edge| edge.rate);
        view.focus.counters |= rates.any(|rate| rate > 0.0);
        self.header.draw(ui, view, &diagram, self.canvas.overflows);
        if diagram.nodes.is_empty() {
            draw_empty(ui, view);
        } else {
            self.canvas.draw(ui, view, &diagram);
        }
        mark_groups_visible(view);
        if diagram.scope != scope(view) {
            ui.ctx().request_repaint();
        }
    }

    fn on_hidden(&mut self, view: &mut ViewContext<'_>) {
        self.search.stop_if_unfollowed(view);
    }
}

impl FlowView {
    fn current_diagram(&mut self, view: &mut ViewContext<'_>) -> Arc<FlowDiagram> {
        let (graph, problems) = (view.flow(), view.problems());
        let health = view.state.problems.health();
        (view.state.location.flow_focus).take_if(|id| GraphIndex::find(&graph, id).is_none());
        let scope = scope(view);
        let preferred = preferred_nodes(view, &graph);
        let old = self.diagram.as_ref().filter(|old| old.scope == scope);
        if let Some(old) = old
            && Arc::ptr_eq(&old.graph, &graph)
            && Arc::ptr_eq(&old.problems, &problems)
            && Arc::ptr_eq(&old.progress.health, &health)
            && self.preferred == preferred
        {
            return Arc::clone(old);
        }
        let new = FlowDiagram::new(
            graph,
            health,
            problems,
            scope,
            &preferred,
            old.map(Arc::as_ref),
        );
        if let Some(old) = old
            && !Arc::ptr_eq(&old.layout, &new.layout)
            && click_guard::is_guarding(view.ctx)
        {
            return Arc::clone(old);
        }
        self.preferred = preferred;
        Arc::clone(self.diagram.insert(Arc::new(new)))
    }
}

/// The nodes that are never folded or left out: those of the followed key's path, and a selected one-off client.
fn preferred_nodes(view: &ViewContext<'_>, graph: &FlowGraph) -> Vec<GraphIndex> {
    let path = &view.state.features.get::<FlowViewState>().report.path;
    let selected = view.state.location.selection.flow_node(graph);
    let is_wanted = |id: &str| {
        matches!(&selected, Some(FlowNodeId::Application(selected)) if selected == id)
            || path.steps.iter().any(|step| step.is_written_by(id))
    };

    let topics = path
        .steps
        .iter()
        .filter_map(|step| graph.topic_index(&step.topic));
    let applications = graph.applications.iter().enumerate();
    let clients = applications.filter(|(_, client)| client.is_one_off && is_wanted(&client.id));
    let clients = clients.map(|(at, _)| GraphIndex::Application(at));
    topics.map(GraphIndex::Topic).chain(clients).collect()
}

fn scope(view: &ViewContext<'_>) -> DiagramScope {
    DiagramScope {
        focus: view.state.location.flow_focus.clone(),
        filter: view.state.location.filters.flow.clone(),
        shows_internal_topics: view.state.preferences.internal_topics,
        shows_retry_topics: view
            .state
            .features
            .get::<FlowViewState>()
            .shows_retry_topics,
        shows_stopped_clients: view
            .state
            .features
            .get::<FlowViewState>()
            .shows_stopped_clients,
    }
}

/// A remote cluster says what a group reads only when asked. The groups in view have been marked before the others.
fn mark_groups_visible(view: &mut ViewContext<'_>) {
    let groups = view.snapshot.groups.iter().map(|group| &group.group);
    let share_groups = view.snapshot.share_groups.iter().map(|group| &group.group);
    let filter = view.state.location.filters.flow.trim().to_lowercase();
    if view.profile().is_polled {
        let groups = groups.chain(share_groups);
        let wanted =
            groups.filter(|name| filter.is_empty() || name.to_lowercase().contains(&filter));
        for group in wanted.take(klar_model::MAX_VISIBLE_ROWS) {
            view.mark_group_visible(group);
        }
    }
}

fn draw_empty(ui: &mut Ui, view: &mut ViewContext<'_>) {
    if !view.state.location.filters.flow.trim().is_empty() {
        let sentence = "No application or topic matches the filter.";
        if placeholder(ui, sentence, Some("Clear the filter")) {
            view.state.location.filters.flow.clear();
        }
    } else if view.profile().is_polled {
        placeholder(ui, &reported::no_topics(view.snapshot), None);
    } else {
        let sentence = "Nothing flows yet. Your applications appear here as soon as they write or read a topic.";
        if placeholder(
            ui,
            sentence,
            view.has_snippets().then_some("Connect a client"),
        ) {
            view.state.dialog = Some(DialogKind::Connect);
        }
    }
}
