//! What each topic's records are coloured by, and the labels that the window asks the cluster for.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_base::ids::ProducerId;
use klar_diagnosis::flow::FlowGraph;
use klar_model::{
    AttributeValue, ClusterSnapshot, Command, CommandId, LabelRequest, MAX_LABELLED_TOPICS,
    RecordAttribute, RecordLabel, SnapshotFocus, TopicLabels,
};
use klar_query::key_colours::MAX_COUNTED_ROWS;
use klar_query::value_colours::{ColourChoice, ValuePalette, label_of_row};

use super::{TopicTab, UiState, ViewKey};

#[derive(Debug, Clone, Default)]
pub struct RecordColoursState {
    /// The topic whose menu of colour choices was drawn in this frame.
    pub open_menu: Option<String>,
    sent_requests: Vec<LabelRequest>,
    /// The snapshot whose labels the palettes have.
    observed: Option<Arc<ClusterSnapshot>>,
}

impl UiState {
    /// What the user has chosen to colour a topic by. Lessons are about keys, and the past has no labels.
    pub fn colour_choice(&self, topic: &str) -> Option<&ColourChoice> {
        let saved = self.preferences.topics.get(topic)?.colours.as_ref();
        saved.filter(|_| self.can_choose_colours())
    }

    pub fn can_choose_colours(&self) -> bool {
        self.playback.is_none() && !self.lesson.is_running
    }

    /// Colours a topic's records by an attribute, or by their keys.
    pub fn colour_by(&mut self, topic: &str, attribute: Option<RecordAttribute>) {
        if self.colour_choice(topic).map(|choice| &choice.attribute) != attribute.as_ref() {
            self.save_colours(topic, attribute.map(ColourChoice::new));
        }
    }

    fn save_colours(&mut self, topic: &str, colours: Option<ColourChoice>) {
        let mut options = self.topic_options(topic);
        options.colours = colours;
        self.set_topic_options(topic, options);
    }

    /// Whether [`UiState::observe_colours`] needs the applications' names.
    pub fn colours_by_producer(&self) -> bool {
        let mut requests = self.record_colours.sent_requests.iter();
        requests.any(|(_, attribute)| *attribute == Some(RecordAttribute::Producer))
    }

    /// Gives colours to the keys and values in view. A search outlives its tab, but counts only while that is shown.
    pub fn observe_colours(&mut self, snapshot: &Arc<ClusterSnapshot>, flow: Option<&FlowGraph>) {
        let shows_search =
            self.location.view == ViewKey::Topics && self.tab() == Some(TopicTab::Records);
        self.observe_values(snapshot, shows_search, flow);
        let is_lesson = self.lesson.is_running;
        self.key_palette.set_colours_unique_keys(is_lesson);
        if shows_search {
            self.key_palette.observe(snapshot);
        } else {
            self.key_palette.observe_without_search(snapshot);
        }
    }

    fn observe_values(
        &mut self,
        snapshot: &Arc<ClusterSnapshot>,
        shows_search: bool,
        flow: Option<&FlowGraph>,
    ) {
        let search = snapshot.browse.as_ref().filter(|_| shows_search);
        let lanes = snapshot.lanes.iter().map(|lane| &lane.topic);
        let topics = lanes.chain(search.map(|search| &search.query.topic));
        let chosen: BTreeMap<&String, ColourChoice> = topics
            .filter_map(|topic| Some((topic, self.colour_choice(topic)?.clone())))
            .collect();
        let observed = self.record_colours.observed.take();
        let is_same = observed.is_some_and(|observed| Arc::ptr_eq(&observed, snapshot));
        self.record_colours.observed = (!chosen.is_empty()).then(|| Arc::clone(snapshot));
        let mut palettes = BTreeMap::new();
        for (topic, choice) in chosen {
            let kept = self.key_palette.values_of_mut(topic);
            let kept = kept.filter(|kept| kept.choice == choice);
            let is_current = is_same && kept.is_some();
            let empty = ValuePalette::new(choice.clone());
            let mut palette = match kept {
                Some(kept) => std::mem::replace(kept, empty),
                None => empty,
            };
            if !is_current {
                let mut all = snapshot.record_labels.iter();
                let read = all.find(|labels| {
                    labels.topic == *topic && labels.attribute.as_ref() == Some(&choice.attribute)
                });
                let labels = match search {
                    Some(search) if search.query.topic == *topic => {
                        let rows = search.rows.iter().take(MAX_COUNTED_ROWS);
                        let rows = rows.filter_map(|row| label_of_row(&choice.attribute, row));
                        let mut labels: Vec<_> = rows.collect();
                        labels.sort_by_key(|label| (label.partition, label.offset));
                        labels
                    }
                    _ => read.map_or_else(Vec::new, |read| with_producer_names(read, flow)),
                };
                palette.observe(labels);
            }
            if palette.choice != choice {
                self.save_colours(topic, Some(palette.choice.clone()));
            }
            palettes.insert(topic.clone(), palette);
        }
        self.key_palette.set_values(palettes);
    }

    /// Asks for the labels of the topics whose lanes were drawn, if that has changed. Call after each frame.
    pub fn send_label_requests(
        &mut self,
        focus: &SnapshotFocus,
        send: impl FnOnce(Command) -> Option<CommandId>,
    ) {
        let open_menu = self.record_colours.open_menu.take();
        let wanted = focus.lanes.iter().filter_map(|lanes| {
            let choice = self.colour_choice(&lanes.topic);
            let attribute = choice.map(|choice| choice.attribute.clone());
            let is_wanted = attribute.is_some() || open_menu.as_ref() == Some(&lanes.topic);
            is_wanted.then(|| (lanes.topic.clone(), attribute))
        });
        let topics: Vec<LabelRequest> = wanted.take(MAX_LABELLED_TOPICS).collect();
        let sent = &mut self.record_colours.sent_requests;
        if topics != *sent
            && send(Command::LabelRecords {
                topics: topics.clone(),
            })
            .is_some()
        {
            *sent = topics;
        }
    }
}

/// Replaces producer ids with the names of their applications, which stay the same when those restart.
fn with_producer_names(read: &TopicLabels, flow: Option<&FlowGraph>) -> Vec<RecordLabel> {
    let mut labels = read.records.clone();
    if read.attribute != Some(RecordAttribute::Producer) {
        return labels;
    }
    let mut names: BTreeMap<Option<i64>, Option<AttributeValue>> = BTreeMap::new();
    for label in &mut labels {
        let id = label.value.as_ref().and_then(|id| id.text.parse().ok());
        let name = names.entry(id).or_insert_with(|| {
            let application = flow.and_then(|flow| {
                let index =
                    flow.producer_of(&read.topic, id.map_or(ProducerId::NONE, ProducerId))?;
                Some(flow.applications.get(index)?.name.clone())
            });
            let name = application.or(id.map(|id| format!("producer id {id}")));
            name.as_deref().map(AttributeValue::of_text)
        });
        label.value.clone_from(name);
    }
    labels
}
