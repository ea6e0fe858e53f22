//! The column right of the partitions: the choice of a group, and its members with their last records and their buttons.

use egui::{Align, Color32, Layout, Rect, Stroke, Ui, UiBuilder};
use klar_base::word_lists::comma_list_at_most;
use klar_diagnosis::flow::FlowDirection;
use klar_diagnosis::group_order::inactive_groups_text;
use klar_model::{AutoOffsetReset, Command, ConsumerRequest, ConsumerState};
use klar_query::any_group::AnyGroup;
use klar_query::consumers::{AnyConsumer, ConsumerAction, available_actions, state_label};
use klar_query::format;
use klar_widgets as widgets;
use klar_widgets::card_controls::{card_button, card_menu, column_head, rate_entries};
use klar_widgets::health::health_colour;
use klar_widgets::panels::{PanelEdge, draw_connector};
use klar_widgets::record_card::RecordCard;
use klar_widgets::theme::{ColorTheme, overview as measure, size, space};

use super::actions::{add_group, add_member};
use super::applications::{application_edges, draw_application};
use super::cards::{CardStack, ClientCard, controls_clients};
use super::lag_card::lag_color;
use super::members::MemberTraffic;
use super::rows::PlacedPartitions;
use super::state::show_group;
use super::traffic::TopicTraffic;
use crate::components::consumer_operations::perform;
use crate::context::ViewContext;
use crate::context::state::SelectedItem;

const MAX_LISTED_GROUPS: usize = 100;
const MAX_LISTED_PARTITIONS: usize = 6;
const MAX_LISTED_RECORDS: usize = 4;
/// In records per second; 0 is no limit.
const OFFERED_RATES: [f64; 7] = [0.2, 0.5, 1.0, 2.0, 5.0, 20.0, 0.0];

pub fn draw(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    traffic: &TopicTraffic<'_>,
    mut column: Rect,
    rows: &PlacedPartitions,
) {
    draw_head(&mut column_head(ui, "members", &mut column), view, traffic);

    let flow = view.flow();
    let standalone = application_edges(view, &flow, &traffic.topic.name, FlowDirection::Read);
    let count = traffic.members.len() + standalone.len();
    if count == 0 {
        let mut empty = ui.new_child(UiBuilder::new().max_rect(column.shrink(space::XS)));
        widgets::small_wrapped(&mut empty, &empty_text(view, traffic));
    }

    let stack = CardStack {
        id: ui.scope_id().with("members"),
        column,
        count,
        pitch: measure::MEMBER_PITCH,
        revealed: None,
    };
    let cards = stack.show(ui, |ui, index, rect| {
        match traffic.group.zip(traffic.members.get(index)) {
            Some((group, member)) => {
                draw_member(ui, view, &traffic.topic.name, group, member, rect)
            }
            None => draw_application(
                ui,
                view,
                &flow,
                standalone[index - traffic.members.len()],
                rect,
            ),
        }
    });

    let theme = ColorTheme::of(ui);
    for (index, card) in cards {
        let Some(member) = traffic.members.get(index) else {
            continue;
        };
        for (row, rect) in rows {
            let row = &traffic.partitions[*row];
            if member
                .partitions
                .binary_search(&row.partition.index)
                .is_err()
            {
                continue;
            }

            let color = lag_color(view, traffic, std::slice::from_ref(row));
            let stroke = if member.crash.is_some() {
                Stroke::new(size::LINE_STRONG, theme.bad)
            } else if color == theme.text {
                Stroke::new(size::LINE, theme.muted)
            } else {
                Stroke::new(size::LINE_STRONG, color)
            };
            draw_connector(ui, rect.right_center(), card.left_center(), stroke);
        }
    }
}

fn empty_text(view: &ViewContext<'_>, traffic: &TopicTraffic<'_>) -> String {
    let fact = match traffic.group {
        Some(group) if group.is_described(view.snapshot) => "No members.",
        Some(_) => "Its members are unknown.",
        None if view.profile().is_polled => "No group is known to read this topic.",
        None => "No group reads this topic.",
    };
    let hint = if controls_clients(view) {
        " Click + to add a consumer."
    } else {
        ""
    };
    format!("{fact}{hint}")
}

fn draw_head(ui: &mut Ui, view: &mut ViewContext<'_>, traffic: &TopicTraffic<'_>) {
    let topic = &traffic.topic.name;
    if controls_clients(view)
        && card_button(ui, "+", "Add a member")
            .on_hover_text("Add a member")
            .clicked()
    {
        add_member(view, traffic);
    }

    ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
        let Some(current) = traffic.group else {
            widgets::muted(ui, "Consumers");
            return;
        };
        widgets::muted(ui, "Group");
        widgets::drop_down(
            ui,
            "Group to draw",
            current.name(),
            ui.available_width(),
            |ui| {
                for (label, reset) in [
                    ("New group", AutoOffsetReset::Earliest),
                    ("New group, from the end", AutoOffsetReset::Latest),
                ] {
                    if controls_clients(view) && ui.button(label).clicked() {
                        add_group(view, topic, reset);
                    }
                }

                let ranked = AnyGroup::of_topic(view.snapshot, topic);
                let groups = &ranked.groups;
                for (index, group) in groups.iter().enumerate().take(MAX_LISTED_GROUPS) {
                    if index == ranked.first_inactive {
                        klar_widgets::small(ui, &inactive_groups_text(groups.len() - index));
                    }

                    let name = group.name();
                    if ui.selectable_label(name == current.name(), name).clicked() {
                        show_group(view, name);
                    }
                }
            },
        );
    });
}

fn draw_member(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    topic: &str,
    group: AnyGroup<'_>,
    member: &MemberTraffic<'_>,
    rect: Rect,
) {
    let theme = ColorTheme::of(ui);
    let (status, color, edge) = member_status(member, group, theme);
    let listed = comma_list_at_most(&member.partitions, MAX_LISTED_PARTITIONS);
    let mut details = vec![match member.partitions.len() {
        0 if member.crash.as_ref().is_some_and(|crash| crash.is_removed) => {
            "removed from the group".to_owned()
        }
        0 if member.is_idle => "has no partition".to_owned(),
        0 => "no partition of this topic".to_owned(),
        1 => format!("partition {listed}"),
        _ => format!("partitions {listed}"),
    }];
    if member.own.is_none() {
        details.extend(application_details(view, group, member));
    }

    let card = ClientCard {
        name: &member.name,
        status: (status, color),
        details,
        records: last_records(view, topic, member),
        edge,
        item: match member.own {
            Some(own) => SelectedItem::Consumer(own.id()),
            None => SelectedItem::Member(group.name().to_owned(), member.id.to_owned()),
        },
        has_buttons: member.own.is_some() && controls_clients(view),
    };
    if let Some((mut line, own)) = card.draw(ui, view, rect).zip(member.own) {
        draw_buttons(&mut line, view, &member.name, own);
    }
}

/// What klar knows of a member that is not its own. It sees the commits, but not what was processed.
fn application_details(
    view: &mut ViewContext<'_>,
    group: AnyGroup<'_>,
    member: &MemberTraffic<'_>,
) -> Vec<String> {
    let mut details = Vec::from_iter(
        member
            .rate
            .map(|rate| format!("commits {}", format::rate(rate))),
    );

    let flow = view.flow();
    let applications = flow
        .applications
        .iter()
        .filter(|application| application.groups.iter().any(|name| name == group.name()));
    if let [application] = Vec::from_iter(applications)[..]
        && view.profile().knows_requests
    {
        details.push(format!("your application · {}", application.name));
        details.push(application.software.clone());
    }
    details
}

/// Such as `0:39 dev sent`, the newest first.
fn last_records(view: &ViewContext<'_>, topic: &str, member: &MemberTraffic<'_>) -> Vec<String> {
    let records = match member.own {
        Some(AnyConsumer::Regular(own)) => Vec::from_iter(own.newest.iter()),
        Some(AnyConsumer::Share(own)) => own.newest.iter().map(|(record, _)| record).collect(),
        None => Vec::new(),
    };
    let records = records.iter().filter(|record| record.topic == topic);
    let lines = records.take(MAX_LISTED_RECORDS).map(|record| {
        let card = RecordCard::of_consumed(record, &view.state.key_palette);
        let position = format!("{}:{}", record.partition, record.offset);
        klar_widgets::bidi::join_fields(&[&position, &card.key, &card.value])
    });
    lines.collect()
}

fn member_status(
    member: &MemberTraffic<'_>,
    group: AnyGroup<'_>,
    theme: &ColorTheme,
) -> (String, Color32, PanelEdge) {
    let state = member.own.map(AnyConsumer::state);
    if member.crash.is_some() {
        return (
            state.map_or("exited", state_label).to_owned(),
            theme.bad,
            PanelEdge::Dead,
        );
    }
    if let Some(state) = state.filter(|state| *state != ConsumerState::Running) {
        return (
            state_label(state).to_owned(),
            theme.warning,
            PanelEdge::Warning,
        );
    }
    if member.partitions.is_empty() {
        let status = match group.state() {
            "Stable" if member.is_idle => "idle",
            "Stable" => "",
            _ => "rebalancing",
        };
        return (status.to_owned(), theme.muted, PanelEdge::Inactive);
    }

    let rate = member
        .own
        .and(member.rate)
        .map(format::rate)
        .unwrap_or_default();
    let edge = if member.health.needs_attention() {
        PanelEdge::Warning
    } else {
        PanelEdge::Plain
    };
    (rate, health_colour(theme, member.health), edge)
}

fn draw_buttons(ui: &mut Ui, view: &mut ViewContext<'_>, name: &str, own: AnyConsumer<'_>) {
    let id = own.id();
    let Some((&first, endings)) = available_actions(own.state()).split_first() else {
        return;
    };
    let button = card_button(ui, first.label(), &format!("{} {name}", first.label()));
    if button.on_hover_text(own.tooltip(first)).clicked() {
        perform(view, own, first);
    }
    if endings.is_empty() {
        return;
    }

    if let AnyConsumer::Regular(consumer) = own {
        if consumer.state != ConsumerState::Paused {
            card_menu(ui, "Speed ▾", &format!("Speed of {name}"), |ui| {
                if let Some(rate) = rate_entries(ui, &OFFERED_RATES, consumer.plan.rate) {
                    view.send_reporting_failure(Command::Consumer(ConsumerRequest::SetRate {
                        id,
                        rate,
                    }));
                }
            });
        } else if card_button(ui, "Read 1", &format!("Read 1 record with {name}")).clicked() {
            view.send_reporting_failure(Command::Consumer(ConsumerRequest::ReadOne { id }));
        }
    }

    card_menu(ui, "Stop ▾", &format!("Stop {name}"), |ui| {
        for (label, action) in [
            ("Leave the group", ConsumerAction::Stop),
            ("Crash", ConsumerAction::Crash),
        ] {
            if ui
                .button(label)
                .on_hover_text(own.tooltip(action))
                .clicked()
            {
                perform(view, own, action);
                ui.close();
            }
        }
    });
}
