//! The column left of the partitions: the card that sends one record, klar's own producers, and the user's applications.

use egui::{Align, Frame, Layout, Rect, ScrollArea, Stroke, Ui, UiBuilder, pos2};
use klar_base::ids::{Offset, PartitionIndex};
use klar_diagnosis::flow::FlowDirection;
use klar_model::{Acks, Command, ProducerRequest, ProducerSnapshot, TopicSnapshot};
use klar_query::format;
use klar_widgets as widgets;
use klar_widgets::card_controls::{card_button, card_menu, column_head, form_menu, rate_entries};
use klar_widgets::panels::{PanelEdge, draw_connector};
use klar_widgets::theme::{ColorTheme, overview as measure, radius, size, space};

use super::actions::{add_producer, takes_made_up_values, typed_rate_and_keys};
use super::applications::{application_edges, draw_application};
use super::cards::{CardStack, ClientCard, controls_clients};
use super::rows::PlacedPartitions;
use super::state::OverviewState;
use super::traffic::TopicTraffic;
use crate::context::ViewContext;
use crate::context::main_view::DrawSendCard;
use crate::context::state::SelectedItem;

/// In records per second.
const OFFERED_RATES: [f64; 7] = [0.5, 1.0, 2.0, 5.0, 20.0, 100.0, 1_000.0];

/// Where the producers were drawn. Their connectors follow once the partitions have their places.
#[derive(Default)]
pub struct PlacedProducers<'a> {
    /// Where the user's last record was written.
    pub sent: Option<(PartitionIndex, Offset)>,
    send_card: Option<Rect>,
    /// `None` stands for an application.
    cards: Vec<(Option<&'a ProducerSnapshot>, Rect)>,
}

pub fn draw<'a>(
    ui: &mut Ui,
    view: &mut ViewContext<'a>,
    topic: &TopicSnapshot,
    mut column: Rect,
    draw_send_card: DrawSendCard,
) -> PlacedProducers<'a> {
    let can_write = controls_clients(view) && !topic.internal;
    let mut head = column_head(ui, "producers", &mut column);
    if can_write {
        let button = card_button(&mut head, "+", "Add a producer").on_hover_text("Add a producer");
        form_menu(&button, |ui| draw_new_producer(ui, view, &topic.name));
    }
    head.with_layout(Layout::left_to_right(Align::Center), |ui| {
        widgets::muted(ui, "Producers")
    });

    let own = view.snapshot.producers.iter();
    let own = Vec::from_iter(
        own.filter(|producer| producer.running && producer.plan.topic == topic.name),
    );
    let flow = view.flow();
    let applications = application_edges(view, &flow, &topic.name, FlowDirection::Write);
    let count = own.len() + applications.len();

    let mut placed = PlacedProducers::default();
    column.min.y += space::XS;
    let top = UiBuilder::new()
        .max_rect(column)
        .scope_id(ui.scope_id().with("send card"));
    let mut top = ui.new_child(top);
    // On a locked cluster, the card says how to unlock it.
    if can_write || view.read_only_reason().is_some() {
        let theme = ColorTheme::of(ui);
        let frame = Frame::new()
            .fill(theme.card)
            .stroke((size::LINE, theme.accent));
        let card = frame
            .corner_radius(radius::CARD)
            .inner_margin(space::S)
            .show(&mut top, |ui| {
                ui.take_available_width();
                ScrollArea::vertical()
                    .show(ui, |ui| draw_send_card(ui, view, topic))
                    .inner
            });
        placed.sent = card.inner;
        placed.send_card = Some(card.response.rect);
        column.min.y = card.response.rect.bottom() + space::XS;
    } else if !view.profile().knows_requests {
        widgets::small_wrapped(&mut top, "Kafka does not report who writes to a topic.");
        column.min.y = top.cursor().top();
    } else if count == 0 {
        widgets::small_wrapped(&mut top, "None is connected.");
    }

    let stack = CardStack {
        id: ui.scope_id().with("producers"),
        column,
        count,
        pitch: measure::PRODUCER_PITCH,
        revealed: None,
    };
    let cards = stack.show(ui, |ui, index, rect| match own.get(index) {
        Some(producer) => draw_own_producer(ui, view, producer, rect),
        None => draw_application(ui, view, &flow, applications[index - own.len()], rect),
    });
    placed.cards.extend(
        cards
            .into_iter()
            .map(|(index, rect)| (own.get(index).copied(), rect)),
    );
    placed
}

fn draw_new_producer(ui: &mut Ui, view: &mut ViewContext<'_>, topic: &str) {
    let is_confirmed = if takes_made_up_values(view, topic) {
        let state = OverviewState::of(view);
        widgets::small(ui, "Records per second");
        let rate = widgets::number_input(ui, &mut state.producer_rate, "Rate of the new producer");
        widgets::small(ui, "Keys, separated by commas");
        let keys = widgets::hinted_field(
            ui,
            &mut state.producer_keys,
            "Keys of the new producer",
            "no keys",
        );

        widgets::small(ui, "Its values are made-up words.");

        let problem = typed_rate_and_keys(state).err();
        if let Some(problem) = &problem {
            widgets::small_warning(ui, problem);
        }
        let button = widgets::primary_button_if(ui, problem.is_none(), "Start the producer");
        problem.is_none()
            && (button.clicked() || widgets::is_entered(&rate) || widgets::is_entered(&keys))
    } else {
        widgets::small_wrapped(
            ui,
            "This topic's consumers may fail on made-up values, so its producer needs a template.",
        );
        widgets::primary_button(ui, "Open Produce").clicked()
    };

    if is_confirmed {
        add_producer(view, topic);
        ui.close();
    }
}

fn draw_own_producer(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    producer: &ProducerSnapshot,
    rect: Rect,
) {
    let theme = ColorTheme::of(ui);
    let plan = &producer.plan;
    let waiting = producer
        .sent
        .saturating_sub(producer.acked + producer.failed);
    // More than a second's records without an acknowledgement are not just in flight.
    let (status, color, edge) = if waiting as f64 > plan.rate.max(1.0) {
        ("waiting".to_owned(), theme.warning, PanelEdge::Warning)
    } else if producer.is_paused {
        ("paused".to_owned(), theme.warning, PanelEdge::Plain)
    } else {
        (String::new(), theme.muted, PanelEdge::Plain)
    };
    let progress = if edge == PanelEdge::Warning {
        format!("{} not acknowledged", format::count(waiting))
    } else if producer.failed > 0 {
        format!("{} failed", format::count(producer.failed))
    } else {
        format!("{} sent", format::count(producer.sent))
    };
    let acks = match plan.settings.acks {
        Acks::None => "0",
        Acks::Leader => "1",
        Acks::All => "all",
    };

    let card = ClientCard {
        name: &plan.name,
        status: (status, color),
        details: vec![format!("{progress} · acks={acks}")],
        records: Vec::new(),
        edge,
        item: SelectedItem::Producer(producer.id),
        has_buttons: controls_clients(view),
    };
    if let Some(mut line) = card.draw(ui, view, rect) {
        draw_buttons(&mut line, view, producer);
    }
}

fn draw_buttons(ui: &mut Ui, view: &mut ViewContext<'_>, producer: &ProducerSnapshot) {
    let ProducerSnapshot { id, ref plan, .. } = *producer;
    let label = if plan.rate < 1_000.0 {
        format!("{}/s ▾", (plan.rate * 100.0).round() / 100.0)
    } else {
        format!("{}k/s ▾", (plan.rate / 100.0).round() / 10.0)
    };
    card_menu(ui, &label, &format!("Rate of {}", plan.name), |ui| {
        if let Some(rate) = rate_entries(ui, &OFFERED_RATES, plan.rate) {
            view.send_reporting_failure(Command::Producer(ProducerRequest::SetRate { id, rate }));
        }
    });

    let (label, request) = if producer.is_paused {
        ("Resume", ProducerRequest::Resume { id })
    } else {
        ("Pause", ProducerRequest::Pause { id })
    };
    if card_button(ui, label, &format!("{label} {}", plan.name)).clicked() {
        view.send_reporting_failure(Command::Producer(request));
    }

    let stop = format!("Stop {}", plan.name);
    if card_button(ui, "×", &stop).on_hover_text(&stop).clicked() {
        view.send_reporting_failure(Command::StopProducer { id });
    }
}

impl PlacedProducers<'_> {
    pub fn draw_connectors(&self, ui: &Ui, traffic: &TopicTraffic<'_>, rows: &PlacedPartitions) {
        let theme = ColorTheme::of(ui);
        let plain = Stroke::new(size::LINE, theme.faint);
        let hot = traffic.hot_partition().map(|hot| hot.partition.index);
        let partitions = rows
            .iter()
            .map(|(index, rect)| (traffic.partitions[*index].partition.index, *rect));
        let Some(all) = partitions.clone().map(|(_, rect)| rect).reduce(Rect::union) else {
            return;
        };

        for (producer, card) in &self.cards {
            let Some(producer) = producer else {
                // A snapshot has the topics of an application but not its partitions, so its connector ends at a bar beside all.
                let end = pos2(all.left() - space::XS, all.y_range().clamp(card.center().y));
                ui.painter().vline(end.x, all.y_range(), plain);
                draw_connector(ui, card.right_center(), end, plain);
                continue;
            };

            let is_cause = !producer.is_paused
                && traffic
                    .rate()
                    .is_some_and(|total| producer.plan.rate > total / 2.0);
            for (index, row) in partitions.clone() {
                if producer
                    .routes
                    .partition(&traffic.topic.name, index)
                    .is_some()
                {
                    let stroke = if is_cause && hot == Some(index) {
                        Stroke::new(2.0 * size::LINE_STRONG, theme.warning)
                    } else {
                        plain
                    };
                    draw_connector(ui, card.right_center(), row.left_center(), stroke);
                }
            }
        }

        let sent = self
            .sent
            .and_then(|(sent, _)| partitions.clone().find(|(index, _)| *index == sent));
        if let Some((card, (_, row))) = self.send_card.zip(sent) {
            draw_connector(
                ui,
                card.right_center(),
                row.left_center(),
                Stroke::new(size::LINE_STRONG, theme.accent),
            );
        }
    }
}
