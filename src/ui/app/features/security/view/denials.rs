//! The denied requests, each with the rule that decided and a button that allows it.

use std::collections::BTreeMap;
use std::sync::Arc;

use egui::{Align, Color32, FontId, Layout, Sense, Ui, UiBuilder, vec2};
use klar_model::{AccessDenial, DenialCause, SecuritySnapshot, plain_text};
use klar_query::empty_state::no_filter_match;
use klar_query::format;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, space};

use crate::context::ViewContext;
use crate::features::security::actions::allow;
use crate::features::security::query::DenialRemedy;

/// Two lines of text and a button, in points.
const ROW_HEIGHT: f32 = 84.0;

/// The denials of the last snapshot. A new one comes first, and a repeated one keeps its place, so that no button moves
/// while clients retry.
#[derive(Default)]
pub struct DenialList {
    source: Arc<SecuritySnapshot>,
    /// The remedy is `None` if the ACLs allow the action by now.
    rows: Vec<(AccessDenial, Option<DenialRemedy>)>,
}

impl DenialList {
    pub fn update(&mut self, security: &Arc<SecuritySnapshot>) {
        let known = std::mem::replace(&mut self.source, Arc::clone(security));
        if Arc::ptr_eq(&known.denials, &security.denials)
            && Arc::ptr_eq(&known.acls, &security.acls)
            && known.authorizer == security.authorizer
        {
            return;
        }
        let places = self
            .rows
            .iter()
            .map(|(one, _)| (&one.principal, &one.action));
        let places: BTreeMap<_, usize> = places.zip(0..).collect();
        let mut denials = security.denials.to_vec();
        denials.sort_by_cached_key(|one| places.get(&(&one.principal, &one.action)).copied());
        let with_remedy = |denial| {
            let remedy = DenialRemedy::new(security, &denial);
            (denial, remedy)
        };
        self.rows = denials.into_iter().map(with_remedy).collect();
    }

    /// How many of them the present ACLs would deny again.
    pub fn still_denied(&self) -> usize {
        self.rows
            .iter()
            .filter(|(_, remedy)| remedy.is_some())
            .count()
    }

    /// Returns true if the filter should be cleared.
    pub fn draw(&self, ui: &mut Ui, view: &mut ViewContext<'_>, wanted: &str) -> bool {
        if self.rows.is_empty() {
            widgets::placeholder(ui, "No request has been denied.", None);
            return false;
        }
        let matches = |denial: &AccessDenial| {
            let text = format!(
                "{} {} {}",
                denial.principal, denial.action, denial.client_id
            );
            text.to_lowercase().contains(wanted)
        };
        let shown = self
            .rows
            .iter()
            .filter(|(denial, _)| wanted.is_empty() || matches(denial));
        let shown: Vec<_> = shown.collect();
        if shown.is_empty() {
            let searched = "its principal, operation, resource or client id";
            return widgets::empty_state(ui, &no_filter_match("denial", wanted, searched), true);
        }
        widgets::rows(ui, "denials", shown.len(), ROW_HEIGHT, None, |ui, index| {
            let (rect, _) =
                ui.allocate_exact_size(vec2(ui.available_width(), ROW_HEIGHT), Sense::hover());
            ui.painter()
                .hline(rect.x_range(), rect.bottom(), ColorTheme::of(ui).hairline());
            let mut row = ui.new_child(UiBuilder::new().max_rect(rect.shrink(space::S)));
            row.spacing_mut().item_spacing.y = space::XS;
            let (denial, remedy) = shown[index];
            widgets::mark_target(ui, "denial", rect.shrink(space::XS));
            draw_denial(&mut row, view, denial, remedy.as_ref());
        });
        false
    }
}

fn draw_denial(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    denial: &AccessDenial,
    remedy: Option<&DenialRemedy>,
) {
    let theme = ColorTheme::of(ui);
    let what = format!("{} was denied {}", denial.principal, denial.action);
    let color = if remedy.is_some() {
        theme.text
    } else {
        theme.muted
    };
    draw_line(ui, &what, theme::heading(), color);
    let noun = denial.action.resource_type.noun();
    let (has, allows) = if remedy.is_some() {
        ("has", "allows")
    } else {
        ("had", "allowed")
    };
    let rule = match remedy.map_or(&denial.cause, |remedy| &remedy.cause) {
        DenialCause::DenyAcl(acl) => format!("Denied by the ACL: {acl}"),
        DenialCause::NoAllowAcl => format!("The {noun} {has} ACLs, but none {allows} this."),
        DenialCause::NoAclFound => {
            format!("The {noun} {has} no ACLs, and allow.everyone.if.no.acl.found is false.")
        }
    };
    draw_line(ui, &rule, theme::body(), color);
    ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
        match remedy {
            None => {
                widgets::badge(ui, "allowed now", theme.ok);
            }
            Some(remedy) if view.abilities.change_topics => {
                draw_button(ui, view, denial, &remedy.label(), remedy);
                for (operation, wider) in remedy.wider_alternatives(denial) {
                    draw_button(ui, view, denial, &format!("Allow {operation}"), &wider);
                }
            }
            Some(_) => {}
        }
        let details = format!(
            "{} · last at {} · {} from {} · {}",
            format::pluralize(denial.count, "time"),
            view.short_moment(denial.time),
            denial.api,
            denial.client_id,
            denial.host
        );
        ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
            draw_line(ui, &details, theme::small(), theme.muted);
        });
    });
}

fn draw_button(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    denial: &AccessDenial,
    label: &str,
    remedy: &DenialRemedy,
) {
    let name = format!("{label}: {} {}", denial.principal, denial.action);
    let button = widgets::button(ui, label).accessible_name(name);
    if button
        .on_hover_text(plain_text(&remedy.changes()))
        .clicked()
    {
        allow(view, remedy);
    }
}

/// Draws one line, with the whole text as its tooltip if it is cut.
pub fn draw_line(ui: &mut Ui, text: &str, font: FontId, color: Color32) {
    ui.label(widgets::elided(ui, text, font, color, ui.available_width()));
}
