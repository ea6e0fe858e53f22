//! A broker's facts and settings.

use egui::{Color32, Role, Ui, WidgetInfo};
use klar_base::ids::BrokerId;
use klar_model::{BrokerSnapshot, BrokerState, ClusterSnapshot, Durability};
use klar_query::replicas::{broker_state_label, leader_and_replica_counts};
use klar_query::{format, internal_topics, reported};
use klar_widgets::input::click_guard;
use klar_widgets::theme::{ColorTheme, space};
use klar_widgets::{self as widgets, header, missing_item_panel};

use super::fault_actions::draw_fault_actions;
use crate::components::recent_events::draw_recent_events;
use crate::components::remote_facts;
use crate::context::ViewContext;
use crate::context::state::ViewKey;

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, id: BrokerId) {
    let name = format!("Broker {id}");
    let snapshot = view.snapshot.clone();
    let Some(broker) = snapshot.broker(id) else {
        let mut nodes = snapshot.quorum.iter().flat_map(|quorum| &quorum.replicas);
        if view.profile().is_polled && nodes.any(|node| node.broker == id) {
            let sentence = "This node is a member of the metadata quorum. The cluster does not list it as a broker.";
            return missing_item_panel(ui, &format!("Node {id}"), "node", sentence);
        }
        missing_item_panel(
            ui,
            &name,
            "broker",
            "This broker is no longer part of the cluster.",
        );
        return;
    };
    header(ui, &name, "broker");
    let theme = ColorTheme::of(ui);
    let (state, color) = state_label(&broker.state, theme);
    click_guard::with_stable_height(ui, &name, |ui| {
        if !view.profile().knows_broker_state {
            return remote_facts::draw_broker_facts(ui, view, broker);
        }
        widgets::property_list(ui, |facts| {
            facts.coloured("State", state, color);
            if let BrokerState::Crashed { message } = &broker.state {
                facts.coloured("Last message", message, color);
            }
            if let Some(rack) = reported::rack(&snapshot, broker) {
                facts.one_line("Rack", rack);
            }
            if snapshot.brokers.len() > 1 {
                add_cluster_facts(facts, &snapshot, broker, theme);
            }
        });
    });
    if view.profile().knows_broker_state {
        widgets::property_list(ui, |facts| {
            if let Some(registration) = broker.registration {
                facts.internal_id("Broker epoch", &format::signed(registration.epoch.0));
            }
            facts.internal_id("Cluster id", &snapshot.cluster_id);
        });
    }

    let is_open =
        view.state.location.view == ViewKey::Cluster && view.state.location.open_broker == Some(id);
    if !is_open {
        ui.add_space(space::S);
        let open = widgets::primary_button(ui, "Open");
        open.widget_info(|| WidgetInfo::labeled(Role::Button, true, format!("Open broker {id}")));
        if open.clicked() {
            view.state.open_broker(id);
        }
    }
    draw_fault_actions(ui, view);
    draw_recent_events(ui, view, |event| {
        let of_broker = event.kind.topic().is_none();
        (of_broker && event.about() == Some(id)) || event.kind.affected_brokers().contains(&id)
    });
    // The broker's page already shows these sections.
    if !is_open && view.profile().knows_broker_state {
        draw_local_facts(ui, view, broker);
        draw_settings(ui, broker);
    }
}

/// A broker's state as a word and a colour.
pub fn state_label(state: &BrokerState, theme: &ColorTheme) -> (&'static str, Color32) {
    let color = match state {
        BrokerState::Running => theme.ok,
        BrokerState::Stopped => theme.muted,
        BrokerState::Killed | BrokerState::Crashed { .. } => theme.bad,
        _ => theme.warning,
    };
    (broker_state_label(state), color)
}

/// Draws the broker's address, start time, connections and storage.
fn draw_local_facts(ui: &mut Ui, view: &ViewContext<'_>, broker: &BrokerSnapshot) {
    let snapshot = view.snapshot;
    widgets::divider(ui);
    widgets::heading(ui, "Process and storage");
    widgets::property_list(ui, |facts| {
        facts.mono("Listens on", &format!("{}:{}", broker.host, broker.port));
        facts.mono("Started", &view.moment(broker.started));
        facts.text("Last start", &broker.recovery);
        facts.mono("Connections", &format::count(u64::from(broker.connections)));
        facts.mono("Log size", &format::bytes(broker.log_bytes));
        let dir = snapshot.log_dir(broker.id);
        let dir = dir.unwrap_or_else(|| no_log_dir_text(snapshot.durability).to_owned());
        facts.text("Log directory", &dir);
        facts.text("An ack means", describe_durability(snapshot.durability));
    });
}

/// Adds the broker's registration, leaderships and quorum role.
pub fn add_cluster_facts(
    facts: &mut widgets::PropertyList<'_>,
    snapshot: &ClusterSnapshot,
    broker: &BrokerSnapshot,
    theme: &ColorTheme,
) {
    match broker.registration {
        Some(one) if one.fenced => facts.coloured("Fenced", "yes", theme.warning),
        Some(one) if one.in_controlled_shutdown => {
            facts.coloured("Fenced", "no, shutting down", theme.warning);
        }
        Some(_) => facts.text("Fenced", "no"),
        None => facts.coloured("Fenced", "not registered", theme.warning),
    }
    let (leads, holds) =
        leader_and_replica_counts(internal_topics::partitions(snapshot, false), broker.id);
    facts.mono("Leads", &format!("{leads} of {holds}"));
    let (leads, holds) =
        leader_and_replica_counts(internal_topics::partitions(snapshot, true), broker.id);
    if holds > 0 {
        facts.mono("Leads internal", &format!("{leads} of {holds}"));
    }
    let Some(quorum) = &snapshot.quorum else {
        return;
    };
    let place = quorum.replicas.iter().find(|one| one.broker == broker.id);
    let role = match (place, quorum.leader == Some(broker.id)) {
        (_, true) => format!("controller, epoch {}", quorum.epoch),
        (Some(one), false) if one.voter => "voter".to_owned(),
        _ => "observer".to_owned(),
    };
    facts.text("In the quorum", &role);
    if let Some(lag) = place.and_then(|one| one.lag).filter(|lag| *lag > 0) {
        let lag = format!("{} behind", format::pluralize(lag, "record"));
        facts.mono("Metadata", &lag);
    }
}

/// The text shown if there is no persistent log directory.
pub fn no_log_dir_text(durability: Durability) -> &'static str {
    match durability {
        Durability::Memory => "none: in memory",
        _ => "temporary",
    }
}

pub fn describe_durability(durability: Durability) -> &'static str {
    match durability {
        Durability::Os => "written to the operating system; synced on roll, stop and every second",
        Durability::Batch => "synced to the disk",
        Durability::Memory => "kept in memory only",
    }
}

fn draw_settings(ui: &mut Ui, broker: &BrokerSnapshot) {
    let changed: Vec<_> = broker
        .settings
        .iter()
        .filter(|(_, _, default)| !default)
        .collect();
    widgets::divider(ui);
    widgets::heading(ui, "Settings that differ from Kafka's defaults");
    if changed.is_empty() {
        widgets::paragraph(ui, "None.");
    }
    for (key, value, _) in changed {
        widgets::small(ui, key);
        widgets::mono(ui, value);
    }
}
