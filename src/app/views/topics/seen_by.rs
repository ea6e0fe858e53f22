//! The choice of the reader that the log lanes are drawn for: everyone, or a consumer with an isolation level.

use egui::{ComboBox, RichText, Role, Ui, WidgetInfo};

use crate::query::isolation::SeenBy;
use crate::scene::Scene;
use crate::theme::{self, lane, space};
use crate::widgets::{small_choice, small_term};

/// Draws the choice from the right: beside each other where there is room, else as a list.
pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, topic: &str) {
    let mut choices = scene.state.choices(topic);
    let before = choices.seen_by;
    if ui.available_width() >= lane::SEEN_BY {
        ui.spacing_mut().item_spacing.x = space::XS;
        for seen_by in SeenBy::ALL.into_iter().rev() {
            if small_choice(ui, choices.seen_by == seen_by, seen_by.name()).clicked() {
                choices.seen_by = seen_by;
            }
        }
        small_term(ui, "as seen by");
        // What stands left of it is about something else.
        ui.add_space(space::S);
    } else {
        let chosen = format!("As seen by {}", before.name());
        let short = RichText::new(format!("as {}", before.name())).font(theme::small());
        let response = ComboBox::from_id_salt("as seen by")
            .selected_text(short)
            .show_ui(ui, |ui| {
                for seen_by in SeenBy::ALL {
                    ui.selectable_value(&mut choices.seen_by, seen_by, seen_by.name());
                }
            })
            .response;
        response.widget_info(|| WidgetInfo::labeled(Role::ComboBox, true, &chosen));
        response.on_hover_text(chosen);
    }
    if choices.seen_by != before {
        scene.state.set_choices(topic, choices);
    }
}
