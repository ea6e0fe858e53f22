//! What a feature implements to be shown in the central area.

use egui::Ui;

use super::ViewContext;
use super::state::ViewKey;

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
