//! The state of the produce panel, and the ways to open it.

use super::editor::ValueEditor;
use super::form::{ProduceForm, ProduceMode};
use crate::context::record_copy::RecordCopy;
use crate::context::sent_command::SentCommand;
use crate::context::state::{FormPanel, UiState};

/// The most unsent edits that are kept after other records have replaced them in the panel.
pub const MAX_UNSENT_EDITS: usize = 8;

/// What a button or shortcut asks for. It is carried out after the frame's typing has reached the form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EditorRequest {
    Send,
    Save,
    Format,
}

/// Whether the cluster has what the user typed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum EditStatus {
    #[default]
    Clean,
    Unsent,
    Sending,
}

#[derive(Debug, Clone, Default)]
pub struct ProducePanelState {
    /// What is typed in the produce panel; kept while it is closed.
    pub form: ProduceForm,
    /// The produce panel was just opened; its first field gets the keyboard focus when it is drawn.
    pub wants_focus: bool,
    pub(super) editor: ValueEditor,
    pub(super) request: Option<EditorRequest>,
    /// Whether the request is from an earlier frame, and waits for the check of a large value.
    pub(super) is_request_waiting: bool,
    pub(super) status: EditStatus,
    /// Oldest first.
    pub(super) unsent_edits: Vec<ProduceForm>,
    /// Whether the user has expanded or shrunk the panel since it was opened.
    pub(super) is_expanded: Option<bool>,
    /// The height of the form without the value's text, when it was last drawn.
    pub(super) fields_height: f32,
}

impl ProducePanelState {
    pub(super) fn observe(&mut self, sent: Option<&SentCommand>) {
        if self.is_written(sent) {
            self.status = EditStatus::Clean;
        }
    }

    fn is_written(&self, sent: Option<&SentCommand>) -> bool {
        self.status == EditStatus::Sending
            && sent.is_some_and(|sent| matches!(sent.result, Some(Ok(_))))
    }

    /// The topic of the newest edit that the cluster does not have.
    pub(crate) fn unsent_topic(&self, sent: Option<&SentCommand>) -> Option<&str> {
        let is_unsent = self.status != EditStatus::Clean && !self.is_written(sent);
        let form = is_unsent
            .then_some(&self.form)
            .or(self.unsent_edits.last())?;
        Some(&form.topic)
    }

    /// Prepares for another record in the form, and keeps the present one if it has an unsent edit.
    pub(super) fn set_aside(&mut self, sent: Option<&SentCommand>) {
        self.observe(sent);
        self.editor = ValueEditor::default();

        if std::mem::take(&mut self.status) != EditStatus::Clean {
            if self.unsent_edits.len() == MAX_UNSENT_EDITS {
                self.unsent_edits.remove(0);
            }
            self.unsent_edits.push(self.form.clone());
        }
    }
}

impl UiState {
    /// Opens the produce panel on the topic that is open or selected, with what is typed in it.
    pub fn open_produce_panel(&mut self) {
        let topic = self
            .location
            .open_topic
            .as_deref()
            .or(self.location.selection.topic());
        match topic.map(str::to_owned) {
            Some(topic) => self.produce_into(&topic),
            None => self.show_produce_panel(),
        }
    }

    /// Opens the produce panel on this topic, with what is typed in it.
    pub fn produce_into(&mut self, topic: &str) {
        if self.produce_form().topic != topic {
            self.features
                .get_mut::<ProducePanelState>()
                .set_aside(self.produce_sent.as_ref());
            // The outcome is that of another topic. One that is still awaited may be a failure.
            self.produce_sent.take_if(|sent| !sent.is_pending());
        }

        self.produce_form().set_topic(topic);
        self.show_produce_panel();
    }

    /// Opens the produce panel for a stream of records in transactions.
    pub fn write_in_transactions(&mut self, topic: Option<&str>) {
        match topic {
            Some(topic) => self.produce_into(topic),
            None => self.open_produce_panel(),
        }
        self.produce_form().mode = ProduceMode::AtRate;
        self.produce_form().transactions.enabled = true;
    }

    fn produce_form(&mut self) -> &mut ProduceForm {
        &mut self.features.get_mut::<ProducePanelState>().form
    }

    fn show_produce_panel(&mut self) {
        self.show_form(FormPanel::Produce);
        let panel = self.features.get_mut::<ProducePanelState>();
        (panel.wants_focus, panel.request, panel.is_expanded) = (true, None, None);
    }

    /// Opens the produce panel on a copy of a record, or on a saved one.
    pub fn open_produce_copy(&mut self, copy: RecordCopy) {
        let panel = self.features.get_mut::<ProducePanelState>();
        panel.set_aside(self.produce_sent.take().as_ref());
        panel.form.load_record(copy);
        self.show_produce_panel();
    }
}
