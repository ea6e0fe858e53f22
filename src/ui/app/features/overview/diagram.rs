//! Builds the scene of a topic, adds Overview's controls to its diagram, and acts on what the user does there.

use egui::{Rect, Ui};
use klar_model::RecordAddress;
use klar_widgets::card_controls::column_head;
use klar_widgets::topic_diagram::scene::{ClientCard, SceneClientId, SceneItem, TopicScene};
use klar_widgets::topic_diagram::{self, DiagramColumn, DiagramColumns, DiagramHost, DiagramState};

use super::actions::seek_partition;
use super::client_ids::ShownClient;
use super::state::{OverviewState, show_group};
use super::traffic::TopicTraffic;
use super::{member_column, producer_column, rows};
use crate::context::ViewContext;
use crate::context::main_view::DrawSendCard;
use crate::context::state::SelectedItem;

struct OverviewHost<'a, 'v> {
    view: &'a mut ViewContext<'v>,
    traffic: &'a TopicTraffic<'v>,
    producers: Vec<ShownClient<'v>>,
    consumers: Vec<ShownClient<'v>>,
    draw_send_card: DrawSendCard,
}

pub fn draw<'v>(
    ui: &mut Ui,
    view: &mut ViewContext<'v>,
    traffic: &TopicTraffic<'v>,
    columns: DiagramColumns,
    draw_send_card: DrawSendCard,
) {
    let topic = traffic.topic;
    let (mut state, sent) = match OverviewState::of(view).diagram.take() {
        Some((id, state)) if id == topic.id => (state, OverviewState::of(view).sent),
        _ => (DiagramState::default(), None),
    };

    let wanted = state.rows_to_build(traffic.partitions.len());
    let (producers, producer_cards) = producer_column::build(view, traffic, wanted.clone())
        .into_iter()
        .unzip();
    let (consumers, consumer_cards) = member_column::build(view, traffic).into_iter().unzip();
    let mut host = OverviewHost {
        view,
        traffic,
        producers,
        consumers,
        draw_send_card,
    };
    let scene = TopicScene {
        rows_before: wanted.start,
        rows_after: traffic.partitions.len() - wanted.end,
        rows: rows::build(host.view, traffic, wanted, sent),
        producers: producer_cards,
        consumers: consumer_cards,
        selected: host.selected(),
        ..TopicScene::default()
    };

    // Only the card *You* reports a position, and it is not always drawn.
    OverviewState::of(host.view).sent = None;
    let output = topic_diagram::draw(ui, &scene, columns, &mut state, &mut host);
    if let Some(item) = output.clicked {
        host.select(item);
    }
    if let Some((partition, offset)) = output.seek {
        seek_partition(
            view,
            traffic,
            RecordAddress {
                topic: topic.name.clone(),
                partition,
                offset,
            },
        );
    }
    rows::request_records(view, traffic, &output.visible);

    let overview = OverviewState::of(view);
    if overview.sent != sent {
        if let Some((partition, _)) = overview.sent {
            state.reveal_row(partition.0 as usize);
        }
        ui.ctx().request_repaint();
    }
    overview.diagram = Some((topic.id, state));
}

impl<'v> OverviewHost<'_, 'v> {
    fn clients(&self) -> impl Iterator<Item = &ShownClient<'v>> {
        self.producers.iter().chain(&self.consumers)
    }

    fn selected(&self) -> Option<SceneItem> {
        let shown = &self.traffic.topic.name;
        match &self.view.state.location.selection {
            SelectedItem::Partition(topic, index) if topic == shown => {
                Some(SceneItem::Partition(*index))
            }
            SelectedItem::Record(topic, index, offset) if topic == shown => {
                Some(SceneItem::Record(*index, *offset))
            }
            other => {
                let client = self
                    .clients()
                    .find(|client| client.item().as_ref() == Some(other))?;
                Some(SceneItem::Client(client.id()))
            }
        }
    }

    fn select(&mut self, item: SceneItem) {
        let topic = self.traffic.topic.name.clone();
        let item = match item {
            SceneItem::Partition(index) => Some(SelectedItem::Partition(topic, index)),
            SceneItem::Record(index, offset) => Some(SelectedItem::Record(topic, index, offset)),
            SceneItem::Client(id) => self
                .clients()
                .find(|client| client.id() == id)
                .and_then(ShownClient::item),
            SceneItem::Flag(group) => return show_group(self.view, &group),
        };
        if let Some(item) = item {
            self.view.state.select(item);
        }
    }
}

impl DiagramHost for OverviewHost<'_, '_> {
    fn draw_head(
        &mut self,
        ui: &mut Ui,
        column: DiagramColumn,
        area: &mut Rect,
    ) -> Option<(ClientCard, Rect)> {
        let (view, traffic) = (&mut *self.view, self.traffic);
        match column {
            DiagramColumn::Producers => {
                let is_empty = self.producers.is_empty();
                return producer_column::draw_head(
                    ui,
                    view,
                    traffic.topic,
                    area,
                    self.draw_send_card,
                    is_empty,
                );
            }
            DiagramColumn::Partitions => {
                rows::draw_head(&mut column_head(ui, "partitions", area), view, traffic)
            }
            DiagramColumn::Consumers => {
                member_column::draw_head(ui, view, traffic, area, self.consumers.is_empty())
            }
        }
        None
    }

    fn draw_controls(&mut self, line: &mut Ui, id: &SceneClientId) {
        let mut clients = self.producers.iter().chain(&self.consumers);
        match clients.find(|client| client.id() == *id) {
            Some(ShownClient::Producer(producer)) => {
                producer_column::draw_buttons(line, self.view, producer)
            }
            Some(ShownClient::Consumer(own)) => member_column::draw_buttons(line, self.view, *own),
            Some(ShownClient::You | ShownClient::Member(..) | ShownClient::Application(..))
            | None => {}
        }
    }
}
