//! What the window keeps about the schema registry: the open subject, a schema that is being written, and which topics
//! were seen to use which subjects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use klar_model::{
    BrowseSnapshot, ClusterSnapshot, DecodedRecord, ProduceOne, RecordPart, RecordSubjects,
};

use super::draft::SchemaDraft;
use crate::context::sent_command::SentCommand;
use crate::context::state::{UiState, ViewKey};

impl UiState {
    /// Opens the schema editor on `draft`, or on an unfinished draft that began in the same way.
    pub fn edit_schema(&mut self, draft: SchemaDraft) {
        self.go_to(ViewKey::Schemas);
        self.schemas.shows_editor = true;
        let unfinished = self.schemas.draft.take();
        let unfinished = unfinished.filter(|before| before.has_same_origin(&draft));
        self.schemas.draft = Some(unfinished.unwrap_or(draft));
    }
}
