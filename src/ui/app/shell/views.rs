//! The views of the window's central area: the trait that they implement, and the list that registers them.

use egui::Ui;

use crate::context::ViewContext;
use crate::context::state::ViewKey;
use crate::features::{
    clients, cluster, flow, groups, schemas, security, start, storage, timeline, topics, traffic,
};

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
