//! The list of the user's topics beside a field for a topic's name.

use egui::{ComboBox, Role, Ui, WidgetInfo};
use klar_model::ClusterSnapshot;
use klar_widgets::theme::size;

/// The most topics in the list; others can be typed.
const MAX_OFFERED_TOPICS: usize = 200;

pub fn topic_drop_down(ui: &mut Ui, snapshot: &ClusterSnapshot, name: &mut String) {
    ComboBox::from_id_salt("topic to write to")
        .selected_text("")
        .width(size::CONTROL)
        .height(size::MENU)
        .show_ui(ui, |ui| topic_entries(ui, snapshot, name))
        .response
        .widget_info(|| WidgetInfo::labeled(Role::ComboBox, true, "Choose a topic"));
}

pub fn topic_entries(ui: &mut Ui, snapshot: &ClusterSnapshot, name: &mut String) {
    for topic in offered_topics(snapshot, "") {
        ui.selectable_value(name, topic.to_owned(), topic);
    }
}

/// The names of the user's topics that contain `part`.
pub fn offered_topics<'a>(
    snapshot: &'a ClusterSnapshot,
    part: &'a str,
) -> impl Iterator<Item = &'a str> {
    let topics = snapshot.topics.iter().filter(|topic| !topic.internal);
    let names = topics.map(|topic| topic.name.as_str());
    names
        .filter(move |name| name.contains(part))
        .take(MAX_OFFERED_TOPICS)
}
