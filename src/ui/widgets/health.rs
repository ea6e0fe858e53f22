//! The colours of the health model's states.

use egui::Color32;
use klar_diagnosis::health::HealthState;

use crate::theme::ColorTheme;
use crate::topic_diagram::scene::SceneTone;

pub fn health_colour(theme: &ColorTheme, state: HealthState) -> Color32 {
    SceneTone::of_health(state).color(theme)
}
