//! The graph of applications and topics for the shown snapshot. It is built once for all who ask.

use std::sync::{Arc, Weak};

use egui::Id;
use klar_base::ids::Time;
use klar_diagnosis::flow::FlowGraph;
use klar_model::ClusterSnapshot;

use super::ViewContext;
use super::state::MAX_GRAPH_AGE_US;

#[derive(Clone)]
struct CachedFlowGraph {
    snapshot: Weak<ClusterSnapshot>,
    /// How many connections and groups the snapshot has.
    sizes: (usize, usize),
    now: Time,
    graph: Arc<FlowGraph>,
}

impl ViewContext<'_> {
    pub fn flow(&self) -> Arc<FlowGraph> {
        self.cached_flow(|cached| cached.snapshot.as_ptr() == Arc::as_ptr(self.snapshot))
    }

    /// The graph of a snapshot of the last second, for a count that is drawn in every view.
    pub fn recent_flow(&self) -> Arc<FlowGraph> {
        self.cached_flow(|cached| cached.sizes == self.flow_sizes())
    }

    fn flow_sizes(&self) -> (usize, usize) {
        (self.snapshot.connections.len(), self.snapshot.groups.len())
    }

    fn cached_flow(&self, is_usable: impl Fn(&CachedFlowGraph) -> bool) -> Arc<FlowGraph> {
        if let Some(graph) = self.state.problems.background_graph() {
            return graph;
        }

        let id = Id::unique("flow graph");
        let is_fresh = |time: Time| time.0.abs_diff(self.now.0) < MAX_GRAPH_AGE_US;
        let cached = self.ctx.data(|data| data.get_temp::<CachedFlowGraph>(id));
        if let Some(cached) = cached
            .filter(|cached| is_fresh(cached.now))
            .filter(is_usable)
        {
            return cached.graph;
        }

        let shared = self.state.problems.graph_of(self.snapshot);
        let (graph, now) = shared
            .filter(|(_, time)| is_fresh(*time))
            .unwrap_or_else(|| (Arc::new(FlowGraph::of(self.snapshot, self.now)), self.now));
        let cached = CachedFlowGraph {
            snapshot: Arc::downgrade(self.snapshot),
            sizes: self.flow_sizes(),
            now,
            graph: Arc::clone(&graph),
        };
        self.ctx.data_mut(|data| {
            data.insert_temp(id, cached);
        });
        graph
    }
}
