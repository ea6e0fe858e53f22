//! The legend that explains the shapes of the cluster diagram.

use egui::{Rect, Sense, Ui, UiBuilder, pos2, vec2};
use klar_query::replicas::ReplicaDisplayRole;
use klar_query::source_profile::SourceProfile;
use klar_widgets::lane::paint::{self, LegendSymbol};
use klar_widgets::theme::{ColorTheme, cluster as measure, space};
use klar_widgets::{small, small_term};

use super::lanes;
use super::link_lines::request_style;

/// The properties of the diagram that decide which legend entries are needed.
pub struct DiagramLegend {
    pub profile: SourceProfile,
    pub has_multiple_brokers: bool,
    pub has_reassignment: bool,
    pub has_flags: bool,
}

impl DiagramLegend {
    /// Draws as many entries as fit into `rect`.
    pub fn draw(&self, ui: &mut Ui, rect: Rect, has_key_colours: bool) {
        let layout = egui::Layout::left_to_right(egui::Align::Center);
        ui.scope_builder(UiBuilder::new().max_rect(rect).layout(layout), |ui| {
            ui.spacing_mut().item_spacing.x = space::XS;
            ui.spacing_mut().interact_size.y = rect.height();
            self.draw_roles(ui);
            self.draw_marks(ui, has_key_colours);
            let has_room = ui.available_width() > 2.0 * measure::NOTE;
            if self.has_multiple_brokers && self.profile.knows_requests && has_room {
                draw_request_arrow(ui, false);
                entry(ui, "request");
                draw_request_arrow(ui, true);
                entry(ui, "waiting");
            }
        });
    }

    fn draw_roles(&self, ui: &mut Ui) {
        let roles = [
            (ReplicaDisplayRole::Leader, "leader"),
            (ReplicaDisplayRole::InSync, "in-sync follower"),
            (ReplicaDisplayRole::OutOfSync, "out of ISR"),
            (ReplicaDisplayRole::Offline, "offline"),
            (
                ReplicaDisplayRole::Adding,
                ReplicaDisplayRole::Adding.label(),
            ),
        ];
        for (role, text) in roles {
            let is_present = match role {
                ReplicaDisplayRole::Leader => true,
                ReplicaDisplayRole::Adding => self.has_reassignment,
                _ => self.has_multiple_brokers,
            };
            if is_present {
                let (rect, _) = ui.allocate_exact_size(measure::BADGE.into(), Sense::hover());
                lanes::draw_badge(ui, role, rect);
                term_entry(ui, text);
            }
        }
    }

    fn draw_marks(&self, ui: &mut Ui, has_key_colours: bool) {
        let marks: &[(LegendSymbol, &str)] = &[
            (LegendSymbol::Watermark, "high watermark"),
            (LegendSymbol::Waiting, "not replicated"),
            (LegendSymbol::Flag, "group"),
            (LegendSymbol::Keys, "colour = key"),
        ];
        for (mark, text) in marks {
            if !self.profile.knows_logs && *mark == LegendSymbol::Waiting
                || !self.has_flags && *mark == LegendSymbol::Flag
                || !has_key_colours && *mark == LegendSymbol::Keys
            {
                continue;
            }
            if ui.available_width() < measure::NOTE + paint::symbol_size(*mark).x {
                return;
            }
            let (rect, _) = ui.allocate_exact_size(paint::symbol_size(*mark), Sense::hover());
            paint::paint_symbol(ui, rect, *mark);
            term_entry(ui, text);
        }
    }
}

/// Draws an entry whose text is a glossary term.
fn term_entry(ui: &mut Ui, text: &str) {
    small_term(ui, text);
    ui.add_space(space::S);
}

fn entry(ui: &mut Ui, text: &str) {
    small(ui, text);
    ui.add_space(space::S);
}

fn draw_request_arrow(ui: &mut Ui, arrived: bool) {
    let theme = ColorTheme::of(ui);
    let side = measure::REQUEST * 2.0;
    let (rect, _) = ui.allocate_exact_size(vec2(side, side), Sense::hover());
    let corners = vec![
        pos2(rect.right(), rect.center().y),
        pos2(rect.left(), rect.top() + 1.0),
        pos2(rect.left(), rect.bottom() - 1.0),
    ];
    let (fill, stroke) = request_style(arrived, theme);
    ui.painter()
        .add(egui::Shape::convex_polygon(corners, fill, stroke));
}
