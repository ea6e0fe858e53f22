//! The Groups view: the list of consumer groups, and a group's page with its assignment, its offsets and its
//! rebalances.
//!
//! Guarantees: a frame's cost depends on what is visible, not on how many groups or partitions there are.

use egui::Ui;
use klar_inspect::FactKind;

use super::MainView;
use crate::format;
use crate::query::reported;
use crate::state::ViewKey;
use crate::view_context::ViewContext;

mod assignment;
mod lag_chart;
mod list;
mod matrix;
mod matrix_layout;
mod offsets;
mod ownership_bands;
mod page;
mod rebalances;

pub use list::lag_color;

#[derive(Default)]
pub struct GroupsView {
    list: list::GroupList,
}

impl MainView for GroupsView {
    fn key(&self) -> ViewKey {
        ViewKey::Groups
    }

    fn name(&self) -> &'static str {
        "Groups"
    }

    fn nav_count(&self, view: &ViewContext<'_>) -> String {
        if view.snapshot.groups.is_empty()
            && reported::withheld_reason(view.snapshot, FactKind::Groups).is_some()
        {
            return String::new();
        }
        format::count(view.snapshot.groups.len() as u64)
    }

    fn draw(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        let open = view.state.open_group.clone();
        match open.and_then(|name| view.snapshot.group(&name).cloned()) {
            Some(group) => page::draw(ui, view, &group),
            None => {
                // If the open group was deleted, go back to the list.
                if view.present.is_none() {
                    view.state.open_group = None;
                }
                self.list.draw(ui, view);
            }
        }
    }
}
