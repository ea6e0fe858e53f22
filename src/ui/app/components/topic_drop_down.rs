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
    let topics = snapshot.topics.iter().filter(|topic| !topic.internal);
    for topic in topics.take(MAX_OFFERED_TOPICS) {
        ui.selectable_value(name, topic.name.clone(), &topic.name);
    }
}
