//! The views of the window's central area: the trait that they implement, and the list that registers them.

use egui::Ui;

use crate::context::ViewContext;
use crate::context::main_view::MainView;
use crate::context::state::ViewKey;
use crate::features::{
    clients, cluster, flow, groups, schemas, security, start, storage, timeline, topics, traffic,
};

/// All views, in the order of the number keys, starting at `0`. `shell::nav` arranges them in the sidebar.
pub fn all() -> Vec<Box<dyn MainView>> {
    vec![
        Box::new(start::view::StartView),
        Box::new(cluster::view::ClusterOverview::default()),
        Box::new(topics::view::TopicsView::default()),
        Box::new(groups::view::GroupsView::default()),
        Box::new(clients::view::ClientsView::default()),
        Box::new(storage::view::StorageView::default()),
        Box::new(timeline::view::TimelineView::default()),
        Box::new(schemas::view::SchemasView::default()),
        Box::new(traffic::view::TrafficView::default()),
        Box::new(security::view::SecurityView::default()),
        Box::new(flow::view::FlowView::default()),
    ]
}
