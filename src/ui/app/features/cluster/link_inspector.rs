//! The inspector for the link between two brokers: its condition in each direction, and its pending requests.

use egui::Ui;
use klar_base::ids::BrokerId;
use klar_diagnosis::EventSubject;
use klar_query::format;
use klar_widgets::theme::ColorTheme;
use klar_widgets::{self as widgets, header};

use super::fault_actions::draw_fault_actions;
use super::query::links::{BrokerPairLink, LinkDirectionState, in_flight_groups};
use crate::components::recent_events::draw_recent_events;
use crate::context::ViewContext;

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, a: BrokerId, b: BrokerId) {
    view.focus.counters = true;
    let snapshot = view.snapshot.clone();
    let link = BrokerPairLink::between(&snapshot, a, b);
    header(ui, &format!("Broker {a} – broker {b}"), "link");
    let theme = ColorTheme::of(ui);
    widgets::property_list(ui, |facts| {
        for (from, to, direction) in [(a, b, link.a_to_b), (b, a, link.b_to_a)] {
            let name = format!("From {from} to {to}");
            match direction {
                LinkDirectionState { cut: true, .. } => {
                    facts.coloured(&name, "cut: nothing gets through", theme.bad)
                }
                LinkDirectionState { delay_ms: 0, .. } => facts.text(&name, "healthy"),
                LinkDirectionState { delay_ms, .. } => {
                    let text = format!("delayed by {}", format::duration_ms(delay_ms));
                    facts.coloured(&name, &text, theme.warning);
                }
            }
        }
        if let Some(down) = &link.down {
            facts.coloured("Down", down, theme.warning);
        }
    });
    draw_fault_actions(ui, view);
    let flows = in_flight_groups(&snapshot, a, b, view.now);
    if !flows.is_empty() {
        widgets::divider(ui);
        widgets::heading(ui, "Requests in flight");
        for flow in flows {
            let more = if flow.count > 1 {
                format!(" (one of {})", flow.count)
            } else {
                String::new()
            };
            widgets::paragraph(ui, &format!("{}{more}.", flow.description));
        }
    }
    let link = EventSubject::Link(a, b);
    draw_recent_events(ui, view, |event| link.matches(event));
}
