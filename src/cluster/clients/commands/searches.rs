//! Starts, controls and replaces the search of each slot.

use klar_base::ids::Time;
use klar_model::SearchAction::{Continue, Pause, Stop};
use klar_model::{CommandId, Failure, SearchSlot};
use klar_runtime::administration_client_ids as client_ids;

use super::{BrowseCommand, CommandRunner};
use crate::clients::browse::{RecordBrowser, SearchPlan};
use crate::clients::connections::{OwnClientId, client_config};
use crate::command_result::CommandResult;

pub struct ActiveSearch {
    pub client: OwnClientId,
    pub browser: RecordBrowser,
}

impl CommandRunner {
    pub(super) fn run_on_browser(
        &mut self,
        now: Time,
        id: CommandId,
        slot: SearchSlot,
        command: BrowseCommand,
    ) {
        let result = match (command, self.searches.get_mut(&slot)) {
            (BrowseCommand::Start(plan), Some(search))
                if search.browser.is_resumed_by(&plan.request) =>
            {
                Ok(plan.sentence())
            }
            (BrowseCommand::Start(plan), _) => {
                let sentence = plan.sentence();
                self.browse(now, slot, plan).map(|()| sentence)
            }
            (BrowseCommand::Control(Continue), Some(search)) => {
                search.browser.resume(now);
                Ok("Resumed reading.".to_owned())
            }
            (BrowseCommand::Control(Pause), Some(search)) => {
                search.browser.pause();
                Ok("Paused.".to_owned())
            }
            (BrowseCommand::Control(Continue | Pause), None) => Err(Failure {
                name: "NOT_READING".into(),
                what: "no topic is being read".into(),
                what_to_do: "Open a topic's records first.".into(),
            }),
            (BrowseCommand::Control(Stop), _) => {
                self.close_search(slot);
                Ok("Stopped reading.".to_owned())
            }
        };

        self.results.push(match result {
            Ok(sentence) => CommandResult::done(id, sentence),
            Err(failure) => CommandResult::failed(id, failure),
        });
        self.pump_search(now, slot);
    }

    /// Replaces the search of a slot. Call [`CommandRunner::pump_search`] next.
    pub(super) fn browse(
        &mut self,
        now: Time,
        slot: SearchSlot,
        plan: SearchPlan,
    ) -> Result<(), Failure> {
        let links = client_config(&self.bootstrap, client_ids::BROWSE);
        let topic = plan.request.query.topic.clone();
        let browser = match self.kept_searches.take(now, &plan, &links) {
            Some(kept) => kept,
            None => {
                let before = self.searches.get(&slot).map(|search| &search.browser);
                let before = before.filter(|before| before.is_switched_by(&plan.request));
                let mut browser = RecordBrowser::new(now, plan, links)?;
                if let Some(before) = before {
                    browser.take_over(before);
                }
                browser
            }
        };

        let replaced = self.close_search(slot);
        if slot == SearchSlot::Table {
            self.kept_searches.on_replaced(replaced, &topic);
        }

        self.browse_id += 1;
        let client = OwnClientId::Browse(self.browse_id);
        self.searches.insert(slot, ActiveSearch { client, browser });
        self.changed = true;
        Ok(())
    }

    pub(super) fn pump_search(&mut self, now: Time, slot: SearchSlot) {
        if let Some(search) = self.searches.get(&slot) {
            self.pump(now, search.client);
        }
    }

    pub(super) fn browser(&mut self, client: OwnClientId) -> Option<&mut RecordBrowser> {
        let mut searches = self.searches.values_mut();
        Some(&mut searches.find(|search| search.client == client)?.browser)
    }

    fn close_search(&mut self, slot: SearchSlot) -> Option<RecordBrowser> {
        let search = self.searches.remove(&slot)?;
        self.connections.close_client(search.client);
        Some(search.browser)
    }
}
