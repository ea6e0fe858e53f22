//! The facts of a remote cluster's brokers, topics, partitions and groups, as far as the protocol reports them.

use std::sync::Arc;

use egui::{Color32, Label, RichText, Ui};
use klar_base::ids::TopicId;
use klar_inspect::{
    BrokerSnapshot, ClusterSnapshot, GroupSnapshot, PartitionSnapshot, TopicSnapshot, one_line,
};

use crate::format;
use crate::query::groups::{kind_word, receives_total, state_words};
use crate::query::replicas::{ReplicaRole, is_up};
use crate::query::reported::{self, number, or_dash, or_unknown};
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::Theme;
use crate::widgets::{self, Cell, Column, DataTable, Facts};

const REPLICAS: &[Column] = &[
    Column::fixed("broker", 48.0),
    Column::text("state"),
    Column::number("size", 76.0),
];

/// The colour of a broker's state.
pub fn state_ink(picture: &ClusterSnapshot, broker: &BrokerSnapshot, theme: &Theme) -> Color32 {
    match is_up(&broker.state) {
        false => theme.bad,
        true if reported::is_unreachable(picture, broker) => theme.warning,
        true => theme.ok,
    }
}

/// Explains why a broker is offline or out of reach.
pub fn trouble(ui: &mut Ui, picture: &ClusterSnapshot, broker: &BrokerSnapshot) {
    let sentence =
        match reported::remote_broker(picture, broker.id).and_then(|one| one.trouble.as_ref()) {
            _ if !is_up(&broker.state) => {
                "The cluster does not list this broker. It may be stopped, crashed or cut off."
                    .to_owned()
            }
            Some(why) => why.sentence(),
            None => return,
        };
    let ink = state_ink(picture, broker, Theme::of(ui));
    ui.add(
        Label::new(RichText::new(one_line(&sentence)).color(ink))
            .wrap()
            .selectable(true),
    );
}

pub(super) fn broker(ui: &mut Ui, scene: &Scene<'_>, broker: &BrokerSnapshot) {
    let (picture, theme) = (scene.picture, Theme::of(ui));
    let held = scene.census().held(broker.id);
    widgets::facts(ui, |facts| {
        facts.coloured(
            "State",
            reported::broker_word(picture, broker),
            state_ink(picture, broker, theme),
        );
        facts.mono(
            "Listens on",
            &one_line(&or_unknown(reported::address(broker))),
        );
        if let Some(rack) =
            reported::remote_broker(picture, broker.id).and_then(|one| one.rack.as_ref())
        {
            facts.one_line("Rack", rack);
        }
        facts.mono(
            "Leads",
            &format!(
                "{} of {}",
                format::signed(held.leads),
                format::signed(held.replicas)
            ),
        );
        if held.out_of_sync > 0 {
            facts.coloured(
                "Out of ISR",
                &format::signed(held.out_of_sync),
                theme.warning,
            );
        }

        let mut nodes = picture.quorum.iter().flat_map(|quorum| &quorum.replicas);
        if let Some(node) = nodes.find(|one| one.broker == broker.id) {
            let role = match node.voter {
                _ if picture.controller == Some(broker.id) => "controller",
                true => "voter",
                false => "observer",
            };
            facts.text("In the quorum", role);
        }
    });
    trouble(ui, picture, broker);
}

pub(super) fn topic(facts: &mut Facts<'_>, scene: &Scene<'_>, topic: &Arc<TopicSnapshot>) {
    facts.mono("Records", &or_unknown(reported::records(topic)));
    facts.mono("Size", &or_unknown(reported::size(topic)));
    facts.mono("Written", &or_dash(scene.written(topic)));
    // Brokers before Kafka 2.8 have no topic ids.
    if topic.id != TopicId::default() {
        facts.mono("Topic id", &topic.id.to_string());
    }
    for config in topic.configs.iter().filter(|config| config.set) {
        facts.mono(config.name, &one_line(&config.value));
    }
}

pub(super) fn replicas(ui: &mut Ui, scene: &mut Scene<'_>, partition: &PartitionSnapshot) {
    widgets::facts(ui, |facts| {
        facts.mono("Last stable", &or_unknown(number(partition.last_stable.0)))
    });
    widgets::divider(ui);
    widgets::heading(ui, "Replicas");
    DataTable::plain(REPLICAS).header(ui);
    let theme = Theme::of(ui);
    for replica in &partition.replicas {
        let role = ReplicaRole::of(partition, replica);
        let cells = [
            Cell::mono(replica.broker.to_string()),
            Cell::text(role.word()).color(super::partition::role_ink(role, theme)),
            Cell::mono(or_dash(replica.size.map(|size| format::bytes(size.bytes)))),
        ];
        if DataTable::plain(REPLICAS)
            .row(ui, &cells, false, &widgets::spoken(REPLICAS, &cells))
            .clicked()
        {
            scene.state.select(Selection::Broker(replica.broker));
        }
    }
    widgets::small_wrapped(
        ui,
        "The cluster does not report segments or past leader epochs.",
    );
}

pub(super) fn group(facts: &mut Facts<'_>, picture: &ClusterSnapshot, group: &GroupSnapshot) {
    let is_described = reported::is_described(picture, group);
    let count = |count: usize| or_unknown(is_described.then(|| format::count(count as u64)));
    facts.text("Type", kind_word(group.kind));
    facts.one_line("State", &state_words(&group.state));
    if let Some(generation) = number(group.generation).filter(|_| is_described) {
        facts.mono("Generation", &generation);
    }
    if !group.assignor.is_empty() {
        facts.one_line("Assignor", &group.assignor);
    }
    facts.mono("Members", &count(group.members.len()));
    facts.mono("Lag", &or_unknown(reported::lag(picture, group)));
    if reported::has_lag(picture, group) {
        facts.mono(
            "To receive",
            &format::signed(receives_total(group, picture)),
        );
    }
    facts.mono("Offsets", &count(group.offsets.len()));
    facts.mono("Coordinator", &format!("broker {}", group.coordinator));
    if !group.protocol_type.is_empty() {
        facts.one_line("Protocol type", &group.protocol_type);
    }
}
