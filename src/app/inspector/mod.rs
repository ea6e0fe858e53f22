//! The right panel: the selection's facts, recent events and actions.

pub mod broker;
mod connection;
mod consumer;
mod event;
pub mod failover;
mod group;
mod link;
mod partition;
mod producer;
mod record;
pub mod remote;
mod segment;
mod topic;
mod transaction;
mod words;

use std::sync::Arc;

use egui::{Role, ScrollArea, Ui, WidgetInfo};
use klar_inspect::failover::Failover;
use klar_inspect::{ClusterSnapshot, Event, EventKind};

use super::format;
use super::panels::consume_running;
use super::query::internal;
use super::scene::Scene;
use super::state::{Selection, ViewKey};
use super::theme::space;
use super::widgets::{self, gone, header};
use crate::actions::consumers::selected;
use crate::actions::faults::{on_selection, perform};
use crate::query::reported;

/// Events listed under "What just happened".
const EVENTS_LISTED: usize = 8;
/// Events of a kind that are told as one lie no further apart, microseconds.
const AT_ONCE_US: u64 = 1_000_000;

/// Draws the inspector of the selection.
pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>) {
    if reported::is_blank(scene.picture) {
        return gone(
            ui,
            "Inspector",
            "",
            "Facts appear here once the cluster answers.",
        );
    }
    let runs = scene.abilities.produce;
    match scene.state.selection.clone() {
        Selection::Record(name, index, offset) => {
            at_bottom(ui, |ui| record::actions(ui, scene, &name, index, offset));
        }
        Selection::Partition(name, index) => {
            at_bottom(ui, |ui| partition::actions(ui, scene, &name, index));
        }
        Selection::Transaction(_) | Selection::Stray(_) => {
            at_bottom(ui, |ui| transaction::actions(ui, scene));
        }
        Selection::Producer(id) if runs && producer::runs(scene, id) => {
            at_bottom(ui, |ui| producer::actions(ui, scene, id));
        }
        Selection::Consumer(_) | Selection::Member(..) if runs => {
            if let Some(consumer) = selected(scene) {
                at_bottom(ui, |ui| consume_running::buttons(ui, scene, &consumer));
            }
        }
        _ => {}
    }
    ScrollArea::vertical()
        .auto_shrink([false, false])
        .show(ui, |ui| {
            // Room for the floating scroll bar, so that it never covers a value.
            ui.set_max_width(ui.available_width() - space::S);
            match scene.state.selection.clone() {
                Selection::Nothing => nothing(ui, scene),
                Selection::Broker(id) => broker::draw(ui, scene, id),
                Selection::Link(a, b) => link::draw(ui, scene, a, b),
                Selection::Topic(name) => topic::draw(ui, scene, &name),
                Selection::Partition(name, index) => partition::draw(ui, scene, &name, index),
                Selection::Segment(name, index, base) => {
                    segment::draw(ui, scene, &name, index, base);
                }
                Selection::Record(name, index, offset) => {
                    record::draw(ui, scene, &name, index, offset);
                }
                Selection::Connection(broker, id) => connection::draw(ui, scene, broker, id),
                Selection::Producer(id) => producer::draw(ui, scene, id),
                Selection::Consumer(id) => consumer::draw(ui, scene, id),
                Selection::Event(number) => event::draw(ui, scene, number),
                Selection::Group(name) => group::draw(ui, scene, &name),
                Selection::Member(group, id) => group::member(ui, scene, &group, &id),
                Selection::Transaction(id) => transaction::draw(ui, scene, &id),
                Selection::Stray(producer) => transaction::stray(ui, scene, producer),
            }
        });
}

/// Buttons that stay in sight however much there is to read.
fn at_bottom(ui: &mut Ui, actions: impl FnOnce(&mut Ui)) {
    let margin = egui::Margin::symmetric(0, space::S as i8);
    egui::Panel::bottom("inspector actions")
        .show_separator_line(false)
        .frame(egui::Frame::new().inner_margin(margin))
        .show(ui, actions);
}

fn nothing(ui: &mut Ui, scene: &mut Scene<'_>) {
    if scene.state.view == ViewKey::Start && !scene.is_remote() {
        words::draw(ui, scene);
        return;
    }
    header(ui, "Inspector", "");
    widgets::paragraph(
        ui,
        "Click a broker, a topic, a partition, a record or a tick of the timeline to see its facts here.",
    );
    what_just_happened(ui, scene, None, |_| true);
}

/// What can be broken or mended of the selection.
pub fn offers(ui: &mut Ui, scene: &mut Scene<'_>) {
    let offers = on_selection(scene);
    if offers.is_empty() {
        return;
    }
    ui.add_space(space::S);
    ui.horizontal_wrapped(|ui| {
        for offer in offers {
            let button = if offer.breaks() {
                widgets::danger_button(ui, &offer.short)
            } else {
                widgets::button(ui, &offer.short)
            };
            button.widget_info(|| WidgetInfo::labeled(Role::Button, true, &offer.name));
            if button.clicked() {
                perform(scene, &offer);
            }
        }
    });
}

/// The newest events that concern the selection, newest first, each with its cause. Those of a kind that came at once
/// are one: a broker that dies takes many partitions along. How long a failure was felt comes first.
pub fn what_just_happened(
    ui: &mut Ui,
    scene: &mut Scene<'_>,
    failover: Option<&Failover>,
    concerns: impl Fn(&Event) -> bool,
) {
    let picture = scene.picture.clone();
    let since = scene.state.selection.topic();
    let since = since.map_or(0, |topic| made(&picture, topic));
    let concerning = picture.events.iter().rev();
    let concerning = concerning
        .take_while(|event| event.number >= since)
        .filter(|event| concerns(event))
        .map(AsRef::as_ref);
    // Whoever looks at an internal topic, or shows them all, wants to know what happened to it.
    let selected = scene.state.selection.topic();
    let selected = selected.and_then(|name| scene.topic(name));
    let wanted =
        scene.state.remembered.internal_topics || selected.is_some_and(|topic| topic.internal);
    let is_apart = |event: &&Event| !wanted && internal::is_about(&picture, event);
    let (apart, users): (Vec<&Event>, Vec<&Event>) = concerning.partition(is_apart);
    let told = together(users.into_iter());
    if told.is_empty() && apart.is_empty() && failover.is_none() {
        return;
    }
    widgets::divider(ui);
    widgets::heading(ui, "What just happened");
    if let Some(failover) = failover {
        failover::draw(ui, scene, failover);
        ui.add_space(space::S);
    }
    for (event, more) in told {
        ui.scope(|ui| {
            ui.spacing_mut().item_spacing.y = 0.0;
            widgets::small(
                ui,
                &format!(
                    "{}{} · {} · {}",
                    reported::about(&picture),
                    format::moment(scene.now, event.time.as_ms()),
                    format::ago(scene.now, event.time),
                    event.reporter()
                ),
            );
            let mut sentence = event.kind.sentence();
            if more > 0 {
                sentence.push_str(&format!(" And {} more like it.", format::count(more)));
            }
            widgets::paragraph(ui, &sentence);
        });
    }
    if !apart.is_empty() {
        let events = format::counted(apart.len() as u64, "event");
        widgets::small(ui, &format!("{events} about internal topics."));
    }
}

/// Number of the event that created a topic: what came before it happened to an earlier topic of that name. 0 if no event
/// says so.
fn made(picture: &ClusterSnapshot, name: &str) -> u64 {
    let is_it = |event: &&Arc<Event>| matches!(&event.kind, EventKind::TopicCreated { topic, .. } if topic == name);
    let made = picture.events.iter().rev().find(is_it);
    made.map_or(0, |event| event.number)
}

/// The first [`EVENTS_LISTED`] of these events, newest first, with how many alike followed each at once.
fn together<'a>(events: impl Iterator<Item = &'a Event>) -> Vec<(&'a Event, u64)> {
    let mut told: Vec<(&Event, u64)> = Vec::new();
    for event in events {
        let alike = |(last, _): &&mut (&Event, u64)| {
            let same = std::mem::discriminant(&last.kind) == std::mem::discriminant(&event.kind);
            same && last.time.since_us(event.time) < AT_ONCE_US
        };
        let full = told.len() == EVENTS_LISTED;
        match told.last_mut().filter(alike) {
            Some((_, more)) => *more += 1,
            None if full => break,
            None => told.push((event, 0)),
        }
    }
    told
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{BrokerId, LeaderEpoch, PartitionIndex, Time};

    use super::*;

    fn event(number: u64, ms: i64, kind: EventKind) -> Event {
        let time = Time::from_ms(ms);
        Event {
            number,
            time,
            broker: Some(BrokerId(1)),
            kind,
        }
    }

    fn elected(partition: i32) -> EventKind {
        EventKind::LeaderElected {
            topic: "orders".into(),
            partition: PartitionIndex(partition),
            from: Some(BrokerId(2)),
            to: Some(BrokerId(3)),
            epoch: LeaderEpoch(5),
            unclean: false,
            cause: "broker 2 is fenced".into(),
        }
    }

    #[test]
    fn a_topic_is_not_told_what_happened_to_its_namesake() {
        let created = |topic: &str| EventKind::TopicCreated {
            topic: topic.into(),
            partitions: 3,
            cause: "somebody asked for it".into(),
        };
        let events = [
            event(1, 1_000, created("orders")),
            event(2, 2_000, elected(0)),
            event(3, 3_000, created("orders")),
            event(4, 4_000, created("clicks")),
        ];
        let picture = ClusterSnapshot {
            events: events.map(Arc::new).into(),
            ..ClusterSnapshot::default()
        };
        assert_eq!(made(&picture, "orders"), 3);
        assert_eq!(made(&picture, "payments"), 0);
    }

    #[test]
    fn what_came_at_once_is_told_as_one() {
        let killed = EventKind::BrokerKilled {
            cause: "somebody asked for it".into(),
        };
        let events = [
            event(5, 9_000, elected(0)),
            event(4, 4_020, elected(2)),
            event(3, 4_010, elected(1)),
            event(2, 4_000, elected(0)),
            event(1, 1_000, killed),
        ];
        let told = together(events.iter());
        let told: Vec<(u64, u64)> = told.iter().map(|(e, more)| (e.number, *more)).collect();
        assert_eq!(told, [(5, 0), (4, 2), (1, 0)]);
    }
}
