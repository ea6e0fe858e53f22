//! The partitions' rows: each with its replicas, what is notable about it and the group's lag, around its records.

use egui::{
    Align, Align2, Color32, Layout, Rect, Role, Sense, Stroke, StrokeKind, Ui, Vec2, WidgetInfo,
    vec2,
};
use klar_base::ids::{Offset, PartitionIndex};
use klar_diagnosis::PartitionAvailability;
use klar_model::PartitionSnapshot;
use klar_query::added_clients::restart_offer;
use klar_query::format;
use klar_query::reassignment::is_reassigning;
use klar_query::replicas::ReplicaDisplayRole;
use klar_widgets as widgets;
use klar_widgets::card_controls::{card_button, column_head, control_line, fitted_label};
use klar_widgets::input::focus_group::FocusGroup;
use klar_widgets::panels::{PanelEdge, take_top};
use klar_widgets::record_card::dashed_outline;
use klar_widgets::theme::{self, ColorTheme, overview as measure, radius, size, space};

use super::cards::{CardStack, controls_clients, draw_selectable_panel};
use super::lag_card::{lag_color, lag_text};
use super::record_strip::RecordStrips;
use super::state::OverviewState;
use super::traffic::{PartitionTraffic, TopicTraffic};
use crate::context::ViewContext;
use crate::context::state::{DialogKind, SelectedItem};

/// A low row has room for this many replicas, and its leader is always among them.
const MAX_REPLICAS_IN_LOW_ROW: usize = 5;
/// With fewer records per second in the topic, its partitions' rates differ mostly by chance.
const MIN_RATE_FOR_ROW_RATES: f64 = 8.0;

/// The partitions in view, each by its index in [`TopicTraffic::partitions`] and with its place.
pub type PlacedPartitions = Vec<(usize, Rect)>;

/// `sent` is where the user's last record was written.
pub fn draw(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    traffic: &TopicTraffic<'_>,
    mut column: Rect,
    sent: Option<(PartitionIndex, Offset)>,
) -> PlacedPartitions {
    draw_head(
        &mut column_head(ui, "partitions", &mut column),
        view,
        traffic,
    );

    let revealed = std::mem::replace(&mut OverviewState::of(view).revealed, sent);
    let arrived = sent.filter(|sent| revealed != Some(*sent));
    let stack = CardStack {
        id: ui.scope_id().with(("partitions", &traffic.topic.name)),
        column,
        count: traffic.partitions.len(),
        pitch: measure::PARTITION_PITCH,
        revealed: arrived.map(|(partition, _)| partition.0 as usize),
    };

    let hot = traffic.hot_partition().map(|hot| hot.partition.index);
    let is_busy = traffic.rate() >= Some(MIN_RATE_FOR_ROW_RATES);
    let mut strips = RecordStrips::new(view, traffic, sent);
    let placed = stack.show(ui, |ui, index, rect| {
        let row = &traffic.partitions[index];
        let rate = if is_busy { row.rate } else { None };
        let note = RowNote::new(
            ColorTheme::of(ui),
            row,
            rate,
            hot == Some(row.partition.index),
        );
        let tab_stop = FocusGroup::begin(ui);
        let records = draw_row(ui, view, traffic, row, note, rect);
        strips.draw(ui, view, row, records);
        tab_stop.end(ui);
    });
    strips.finish(view);
    placed
}

fn draw_head(ui: &mut Ui, view: &mut ViewContext<'_>, traffic: &TopicTraffic<'_>) {
    let topic = traffic.topic;
    if controls_clients(view)
        && !topic.internal
        && card_button(ui, "+ Partition", "Add partitions").clicked()
    {
        view.state.dialog = Some(DialogKind::AddPartitions(topic.name.clone()));
    }

    ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
        if controls_clients(view)
            && let Some((label, command)) = restart_offer(view.snapshot, &topic.name)
        {
            if widgets::name_link(ui, &label).clicked() {
                view.send_reporting_failure(command);
            }
            return;
        }

        let partitions = format::pluralize(topic.partitions.len() as u64, "partition");
        let replicas = format::pluralize(topic.replication_factor as u64, "replica");
        let facts = format!("{partitions} · {replicas} · the filled square is the leader");
        let muted = ColorTheme::of(ui).muted;
        fitted_label(ui, &widgets::fewer_phrases(&facts), theme::body(), muted);
    });
}

/// The most important fact about a partition.
struct RowNote {
    /// The longest wording first.
    variants: Vec<String>,
    color: Color32,
    edge: PanelEdge,
}

impl RowNote {
    fn new(
        theme: &ColorTheme,
        row: &PartitionTraffic<'_>,
        rate: Option<f64>,
        is_hot: bool,
    ) -> RowNote {
        let note = |variants: &[&str], color, edge| RowNote {
            variants: variants
                .iter()
                .chain(&[""])
                .map(|text| (*text).to_owned())
                .collect(),
            color,
            edge,
        };
        match row.availability {
            PartitionAvailability::Available => {}
            PartitionAvailability::Offline => {
                return note(&["offline"], theme.bad, PanelEdge::Dead);
            }
            PartitionAvailability::UnderMinIsr => {
                let variants = ["too few in sync for acks=all", "too few in sync", "low ISR"];
                return note(&variants, theme.bad, PanelEdge::Dead);
            }
            _ => return note(&["writes wait"], theme.warning, PanelEdge::Warning),
        }

        if is_reassigning(row.partition) {
            let variants = ["being reassigned", "moving"];
            return note(&variants, theme.accent, PanelEdge::Plain);
        }
        if row.has_new_leader
            && let Some(leader) = row.partition.leader
        {
            let long = format!("broker {leader} is the new leader");
            return note(&[&long, "new leader"], theme.ok, PanelEdge::Plain);
        }
        if let Some(repeated) = &row.repeated {
            let count = format::count(repeated.count);
            let text = if repeated.is_done {
                format!("{count} {} twice", repeated.verb())
            } else {
                format!("{count} not committed")
            };
            return note(&[&text], theme.warning, PanelEdge::Plain);
        }

        let rate = rate.map(format::rate).unwrap_or_default();
        if !is_hot {
            return note(&[&rate], theme.muted, PanelEdge::Plain);
        }
        let with_key = row.keys.first().map_or(rate.clone(), |key| {
            let share = format!("{:.0} %", key.share * 100.0);
            format!(
                "{rate} · {}",
                widgets::bidi::join_fields(&[&key.name, &share])
            )
        });
        note(&[&with_key, &rate], theme.warning, PanelEdge::Warning)
    }
}

/// Draws everything but the records, and returns the space for those.
fn draw_row(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    traffic: &TopicTraffic<'_>,
    row: &PartitionTraffic<'_>,
    note: RowNote,
    rect: Rect,
) -> Rect {
    let index = row.partition.index;
    let name = format!("Partition {index}");
    let lag = lag_text(view, traffic, std::slice::from_ref(row));
    let description = format!("{name}: {lag}; {}", note.variants[0]);
    let item = SelectedItem::Partition(traffic.topic.name.clone(), index);
    let id = draw_selectable_panel(ui, view, (rect, note.edge), item, &description).id;

    let is_tall = rect.height() >= measure::TALL_PARTITION;
    let spare = rect.height() - measure::TALL_PARTITION;
    let padding = (spare / space::S)
        .clamp(size::LINE_STRONG, space::M)
        .floor();
    let mut records = rect.shrink2(vec2(space::S + size::LINE_STRONG, padding));
    let line = if is_tall {
        take_top(&mut records, measure::PARTITION_HEAD)
    } else {
        records
    };
    let lag_color = lag_color(view, traffic, std::slice::from_ref(row));

    if is_tall {
        let mut line = control_line(ui, id.with("head"), line, Align::Max);
        fitted_label(&mut line, &[lag], theme::heading(), lag_color);
        line.with_layout(Layout::left_to_right(Align::Center), |ui| {
            widgets::heading(ui, &name);
            ui.add_space(space::XS);
            if rect.width() >= measure::MIN_WIDTH_FOR_NOTE {
                widgets::small(ui, "on brokers");
            }
            let room = ui.available_width() / (measure::REPLICA + space::XS);
            draw_replicas(ui, row.partition, room as usize);
            ui.add_space(space::XS);
            fitted_label(ui, &note.variants, theme::body(), note.color);
        });
        return records;
    }

    let is_wide = rect.width() >= measure::MIN_WIDTH_FOR_NOTE;
    let room = if is_wide { MAX_REPLICAS_IN_LOW_ROW } else { 1 };
    let replicas = room.min(traffic.topic.replication_factor as usize);
    records = draw_number_and_replicas(ui, id, row.partition, replicas, records);

    let mut draw_at_right = |name: &str, width: f32, variants: &[String], color| {
        let rect = records.with_min_x(records.right() - width);
        records.max.x = rect.left();
        fitted_label(
            &mut control_line(ui, id.with(name), rect, Align::Max),
            variants,
            theme::small(),
            color,
        );
    };
    let bare_lag = lag.trim_start_matches("lag ").to_owned();
    draw_at_right("lag", measure::PARTITION_LAG, &[lag, bare_lag], lag_color);
    if is_wide {
        draw_at_right("note", measure::PARTITION_NOTE, &note.variants, note.color);
    }
    records
}

/// Draws the left end of a low row, and returns the rest of it.
fn draw_number_and_replicas(
    ui: &mut Ui,
    id: egui::Id,
    partition: &PartitionSnapshot,
    replicas: usize,
    mut records: Rect,
) -> Rect {
    let mut number = control_line(ui, id.with("number"), records, Align::Min);
    fitted_label(
        &mut number,
        &[partition.index.to_string()],
        theme::heading(),
        ColorTheme::of(ui).text,
    );
    records.min.x = number
        .cursor()
        .left()
        .max(records.left() + measure::PARTITION_NUMBER);
    draw_replicas(
        &mut control_line(ui, id.with("replicas"), records, Align::Min),
        partition,
        replicas,
    );
    records.min.x += replicas as f32 * (measure::REPLICA + space::XS) + space::XS;
    records
}

/// Draws a square with its broker's number for at most `room` replicas. The shape shows the role.
fn draw_replicas(ui: &mut Ui, partition: &PartitionSnapshot, room: usize) {
    let theme = ColorTheme::of(ui);
    let mut replicas = Vec::from_iter(&partition.replicas);
    replicas.sort_by_key(|replica| partition.leader != Some(replica.broker));
    replicas.truncate(room.max(1));
    replicas.sort_by_key(|replica| replica.broker);

    for replica in replicas {
        let (rect, response) =
            ui.allocate_exact_size(Vec2::splat(measure::REPLICA), Sense::hover());
        let role = ReplicaDisplayRole::of(partition, replica);
        let ink = match role {
            ReplicaDisplayRole::Leader => theme.on_leader,
            ReplicaDisplayRole::InSync => theme.text,
            ReplicaDisplayRole::OutOfSync | ReplicaDisplayRole::Adding => theme.warning,
            ReplicaDisplayRole::Offline | ReplicaDisplayRole::Failed => theme.bad,
            ReplicaDisplayRole::Unknown => theme.muted,
        };
        if role == ReplicaDisplayRole::Leader {
            ui.painter().rect_filled(rect, radius::SMALL, theme.leader);
        } else if role == ReplicaDisplayRole::InSync {
            let stroke = Stroke::new(size::LINE, theme.muted);
            ui.painter()
                .rect_stroke(rect, radius::SMALL, stroke, StrokeKind::Inside);
        } else {
            dashed_outline(ui, rect, ink);
        }

        let number = widgets::elided(
            ui,
            &replica.broker.to_string(),
            theme::small(),
            ink,
            rect.width() + space::XS,
        );
        let place = Align2::CENTER_CENTER.anchor_size(rect.center(), number.size());
        ui.painter().galley(place.min.round(), number, ink);
        let name = format!(
            "Partition {} on broker {}: {}",
            partition.index,
            replica.broker,
            role.label()
        );
        response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &name));
        response.on_hover_text(name);
    }
}
