//! Connects the clients that decode records to the rest of the cluster: the labeller to the snapshots' lanes, and both
//! the labeller and the search to the schemas.

use std::sync::Arc;

use klar_base::ids::Time;
use klar_model::{
    ClusterSnapshot, CommandId, Failure, LabelRequest, MAX_LABELLED_TOPICS, TopicLabels,
};
use klar_runtime::administration_client_ids as client_ids;

use super::CommandRunner;
use crate::clients::browse::SearchPlan;
use crate::clients::connections::{OwnClientId, client_config};
use crate::clients::labels::RecordLabeller;
use crate::clients::registry_client::SchemaService;
use crate::command_result::CommandResult;

impl CommandRunner {
    pub(super) fn set_label_requests(
        &mut self,
        id: CommandId,
        requests: Vec<LabelRequest>,
    ) -> CommandResult {
        if requests.len() > MAX_LABELLED_TOPICS {
            let failure = Failure {
                name: "TOO_MANY_TOPICS".into(),
                what: format!("at most {MAX_LABELLED_TOPICS} topics can be labelled at a time"),
                what_to_do: "Name fewer topics.".into(),
            };
            return CommandResult::failed(id, failure);
        }
        if requests.is_empty() {
            self.connections
                .close_client(OwnClientId::Labels(self.labeller_id));
            self.labeller = None;
            self.labeller_id += 1;
            return CommandResult::done(id, "Stopped labelling records.");
        }
        let links = client_config(&self.bootstrap, client_ids::BROWSE);
        let labeller = self
            .labeller
            .get_or_insert_with(|| RecordLabeller::new(links));
        labeller.set_requests(requests);
        CommandResult::done(id, "Labelling records.")
    }

    /// Returns the labels for a snapshot's lanes, and starts to read the records that have none yet.
    pub fn label_lanes(&mut self, now: Time, snapshot: &ClusterSnapshot) -> Vec<Arc<TopicLabels>> {
        let Some(labeller) = &mut self.labeller else {
            return Vec::new();
        };
        let labels = labeller.follow_lanes(now, snapshot);
        self.execute_actions(now, OwnClientId::Labels(self.labeller_id));
        labels
    }

    /// Gives the search and the labeller the schemas that they are waiting for, as far as they are known.
    pub fn supply_schemas(&mut self, now: Time, schemas: &mut SchemaService) {
        let are_stale = schemas.take_decoders_are_stale();
        if let Some(labeller) = self.labeller.as_mut().filter(|_| are_stale) {
            labeller.renew_decoders();
            self.changed = true;
        }
        while let Some(labeller) = &mut self.labeller
            && let Some(schema) = labeller
                .needed_schema()
                .and_then(|query| schemas.look_up(query))
        {
            labeller.provide_schema(schema);
            self.pump(now, OwnClientId::Labels(self.labeller_id));
        }
        if are_stale
            && let Some(browser) = &mut self.browser
            && let Some(query) = browser.renew_decoder(schemas.formats())
        {
            // The filter was already parsed once, so this cannot fail.
            let _ = self.browse(now, SearchPlan::decoded(query, schemas.formats(), None));
        }
        if let Some(browser) = &mut self.browser {
            browser.share_keys(&mut schemas.keys);
        }
        while let Some(browser) = &mut self.browser
            && let Some(schema) = browser
                .needed_schema()
                .and_then(|query| schemas.look_up(query))
        {
            browser.provide_schema(schema);
            self.pump(now, OwnClientId::Browse(self.browse_id));
        }
    }
}
