//! The schema that is being written in the editor.

use klar_model::ClusterSnapshot;

use super::draft::SchemaDraft;
use crate::context::state::{UiState, ViewKey};

#[derive(Debug, Clone, Default)]
pub struct SchemaEditorState {
    /// What is typed in the editor; kept while the editor is hidden.
    pub draft: Option<SchemaDraft>,
}

/// Picks up the outcome of registering the draft.
pub fn observe(state: &mut UiState, snapshot: &ClusterSnapshot) {
    let draft = state.features.get_mut::<SchemaEditorState>().draft.as_mut();
    if let Some(sent) = draft.and_then(|draft| draft.sent.as_mut()) {
        sent.observe(snapshot);
    }
}

/// Opens the schema editor on `draft`, or on an unfinished draft that began in the same way.
pub fn edit_schema(state: &mut UiState, draft: SchemaDraft) {
    state.go_to(ViewKey::Schemas);
    state.location.shows_schema_editor = true;
    let unfinished = state.features.get_mut::<SchemaEditorState>().draft.take();
    let unfinished = unfinished.filter(|before| before.has_same_origin(&draft));
    state.features.get_mut::<SchemaEditorState>().draft = Some(unfinished.unwrap_or(draft));
}
