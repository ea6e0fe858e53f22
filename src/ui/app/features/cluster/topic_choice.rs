//! Whether the Cluster view shows one topic or all, and the menu that chooses.

use egui::{Button, Id, Popup, PopupCloseBehavior, Role, ScrollArea, Ui, WidgetInfo};
use klar_model::{ClusterSnapshot, TopicSnapshot};
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, cluster as measure, size};

use crate::components::diagram_subject::ClusterTopicChoice;
use crate::context::ViewContext;

const ALL_TOPICS: &str = "All topics";
/// The filter finds the others.
const MAX_LISTED_TOPICS: usize = 100;

/// The topic to show; `None` stands for all.
pub fn shown_topic<'a>(view: &mut ViewContext<'a>) -> Option<&'a TopicSnapshot> {
    let snapshot = view.snapshot;
    let is_exporting = view.state.presenter.is_exporting;
    let chosen = match view.state.features.get::<ClusterTopicChoice>() {
        ClusterTopicChoice::Topic(name) => snapshot.topic(name),
        ClusterTopicChoice::AllTopics if !is_exporting => return None,
        ClusterTopicChoice::AllTopics | ClusterTopicChoice::Automatic => None,
    };
    if let Some(topic) = chosen {
        return Some(topic);
    }

    // The past has the records only of the topic that was drawn then. The choice keeps it for all frames.
    let is_recording = view.present.is_some_and(|present| !present.is_live);
    if (is_exporting || is_recording)
        && let Some(lane) = snapshot.lanes.first()
        && let Some(topic) = snapshot.topic(&lane.topic)
    {
        *view.state.features.get_mut() = ClusterTopicChoice::Topic(topic.name.clone());
        return Some(topic);
    }

    let mut topics = listed_topics(view);
    let first = topics.next()?;
    if topics.next().is_none() {
        return Some(first);
    }
    demo_topic(snapshot).or(is_exporting.then_some(first))
}

/// The first topic of the newest demo or start file that has producers.
fn demo_topic(snapshot: &ClusterSnapshot) -> Option<&TopicSnapshot> {
    let demos = snapshot.made.iter().rev();
    let demos = demos.filter(|made| !made.producers.is_empty());
    let mut topics = demos.flat_map(|made| &made.topics);
    topics.find_map(|(name, _)| snapshot.topic(name).map(AsRef::as_ref))
}

/// The user's topics, and the internal ones if they are switched on.
pub fn listed_topics<'a>(
    view: &ViewContext<'a>,
) -> impl Iterator<Item = &'a TopicSnapshot> + use<'a> {
    let has_internal = view.state.preferences.internal_topics;
    let topics = view.snapshot.topics.iter().map(|topic| &**topic);
    topics.filter(move |topic| has_internal || !topic.internal)
}

fn menu_id() -> Id {
    Id::unique("topics to draw")
}

/// Whether the menu is open, or its key was pressed.
pub fn is_menu_wanted(view: &ViewContext<'_>) -> bool {
    view.state.keyboard.focus_filter || Popup::is_id_open(view.ctx, menu_id())
}

/// Draws the button and its menu, which the filter's key opens too.
pub fn draw_menu(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let current = shown_topic(view).map_or(ALL_TOPICS, |topic| topic.name.as_str());
    let ink = ColorTheme::of(ui).text;
    let text = widgets::elided(ui, current, theme::body(), ink, measure::TOPIC_BUTTON);
    let button = ui.add(Button::new(text).right_text("▾"));
    button.widget_info(|| WidgetInfo {
        current_text_value: Some(current.to_owned()),
        ..WidgetInfo::labeled(Role::ComboBox, true, "Topics to draw")
    });

    let id = menu_id();
    let menu = Popup::menu(&button)
        .id(id)
        .close_behavior(PopupCloseBehavior::CloseOnClickOutside);
    if view.state.keyboard.take_filter_focus() {
        Popup::open_id(ui.ctx(), id);
    }
    if !Popup::is_id_open(ui.ctx(), id) {
        view.state.location.filters.cluster.clear();
    }
    widgets::show_menu(&button, menu, |ui| {
        if let Some(choice) = draw_entries(ui, view, current) {
            *view.state.features.get_mut() = choice;
            ui.close();
        }
    });
}

/// Returns what the user chose. Enter chooses the first entry.
fn draw_entries(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    current: &str,
) -> Option<ClusterTopicChoice> {
    ui.style_mut().wrap_mode = Some(egui::TextWrapMode::Extend);
    let filter = &mut view.state.location.filters.cluster;
    let field = widgets::search_field(ui, filter, "Filter by topic", size::FILTER);
    let is_entered = widgets::is_entered(&field);
    if filter.is_empty() && !is_entered && !ui.input(|input| input.pointer.any_down()) {
        let focused = ui.memory(|memory| memory.focused());
        let focused = focused.and_then(|id| ui.ctx().read_response(id));
        if focused.is_none_or(|widget| widget.layer_id != ui.layer_id()) {
            field.request_focus();
        }
    }

    let wanted = filter.trim().to_lowercase();
    let names = listed_topics(view).map(|topic| topic.name.as_str());
    let names = names.filter(|name| name.to_lowercase().contains(&wanted));
    let mut names = wanted
        .is_empty()
        .then_some(ALL_TOPICS)
        .into_iter()
        .chain(names);
    let listed = Vec::from_iter(names.by_ref().take(MAX_LISTED_TOPICS));

    let mut chosen = if is_entered { listed.first() } else { None };
    ScrollArea::vertical()
        .max_height(size::MENU)
        .show(ui, |ui| {
            for name in &listed {
                if ui.selectable_label(*name == current, *name).clicked() {
                    chosen = Some(name);
                }
            }
        });
    if listed.is_empty() {
        widgets::small(ui, "No topic has this in its name.");
    } else if names.next().is_some() {
        widgets::small(ui, "Type to find the other topics.");
    }

    // A topic's name has no spaces, so it cannot be mistaken for the first entry.
    Some(match *chosen? {
        ALL_TOPICS => ClusterTopicChoice::AllTopics,
        name => ClusterTopicChoice::Topic(name.to_owned()),
    })
}
