//! The views in the middle of the window, all with the same interface, and the one list that registers them.

use egui::Ui;

use super::scene::Scene;
use super::state::ViewKey;

pub mod clients;
pub mod cluster;
pub mod connection;
pub mod groups;
mod log_dirs;
mod ordering;
mod partitions;
pub mod start;
pub mod storage;
pub mod timeline;
pub mod topics;
pub mod transactions;

/// One view: a row in the left navigation and what it draws in the middle.
pub trait View {
    /// Its place in the navigation.
    fn key(&self) -> ViewKey;

    /// Its name in the navigation.
    fn name(&self) -> &'static str;

    /// Its name for the cluster that is shown.
    fn name_in(&self, _scene: &Scene<'_>) -> &'static str {
        self.name()
    }

    /// The live number beside the name; empty for none.
    fn live(&self, scene: &Scene<'_>) -> String;

    /// Draws the middle.
    fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>);

    /// Ends what runs only for eyes. Called in every frame that shows another view.
    fn hidden(&mut self, _scene: &mut Scene<'_>) {}
}

/// Every view that exists, in the order of the navigation and of the keys from `0` on.
pub fn all() -> Vec<Box<dyn View>> {
    vec![
        Box::new(start::Start),
        Box::new(cluster::Cluster::default()),
        Box::new(topics::Topics::default()),
        Box::new(groups::Groups::default()),
        Box::new(clients::Clients::default()),
        Box::new(storage::Storage::default()),
        Box::new(timeline::Timeline::default()),
    ]
}
