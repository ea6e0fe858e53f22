//! The Timeline view's filters: kinds of events as chips, and one subject.

use std::collections::BTreeSet;

use egui::{ComboBox, Role, Ui, WidgetInfo};
use klar_inspect::{ClusterSnapshot, EventFilter, EventGroup, EventSubject};

use super::Shown;
use crate::query::reported;
use crate::scene::Scene;
use crate::theme::{size, space};
use crate::{format, widgets};

/// Things events are about that are listed at most.
const SUBJECTS: usize = 200;

/// A chip for each group, with how many events it has, and one for what is about internal topics.
pub fn groups(ui: &mut Ui, scene: &mut Scene<'_>, shown: &Shown) {
    let internal = &mut scene.state.remembered.internal_topics;
    let filter = &mut scene.state.timeline;
    ui.horizontal_wrapped(|ui| {
        ui.spacing_mut().item_spacing.x = space::XS;
        for group in EventGroup::ALL {
            let chosen = filter.groups.contains(&group);
            let count = shown.count(group);
            if count == 0 && !chosen && !reported::notices(scene.picture, group) {
                continue;
            }
            let chip = widgets::chip(ui, chosen, group.name(), &format::count(count));
            if chip.clicked() {
                filter.turn(group);
            }
        }
        if shown.apart > 0 || *internal {
            let count = if *internal {
                "shown".to_owned()
            } else {
                format::count(shown.apart)
            };
            if widgets::chip(ui, *internal, "Internal topics", &count).clicked() {
                *internal ^= true;
            }
        }
        if !filter.is_open() && widgets::link(ui, "show all").clicked() {
            *filter = EventFilter::default();
        }
    });
}

/// The choice of what events are about.
pub fn about(ui: &mut Ui, scene: &mut Scene<'_>) {
    let picture = scene.picture.clone();
    let chosen = &mut scene.state.timeline.about;
    let shown = match chosen {
        None => "About everything".to_owned(),
        Some(subject) => format!("About {subject}"),
    };
    let list = |ui: &mut Ui| {
        ui.selectable_value(chosen, None, "everything");
        let subjects = subjects(&picture);
        let more = subjects.len().saturating_sub(SUBJECTS);
        for subject in subjects.into_iter().take(SUBJECTS) {
            let name = subject.to_string();
            ui.selectable_value(chosen, Some(subject), name);
        }
        if more > 0 {
            let more = format::count(more as u64);
            widgets::small(ui, &format!("and {more} more: select one and press W"));
        }
    };
    let response = ComboBox::from_id_salt("about")
        .selected_text(&shown)
        .height(size::MENU)
        .show_ui(ui, list)
        .response;
    response.widget_info(|| WidgetInfo::labeled(Role::ComboBox, true, &shown));
}

/// The brokers, then every link, topic, partition, group and transactional id that an event is about.
fn subjects(picture: &ClusterSnapshot) -> BTreeSet<EventSubject> {
    let brokers = picture.brokers.iter();
    let mut subjects: BTreeSet<EventSubject> = brokers
        .map(|broker| EventSubject::Broker(broker.id))
        .collect();
    for event in &picture.events {
        subjects.extend(EventSubject::link_of(event));
        let group = event.kind.of_group().map(str::to_owned);
        subjects.extend(group.map(EventSubject::Group));
        let transaction = event.kind.of_transaction().map(str::to_owned);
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
