//! The Groups view: the list of groups, a consumer group's page with its assignment, its offsets and its
//! rebalances, and a share group's page.
//!
//! Guarantees: a frame's cost depends on what is visible, not on how many groups or partitions there are.

mod assignment;
mod lag_chart;
mod list;
mod matrix;
mod matrix_layout;
mod offsets;
mod ownership_bands;
pub mod page;
mod rebalances;

use egui::Ui;
use klar_model::FactKind;
use klar_query::any_group::AnyGroup;
use klar_query::{format, reported};

use crate::context::ViewContext;
use crate::context::main_view::MainView;
use crate::context::state::ViewKey;
use crate::features::share_groups;

#[derive(Default)]
pub struct GroupsView {
    list: list::GroupList,
    share_page: share_groups::page::ShareGroupPage,
}

impl MainView for GroupsView {
    fn key(&self) -> ViewKey {
        ViewKey::Groups
    }

    fn name(&self) -> &'static str {
        "Groups"
    }

    fn nav_count(&self, view: &ViewContext<'_>) -> String {
        let count = AnyGroup::count(view.snapshot);
        if count == 0 && reported::withheld_reason(view.snapshot, FactKind::Groups).is_some() {
            return String::new();
        }
        format::count(count as u64)
    }

    fn draw(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        let open = view.state.open_group.clone();
        let snapshot = view.snapshot;
        if let Some(group) = open.as_ref().and_then(|name| snapshot.share_group(name)) {
            return self.share_page.draw(ui, view, group);
        }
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
