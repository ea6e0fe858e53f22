//! The Timeline view's filters: kinds of events as chips, and one subject.

use std::collections::BTreeSet;

use egui::{ComboBox, Role, Ui, WidgetInfo};
use klar_diagnosis::{EventFilter, EventSubject};
use klar_model::{ClusterSnapshot, EventCategory};
use klar_query::{format, reported};
use klar_widgets as widgets;
use klar_widgets::theme::{size, space};

use super::FilteredEvents;
use crate::context::ViewContext;

const MAX_LISTED_SUBJECTS: usize = 200;

/// Draws a chip for each event group with its event count, and one for events about internal topics.
pub fn draw_group_chips(ui: &mut Ui, view: &mut ViewContext<'_>, current: &FilteredEvents) {
    let internal = &mut view.state.preferences.internal_topics;
    let filter = &mut view.state.location.filters.timeline;
    ui.horizontal_wrapped(|ui| {
        ui.spacing_mut().item_spacing.x = space::XS;
        for group in EventCategory::ALL {
            let chosen = filter.groups.contains(&group);
            let count = current.count(group);
            if count == 0 && !chosen && !reported::can_detect(view.snapshot, group) {
                continue;
            }
            let chip = widgets::chip(ui, chosen, group.name(), &format::count(count));
            if chip.clicked() {
                filter.toggle(group);
            }
        }
        if current.hidden_internal > 0 || *internal {
            let count = if *internal {
                "shown".to_owned()
            } else {
                format::count(current.hidden_internal)
            };
            if widgets::chip(ui, *internal, "Internal topics", &count).clicked() {
                *internal ^= true;
            }
        }
        if !filter.is_open() && widgets::link(ui, "Show all").clicked() {
            *filter = EventFilter::default();
        }
    });
}

/// Draws the drop-down that limits the events to one subject.
pub fn draw_subject_selector(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let snapshot = view.snapshot.clone();
    let chosen = &mut view.state.location.filters.timeline.about;
    let current = match chosen {
        None => "About everything".to_owned(),
        Some(subject) => format!("About {subject}"),
    };
    let list = |ui: &mut Ui| {
        ui.selectable_value(chosen, None, "everything");
        let subjects = subjects(&snapshot);
        let more = subjects.len().saturating_sub(MAX_LISTED_SUBJECTS);
        for subject in subjects.into_iter().take(MAX_LISTED_SUBJECTS) {
            let name = subject.to_string();
            ui.selectable_value(chosen, Some(subject), name);
        }
        if more > 0 {
            let more = format::count(more as u64);
            widgets::small(ui, &format!("and {more} more: select one and press W"));
        }
    };
    let response = ComboBox::from_id_salt("about")
        .selected_text(&current)
        .height(size::MENU)
        .show_ui(ui, list)
        .response;
    response.widget_info(|| WidgetInfo::labeled(Role::ComboBox, true, &current));
}

/// The brokers, then every link, topic, partition, group and transactional id that an event is about.
fn subjects(snapshot: &ClusterSnapshot) -> BTreeSet<EventSubject> {
    let brokers = snapshot.brokers.iter();
    let mut subjects: BTreeSet<EventSubject> = brokers
        .map(|broker| EventSubject::Broker(broker.id))
        .collect();
    for event in &snapshot.events {
        subjects.extend(EventSubject::link_of(event));
        let group = event.kind.group_id().map(str::to_owned);
        subjects.extend(group.map(EventSubject::Group));
        let transaction = event.kind.transactional_id().map(str::to_owned);
        subjects.extend(transaction.map(EventSubject::Transaction));
        let Some((topic, partition)) = event.kind.topic() else {
            continue;
        };
        subjects.insert(EventSubject::Topic(topic.to_owned()));
        if let Some(index) = partition {
            subjects.insert(EventSubject::Partition(topic.to_owned(), index));
        }
    }
    subjects
}
