//! The state of the produce panel, and the ways to open it.

use klar_model::ProduceOne;
use klar_model::RecordSubjects;

use super::form::{ProduceForm, ProduceMode};
use crate::context::state::{FormPanel, UiState};

#[derive(Debug, Clone, Default)]
pub struct ProducePanelState {
    /// What is typed in the produce panel; kept while it is closed.
    pub form: ProduceForm,
    /// The produce panel was just opened; its first field gets the keyboard focus when it is drawn.
    pub wants_focus: bool,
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
        self.features.get_mut::<ProducePanelState>().wants_focus = true;
    }

    /// Opens the produce panel filled with this record.
    pub fn open_produce(&mut self, record: ProduceOne) {
        self.produce_form().load_record(record);
        self.produce_sent = None;
        self.show_produce_panel();
    }

    /// Opens the produce panel filled with a record whose key or value is JSON, to be encoded with these subjects.
    pub fn open_produce_encoded(&mut self, record: ProduceOne, subjects: RecordSubjects) {
        self.open_produce(record);
        self.produce_form().load_subjects(subjects);
    }
}
