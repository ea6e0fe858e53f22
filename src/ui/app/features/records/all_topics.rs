//! The search of all topics, which follows an order id or a trace id through a system.
//!
//! It reads every record of the cluster, so it starts only on `Enter`, and ends when its page is closed.

use egui::{Align, Layout, Ui};
use klar_model::{BrowseState, RecordPart, TopicFormats};
use klar_widgets::theme::records::WIDE_TABLE;
use klar_widgets::{button, placeholder, title};

use super::state::RecordBrowserState;
use super::table::RecordTable;
use crate::components::record_search::{RecordSearch, draw_replay_notice};
use crate::context::ViewContext;
use crate::context::main_view::CoveringPage;
use crate::context::record_search::{
    BrowseStart, RecordColumn, RecordSearchOptions, RecordSort, query,
};

#[derive(Default)]
pub struct AllTopicsPage {
    search: RecordSearch,
    table: RecordTable,
    sort: Option<RecordSort>,
    is_open: bool,
}

impl AllTopicsPage {
    /// Draws the page into the rest of the space.
    pub fn draw(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        ui.horizontal(|ui| {
            title(ui, "Find in all topics");
            ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
                if button(ui, "Close").clicked() {
                    view.state.location.shows_all_topics = false;
                }
            });
        });
        if draw_replay_notice(ui, view) {
            return;
        }
        let was_open = std::mem::replace(&mut self.is_open, true);
        match view
            .state
            .features
            .get_mut::<RecordBrowserState>()
            .all_topics_filter
            .take()
        {
            Some(filter) => {
                self.search.set_filter(filter);
                self.search.restart();
            }
            None => view.state.keyboard.focus_filter |= !was_open,
        }
        let hint = "An id, any other text, a /regex/ or an expression";
        let known = self.table.fields().paths();
        self.search.draw_filter(ui, view, hint, known, false);
        if self.search.filter().is_empty() {
            let sentence = "Enter an order id or a trace id to see its records in all topics, oldest first. Internal topics are not searched.";
            self.search.stop(view);
            self.search.draw_status(ui, view, false, |_, _| {});
            placeholder(ui, sentence, None);
            return;
        }
        self.draw_results(ui, view);
    }

    fn draw_results(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        let options = RecordSearchOptions {
            start: BrowseStart::Earliest,
            ..RecordSearchOptions::default()
        };
        let query = query("", &options, self.search.filter(), view.wall_time().as_ms());
        if query.is_ok_and(|query| self.search.update(view, query, TopicFormats::default())) {
            self.table.on_new_search();
        }
        self.search.draw_status(ui, view, false, |_, _| {});
        let Some(results) = self.search.results() else {
            return;
        };
        if results.rows.is_empty() && results.state == BrowseState::Complete {
            placeholder(ui, "No record in any topic matches.", None);
        }
        let columns = [
            RecordColumn::Topic,
            RecordColumn::whole(RecordPart::Value),
            RecordColumn::whole(RecordPart::Key),
            RecordColumn::Offset,
        ];
        // In a narrow window the value needs the offset's space.
        let count = columns.len() - usize::from(ui.available_width() < WIDE_TABLE);
        self.table.observe(&results);
        self.table
            .draw(ui, view, Some(&columns[..count]), &mut self.sort);
    }

    /// Ends and forgets the search. Call in every frame in which the page is closed.
    pub fn close(&mut self, view: &mut ViewContext<'_>) {
        if self.is_open {
            self.search.stop(view);
            *self = AllTopicsPage::default();
        }
    }
}

impl CoveringPage for AllTopicsPage {
    fn draw_if_open(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>) -> bool {
        let filter = std::mem::take(&mut view.state.location.filters.all_topics);
        if !view.state.location.shows_all_topics {
            self.close(view);
            return false;
        }

        self.search.adopt_filter(filter);
        self.draw(ui, view);
        view.state.location.filters.all_topics = self.search.filter().to_owned();
        true
    }
}
