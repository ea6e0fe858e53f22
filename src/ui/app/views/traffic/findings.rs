//! The Findings tab: a card for each thing that a client does badly, with the evidence and the fix.

use egui::{ScrollArea, Ui};
use klar_model::{RequestSelection, TrafficFilter, TrafficFinding, one_line};

use super::injections::draw_title_row;
use crate::query::requests::client_name;
use crate::state::TrafficTab;
use crate::theme::{self, ColorTheme, size, space};
use crate::view_context::ViewContext;
use crate::{format, widgets};

const NO_FINDINGS: &str = "No findings. While your applications run, klar checks their requests for costly habits, \
    such as a commit for every record, tiny batches or a rebalance loop, and names the setting that fixes each.";

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let traffic = view.snapshot.traffic.iter();
    let mut findings: Vec<&TrafficFinding> = traffic
        .flat_map(|traffic| traffic.findings.iter())
        .collect();
    if findings.is_empty() {
        widgets::placeholder(ui, NO_FINDINGS, None);
        return;
    }
    // The client that the user came for is first. The others stay listed, as the tab counts them.
    let client = view.state.traffic.filter().client.as_ref();
    findings.sort_by_key(|finding| Some(&finding.client_id) != client);
    let list = ScrollArea::vertical()
        .id_salt("findings")
        .auto_shrink(false);
    list.show(ui, |ui| {
        for finding in findings {
            widgets::card(ui, |ui| draw_finding(ui, view, finding));
        }
    });
}

fn draw_finding(ui: &mut Ui, view: &mut ViewContext<'_>, finding: &TrafficFinding) {
    let text_color = ColorTheme::of(ui).text;
    ui.spacing_mut().item_spacing.y = space::XS;
    draw_title_row(ui, &finding.title, |ui| {
        let last_seen = format::short_moment(view.wall_time().as_time(), finding.last_seen.as_ms());
        widgets::small(ui, &format!("last seen {last_seen}"));
    });
    widgets::property_list(ui, |facts| {
        facts.mono("Client", &subject(finding));
        for (label, text) in [("Evidence", &finding.evidence), ("Fix", &finding.fix)] {
            facts.custom(label, |ui| {
                widgets::inline_code_paragraph(ui, &one_line(text), &theme::body(), text_color);
            });
        }
        if view.is_tracing() {
            facts.custom("Requests", |ui| draw_request_links(ui, view, finding));
        }
    });
}

/// The client, and the topic or group that the finding is about.
fn subject(finding: &TrafficFinding) -> String {
    let parts = [
        Some(client_name(&finding.client_id)),
        finding.topic.as_ref().map(|topic| format!("topic {topic}")),
        finding.group.as_ref().map(|group| format!("group {group}")),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    one_line(&parts.join(" · ")).into_owned()
}

fn draw_request_links(ui: &mut Ui, view: &mut ViewContext<'_>, finding: &TrafficFinding) {
    ui.spacing_mut().interact_size.y = size::LINK_ROW - space::XS;
    ui.spacing_mut().button_padding.y = 0.0;
    ui.horizontal_wrapped(|ui| {
        ui.spacing_mut().item_spacing.x = space::M;
        for (nth, id) in (1..).zip(&finding.examples) {
            let name = format!("Example {nth} of {}", finding.title);
            if widgets::link(ui, &format!("Example {nth}"))
                .accessible_name(name)
                .clicked()
            {
                view.state.open_request(RequestSelection::Id(*id));
            }
        }
        let name = format!("All requests of {}", client_name(&finding.client_id));
        if widgets::link(ui, "All requests of this client")
            .accessible_name(name)
            .clicked()
        {
            let filter = TrafficFilter {
                client: Some(finding.client_id.clone()),
                ..TrafficFilter::default()
            };
            view.state.open_traffic(filter, TrafficTab::Requests);
        }
    });
}
