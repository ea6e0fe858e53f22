//! A topic's Overview: its partitions below their brokers, between its producers and the members of one group.
//!
//! `traffic` and `members` measure, `explanation` and `caption` word the result, and the others draw it. The layout depends
//! only on the space and on the number of cards, so a fault moves nothing. Only the cards in view are drawn.

pub mod actions;
mod answers;
mod applications;
mod brokers;
mod caption;
mod cards;
pub mod explanation;
mod flag;
mod lag_card;
mod lag_causes;
mod member_column;
pub mod members;
mod producer_column;
pub mod question_card;
mod record_strip;
mod rows;
mod slots;
mod state;
pub mod traffic;

use std::sync::Arc;

use egui::{Rect, Sense, Ui};
use klar_model::TopicSnapshot;
use klar_widgets::theme::{cluster, overview as measure, size, space};

use self::state::OverviewState;

pub use self::state::{choose_group, is_moving_flag};
use self::traffic::TopicTraffic;
use crate::components::{armed_rules, what_if};
use crate::context::ViewContext;
use crate::context::main_view::{DrawCard, DrawSendCard, TopicTabContent};
use klar_widgets::panels::take_top;

pub struct OverviewTab {
    pub draw_send_card: DrawSendCard,
    pub draw_question: DrawCard,
}

impl TopicTabContent for OverviewTab {
    fn draw_tab(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>, topic: &Arc<TopicSnapshot>) {
        let Some(topic) = view.snapshot.topic(&topic.name) else {
            return;
        };
        view.mark_consuming_groups_visible(&topic.name);
        let group = choose_group(view, &topic.name);
        let traffic = TopicTraffic::measure(view, topic, group);

        let whole = ui.available_rect_before_wrap();
        let has_question = what_if::actions::is_card_shown(view);
        let keeps_producers = OverviewState::of(view).keeps_producers;
        let layout = OverviewLayout::new(whole, has_question, keeps_producers);
        brokers::draw(ui, view, topic, layout.brokers);

        // `Tab` follows the order of drawing, and so the path of a record.
        let producers = layout
            .producers
            .map(|column| producer_column::draw(ui, view, topic, column, self.draw_send_card));
        let sent = producers.as_ref().and_then(|producers| producers.sent);
        let placed = rows::draw(ui, view, &traffic, layout.partitions, sent);
        if let Some(producers) = producers {
            producers.draw_connectors(ui, &traffic, &placed);
        }
        if let Some(column) = layout.members {
            member_column::draw(ui, view, &traffic, column, &placed);
        }

        // A press on *Send* takes the focus until the button is released.
        let is_pressed = ui.input(|input| input.pointer.any_down());
        let is_typing = layout
            .producers
            .is_some_and(|column| is_typing_in(ui, column));
        OverviewState::of(view).keeps_producers = is_typing || keeps_producers && is_pressed;

        if group.is_some() {
            lag_card::draw(ui, view, &traffic, layout.lag);
        }
        let caption = match group {
            Some(_) => layout.caption,
            None => layout.caption.union(layout.lag),
        };
        if has_question {
            (self.draw_question)(ui, view, caption);
        } else {
            caption::draw(ui, view, &traffic, caption);
        }
        ui.allocate_rect(whole, Sense::hover());
    }

    fn on_hidden(&mut self, view: &mut ViewContext<'_>) {
        let state = OverviewState::of(view);
        state.moving_flag = None;
        state.keeps_producers = false;
    }
}

/// Draws *What if…* in the header of the topic's page, from right to left, and the armed rules, which have no banner there.
pub fn draw_header_controls(ui: &mut Ui, view: &mut ViewContext<'_>) {
    if view.profile().controls_brokers {
        what_if::menu::draw(ui, view);
    }
    if ui.available_width() >= size::COLUMN_MIN {
        armed_rules::draw_chip(ui, view, ui.available_width());
    }
}

/// Whether a text field in the producers' column or its menu has the focus.
fn is_typing_in(ui: &Ui, column: Rect) -> bool {
    let focused = ui.memory(|memory| memory.focused());
    let field = focused.and_then(|id| ui.ctx().read_response(id));
    ui.ctx().text_edit_focused() && field.is_some_and(|field| field.rect.intersects(column))
}

struct OverviewLayout {
    brokers: Rect,
    producers: Option<Rect>,
    partitions: Rect,
    members: Option<Rect>,
    caption: Rect,
    lag: Rect,
}

impl OverviewLayout {
    fn new(whole: Rect, has_question: bool, keeps_producers: bool) -> OverviewLayout {
        let part = |total: f32, (share, [least, most]): (f32, [f32; 2])| {
            (total * share).clamp(least, most).round()
        };
        let mut area = whole;
        let brokers = take_top(&mut area, measure::BROKER_HEIGHT);
        take_top(&mut area, space::XS);

        let gap = part(whole.width(), measure::CONNECTOR_COLUMN);
        let members_left = area.right() - part(whole.width(), measure::MEMBER_COLUMN);
        let caption_right = members_left - gap;
        let text_height = (measure::CAPTION_AREA / (caption_right - area.left()))
            .min(whole.height() * measure::MAX_CAPTION_SHARE)
            .round();
        let caption_height = if has_question {
            text_height.max(cluster::FAULT) + size::CONTROL
        } else {
            text_height.max(part(whole.height(), measure::CAPTION))
        };
        let bottom = area.with_min_y(area.bottom() - caption_height);
        area.max.y = (bottom.top() - space::XS).max(area.top() + 2.0 * size::CONTROL);

        let is_wide = whole.width() >= measure::MIN_WIDTH_FOR_PRODUCERS;
        let producers = (is_wide || keeps_producers)
            .then(|| area.with_max_x(area.left() + part(whole.width(), measure::PRODUCER_COLUMN)));
        let members = (is_wide || !keeps_producers).then(|| area.with_min_x(members_left));
        let left = producers.map_or(area.left(), |column| column.right() + gap);
        let right = members.map_or(area.right(), |column| column.left() - gap);

        OverviewLayout {
            brokers,
            producers,
            partitions: area.with_min_x(left).with_max_x(right),
            members,
            caption: bottom.with_max_x(caption_right),
            lag: bottom.with_min_x(members_left),
        }
    }
}
