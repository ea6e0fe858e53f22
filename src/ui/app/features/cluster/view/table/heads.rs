//! The head of the replica table: each broker with its state, its faulty links and its buttons.

use egui::{Align, Align2, Color32, Rect, Ui, vec2};
use klar_base::ids::BrokerId;
use klar_base::word_lists::join_with_and;
use klar_model::{BrokerSnapshot, ClusterSnapshot, TopicSnapshot};
use klar_query::format;
use klar_query::replicas::leader_and_replica_counts;
use klar_widgets as widgets;
use klar_widgets::card_controls::{control_line, fitted_label};
use klar_widgets::panels::take_top;
use klar_widgets::theme::{self, ColorTheme, cluster as measure, space};

use super::columns::{NUMBER_TITLES, ReplicaTableColumns, clipped};
use crate::components::broker_buttons::draw_operations;
use crate::components::broker_state::{draw_state_icon, state_text_variants};
use crate::context::ViewContext;
use crate::features::cluster::query::links::{BrokerPairLink, LinkAppearance};
use crate::features::cluster::topic_choice::listed_topics;
use crate::features::cluster::view::card::draw_broker_frame;
use crate::features::cluster::view::card_header::{describe, interact_with_broker};

/// Counting a broker's leaders reads every partition, so a larger cluster goes without.
const MAX_COUNTED_PARTITIONS: usize = 1_000;

/// Draws the head, and each broker's frame down to the end of the `table`.
pub fn draw(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    only: Option<&TopicSnapshot>,
    columns: &ReplicaTableColumns,
    table: Rect,
) {
    let head = table.with_max_y(table.top() + columns.head_height);
    let titles = head.shrink2(vec2(0.0, space::S));
    let muted = ColorTheme::of(ui).muted;
    let title = |at, align, text: &str| ui.painter().text(at, align, text, theme::small(), muted);
    title(
        titles.left_bottom(),
        Align2::LEFT_BOTTOM,
        "topic and partition",
    );
    for (text, cell) in NUMBER_TITLES.into_iter().zip(columns.numbers(titles)) {
        if cell.is_positive() {
            title(cell.right_bottom(), Align2::RIGHT_BOTTOM, text);
        }
    }

    let ui = &mut clipped(ui, "heads", columns.brokers(table));
    for nth in columns.visible_brokers() {
        let broker = &view.snapshot.brokers[nth];
        draw_broker_frame(ui, view, broker, columns.cell(nth, table));
        let counts = listed_counts(view, only, broker.id);
        draw_broker(ui, view, broker, counts, columns.cell(nth, head));
    }
}

/// How many of the table's partitions the broker leads, and how many it holds.
fn listed_counts(
    view: &ViewContext<'_>,
    only: Option<&TopicSnapshot>,
    broker: BrokerId,
) -> Option<(usize, usize)> {
    match only {
        Some(topic) => (topic.partitions.len() <= MAX_COUNTED_PARTITIONS)
            .then(|| leader_and_replica_counts(topic.partitions.iter(), broker)),
        None => (view.partition_stats().partitions <= MAX_COUNTED_PARTITIONS).then(|| {
            let partitions = listed_topics(view).flat_map(|topic| &topic.partitions);
            leader_and_replica_counts(partitions, broker)
        }),
    }
}

fn draw_broker(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    broker: &BrokerSnapshot,
    counts: Option<(usize, usize)>,
    head: Rect,
) {
    let links = link_variants(view.snapshot, broker.id);
    let mut description = describe(view.snapshot, broker, counts, view.now);
    if let Some(links) = links.first() {
        description = format!("{description}, {links}");
    }
    let response = interact_with_broker(ui, view, broker, head, &description);
    let id = response.on_hover_text(description).id;

    let is_narrow = head.width() < measure::MIN_WIDTH_FOR_TABLE_WORDS;
    let padding = if is_narrow { space::XS } else { space::S };
    let mut inside = head.shrink2(vec2(padding, space::M / 2.0));
    let name = take_top(&mut inside, measure::TABLE_HEAD_LINE);
    let status = take_top(&mut inside, measure::TABLE_HEAD_LINE);
    let buttons = if inside.height() > space::XS {
        inside
    } else {
        name
    };
    if view.abilities.break_things && !view.state.presenter.is_exporting {
        let mut line = control_line(ui, id.with("buttons"), buttons, Align::Max);
        draw_operations(&mut line, view, broker, !is_narrow);
    }

    let mut line = control_line(ui, id.with("name"), name, Align::Min);
    draw_state_icon(&mut line, view, broker);
    let names = [format!("Broker {}", broker.id), broker.id.to_string()];
    let ink = ColorTheme::of(ui).text;
    line.label(widgets::first_that_fits(
        ui,
        &names,
        theme::heading(),
        ink,
        line.available_width(),
    ));

    let (mut variants, color) = status_variants(view, broker, links, counts, ColorTheme::of(ui));
    variants.push(String::new());
    let mut line = control_line(ui, id.with("status"), status, Align::Min);
    fitted_label(&mut line, &variants, theme::small(), color);
    if view.snapshot.controller == Some(broker.id) {
        widgets::mark_target(ui, "Controller", status);
    }
}

/// What is wrong with the broker or its links, or else its roles. The longest wording comes first.
fn status_variants(
    view: &ViewContext<'_>,
    broker: &BrokerSnapshot,
    links: Vec<String>,
    counts: Option<(usize, usize)>,
    theme: &ColorTheme,
) -> (Vec<String>, Color32) {
    let (state, color) = state_text_variants(view, broker, theme);
    if color != theme.muted || view.profile().knows_broker_state && !state[0].is_empty() {
        let both = links.iter().map(|links| format!("{} · {links}", state[2]));
        return (both.chain(state.clone()).collect(), color);
    }
    if !links.is_empty() {
        return (links, theme.warning);
    }

    let roles = [
        (view.snapshot.controller == Some(broker.id)).then(|| "controller".to_owned()),
        view.snapshot
            .rack_of(broker.id)
            .map(|rack| format!("rack {rack}")),
        counts
            .filter(|(_, replicas)| *replicas > 0)
            .map(|(leads, _)| format!("leads {}", format::count(leads as u64))),
    ];
    let roles = Vec::from_iter(roles.into_iter().flatten());
    (widgets::fewer_phrases(&roles.join(" · ")), theme.muted)
}

/// Names the broker's cut links, or else its slow ones, in ever shorter wordings.
fn link_variants(snapshot: &ClusterSnapshot, broker: BrokerId) -> Vec<String> {
    if snapshot.links.is_empty() {
        return Vec::new();
    }
    for (appearance, word) in [(LinkAppearance::Cut, "cut"), (LinkAppearance::Slow, "slow")] {
        let peers = snapshot.brokers.iter().map(|peer| peer.id);
        let is_faulty = |peer: &BrokerId| {
            BrokerPairLink::between(snapshot, broker, *peer).appearance() == appearance
        };
        let peers = Vec::from_iter(peers.filter(is_faulty));
        let links = match peers.len() {
            0 => continue,
            1 => "link",
            _ => "links",
        };
        let peers = join_with_and(&peers);
        return vec![
            format!("{links} to {peers} {word}"),
            format!("{word}: {peers}"),
            word.to_owned(),
        ];
    }
    Vec::new()
}
