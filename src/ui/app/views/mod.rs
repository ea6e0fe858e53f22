//! The views of the window's central area: the trait that they implement, and the list that registers them.

use egui::Ui;

use super::state::ViewKey;
use super::view_context::ViewContext;

pub mod armed_rules;
pub mod clients;
pub mod cluster;
mod colour_legend;
pub mod connection;
pub mod flow;
pub mod groups;
mod log_dirs;
mod partitions;
pub mod schemas;
pub mod security;
mod sort_throttle;
pub mod start;
pub mod storage;
pub mod timeline;
pub mod topics;
pub mod traffic;
pub mod transactions;

/// A view: an entry in the left navigation and the content it draws in the central area.
pub trait MainView {
    /// Identifies the view in the navigation.
    fn key(&self) -> ViewKey;

    /// Its name in the navigation.
    fn name(&self) -> &'static str;

    /// Its name for the cluster that is shown.
    fn name_for_cluster(&self, _scene: &ViewContext<'_>) -> &'static str {
        self.name()
    }

    /// The count shown beside the name in the navigation; empty if there is none.
    fn nav_count(&self, view: &ViewContext<'_>) -> String;

    /// Draws the central area.
    fn draw(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>);

    /// Stops work that is only needed while the view is visible. Called in every frame that shows another view.
    fn on_hidden(&mut self, _scene: &mut ViewContext<'_>) {}
}

/// All views, in the order of the number keys, starting at `0`. `shell::nav` arranges them in the sidebar.
pub fn all() -> Vec<Box<dyn MainView>> {
    vec![
        Box::new(start::StartView),
        Box::new(cluster::ClusterOverview::default()),
        Box::new(topics::TopicsView::default()),
        Box::new(groups::GroupsView::default()),
        Box::new(clients::ClientsView::default()),
        Box::new(storage::StorageView::default()),
        Box::new(timeline::TimelineView::default()),
        Box::new(schemas::SchemasView::default()),
        Box::new(traffic::TrafficView::default()),
        Box::new(security::SecurityView::default()),
        Box::new(flow::FlowView::default()),
    ]
}
