//! Topics: the list of all, and one topic's page with its log lanes, records, segments and settings.
//!
//! Guarantees: what a frame costs depends on what is visible, not on how many topics or records there
//! are. Asks pictures only for the records that are drawn.

use egui::Ui;
pub use page::stepped;

use super::View;
use crate::scene::Scene;
use crate::state::ViewKey;

mod cleaning;
mod config;
mod list;
mod log;
mod log_legend;
mod log_tooltip;
mod log_transactions;
mod page;
mod records;
mod seen_by;
mod segments;
mod transactions;

/// The Topics view.
#[derive(Default)]
pub struct Topics {
    list: list::TopicList,
    page: page::TopicPage,
}

impl View for Topics {
    fn key(&self) -> ViewKey {
        ViewKey::Topics
    }

    fn name(&self) -> &'static str {
        "Topics"
    }

    fn live(&self, scene: &Scene<'_>) -> String {
        if scene.remote().is_some_and(|remote| remote.listed.is_none()) {
            return String::new();
        }
        let internal = scene.state.remembered.internal_topics;
        let shown = if internal {
            scene.picture.topics.len()
        } else {
            scene.census().topics
        };
        crate::format::count(shown as u64)
    }

    fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let open = scene.state.open_topic.clone();
        match open.as_deref().and_then(|name| scene.topic(name)) {
            Some(topic) => self.page.draw(ui, scene, &topic),
            None => {
                // A topic deleted while its page was open leaves its list entry's place. In the past it may not have
                // been there yet: its page waits for the way back.
                if scene.present.is_none() {
                    scene.state.open_topic = None;
                    self.page.close(scene);
                }
                self.list.draw(ui, scene);
            }
        }
    }

    fn hidden(&mut self, scene: &mut Scene<'_>) {
        self.page.hidden(scene);
    }
}
