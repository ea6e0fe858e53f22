//! Groups: the list of all consumer groups, and one group's page with who reads what, each reader's progress, and when it
//! rebalanced.
//!
//! Guarantees: a frame's cost depends on what is visible, not on how many groups or partitions there are.

use egui::Ui;
use klar_inspect::Fact;

use super::View;
use crate::format;
use crate::query::reported;
use crate::scene::Scene;
use crate::state::ViewKey;

mod assignment;
mod bands;
mod lag_chart;
mod list;
mod matrix;
mod offsets;
mod page;
mod rebalances;

pub use list::lag_ink;

/// The Groups view.
#[derive(Default)]
pub struct Groups {
    list: list::GroupList,
}

impl View for Groups {
    fn key(&self) -> ViewKey {
        ViewKey::Groups
    }

    fn name(&self) -> &'static str {
        "Groups"
    }

    fn live(&self, scene: &Scene<'_>) -> String {
        if scene.picture.groups.is_empty()
            && reported::absent(scene.picture, Fact::Groups).is_some()
        {
            return String::new();
        }
        format::count(scene.picture.groups.len() as u64)
    }

    fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let open = scene.state.open_group.clone();
        match open.and_then(|name| scene.picture.group(&name).cloned()) {
            Some(group) => page::draw(ui, scene, &group),
            None => {
                // A group deleted while its page was open leaves its place to the list.
                if scene.present.is_none() {
                    scene.state.open_group = None;
                }
                self.list.draw(ui, scene);
            }
        }
    }
}
