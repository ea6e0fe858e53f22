//! Partition ownership over time: one band per partition, running left to right like the timeline, hatched where it had
//! no owner. Marks show the group's rebalances. The resolution is the window's sampling interval, about a second.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use egui::{
    Align2, Color32, CornerRadius, Painter, Rect, Role, ScrollArea, Sense, Shape, Stroke, Ui,
    WidgetInfo, pos2, vec2,
};
use klar_base::ids::{PartitionIndex, Time};
use klar_model::{ClusterSnapshot, GroupSnapshot};
use klar_query::format;
use klar_query::groups::{distinct_member_names, member_id_suffix, member_names};
use klar_query::history::{OwnershipSpan, RebalanceRecord};
use klar_widgets::theme::{self, ColorTheme, group, radius, size, space};
use klar_widgets::{PARTITION_SUFFIX, elided, name_column_width, small, small_term};

use crate::context::ViewContext;
use crate::context::replay::{axis_label, timeline_span_us};

/// The least width of the partition names in points, and the share of the view that longer ones may take.
const NAME_MIN_WIDTH: f32 = 132.0;
const NAME_MAX_SHARE: f32 = 0.4;

/// Maps the time range that is shown to x coordinates.
struct BandTimeAxis<'a> {
    snapshot: &'a ClusterSnapshot,
    now: Time,
    span_us: i64,
    name_width: f32,
    left: f32,
    width: f32,
}

impl BandTimeAxis<'_> {
    fn x(&self, time: Time) -> f32 {
        let share = (time.0 - self.now.0 + self.span_us) as f32 / self.span_us as f32;
        self.left + self.width * share.clamp(0.0, 1.0)
    }

    fn start(&self) -> Time {
        Time(self.now.0 - self.span_us)
    }
}

/// The display name and colour of each member, including those that have left.
struct MemberStyles {
    names: BTreeMap<String, String>,
    colors: BTreeMap<String, Color32>,
}

impl MemberStyles {
    fn new<'a>(
        group: &GroupSnapshot,
        theme: &ColorTheme,
        owned: impl Iterator<Item = &'a OwnershipSpan>,
    ) -> MemberStyles {
        let shown = member_names(group);
        let ids = group.members.iter().map(|member| member.id.clone());
        let mut names: BTreeMap<String, String> = ids.zip(shown).collect();

        let owners = owned.filter_map(|span| span.member.as_deref());
        let departed: BTreeSet<_> = owners.filter(|id| !names.contains_key(*id)).collect();
        names.extend(
            departed
                .iter()
                .map(|id| (*id).to_owned())
                .zip(departed_names(&departed)),
        );

        let colors = names.keys().cloned().zip(theme.keys.into_iter().cycle());
        MemberStyles {
            colors: colors.collect(),
            names,
        }
    }

    fn name(&self, id: &str) -> &str {
        self.names.get(id).map_or("", String::as_str)
    }
}

/// Names members that have left, of which only the ids are known.
fn departed_names(member_ids: &BTreeSet<&str>) -> Vec<String> {
    /// A classic member id is the client id, followed by a hyphen and a UUID.
    const SUFFIX_BYTES: usize = 37;

    let clients = member_ids.iter().map(|id| {
        (
            id.get(..id.len().saturating_sub(SUFFIX_BYTES))
                .unwrap_or(""),
            *id,
        )
    });
    let names = distinct_member_names(clients.clone());
    let labels = clients.zip(names).map(|((client, id), name)| match client {
        "" => format!("…{} (left)", member_id_suffix(id)),
        _ => format!("{name} (left)"),
    });
    labels.collect()
}

/// Draws the bands, at most `height` points high.
pub fn draw(
    ui: &mut Ui,
    view: &ViewContext<'_>,
    group: &GroupSnapshot,
    rebalances: &[&RebalanceRecord],
    height: f32,
) {
    let theme = ColorTheme::of(ui);
    let history = view.history.groups();
    let bands: Vec<_> = history.owners(&group.group).collect();
    let owned = bands.iter().flat_map(|(.., owned)| owned.iter());
    let members = MemberStyles::new(group, theme, owned);
    let topics = bands.iter().map(|(topic, ..)| *topic);
    let wanted = name_column_width(ui, topics, PARTITION_SUFFIX, &theme::body()) + space::S;
    let name_width = wanted
        .min(ui.available_width() * NAME_MAX_SHARE)
        .max(NAME_MIN_WIDTH);
    let axis = BandTimeAxis {
        snapshot: view.snapshot,
        now: view.now,
        span_us: timeline_span_us(view),
        name_width,
        left: ui.max_rect().left() + name_width,
        width: ui.available_width() - name_width - space::S,
    };
    draw_legend(ui, theme, &members);
    let high = group::BAND_PITCH * bands.len() as f32;
    let top = ui.cursor().top();
    let height = height - group::BAND_PITCH * 2.0;
    let drawn = ScrollArea::vertical()
        .id_salt(("bands", &group.group))
        .max_height(height)
        .auto_shrink([false, true])
        .show_viewport(ui, |ui, viewport| {
            ui.set_height(high);
            let pitch = group::BAND_PITCH;
            let first = (viewport.top() / pitch).floor().max(0.0) as usize;
            let end = ((viewport.bottom() / pitch).ceil() as usize).min(bands.len());
            let y = ui.max_rect().top();
            for (index, band) in bands.iter().enumerate().take(end).skip(first) {
                let y = y + pitch * index as f32;
                draw_partition_row(ui, theme, &axis, &members, *band, y);
            }
        });
    let bottom = top + drawn.inner_rect.height().min(high);
    draw_rebalance_marks(ui, theme, &axis, rebalances, top, bottom);
    draw_time_labels(ui, theme, &axis);
}

/// A partition's name and its band.
fn draw_partition_row(
    ui: &mut Ui,
    theme: &ColorTheme,
    axis: &BandTimeAxis<'_>,
    members: &MemberStyles,
    (topic, partition, owned): (&str, PartitionIndex, &VecDeque<OwnershipSpan>),
    y: f32,
) {
    let name = format!("{topic}-{partition}");
    let galley = elided(
        ui,
        &name,
        theme::body(),
        theme.text,
        axis.name_width - space::S,
    );
    let at = pos2(axis.left - axis.name_width, y);
    ui.painter().galley(at, galley, theme.text);
    let whole = Rect::from_min_size(pos2(axis.left, y), vec2(axis.width, group::BAND));
    let response = ui.interact(whole, ui.scope_id().with(("band", &name)), Sense::hover());
    let mut descriptions = Vec::new();
    let mut tooltip = None;
    for (index, one) in owned.iter().enumerate() {
        let until = owned.get(index + 1).map_or(axis.now, |next| next.since);
        if until < axis.start() {
            continue;
        }
        let rect = Rect::from_x_y_ranges(axis.x(one.since)..=axis.x(until), whole.y_range());
        let caption = draw_owner_span(ui, theme, members, one, rect);
        let since = format::time_of_day(axis.snapshot.wall_time_at(one.since));
        let caption = format!("{caption} since {since}");
        if response.hover_pos().is_some_and(|at| rect.contains(at)) {
            tooltip = Some(format!("{name}: {caption}"));
        }
        descriptions.push(caption);
    }
    response.widget_info(|| {
        let text = format!("{name}: {}", descriptions.join(", then "));
        WidgetInfo::labeled(Role::Image, true, text)
    });
    if let Some(caption) = tooltip {
        response.on_hover_text_at_pointer(caption);
    }
}

/// Draws one owner's part of a band, and returns the owner's name.
fn draw_owner_span(
    ui: &Ui,
    theme: &ColorTheme,
    members: &MemberStyles,
    one: &OwnershipSpan,
    rect: Rect,
) -> String {
    let painter = ui.painter();
    let corner = CornerRadius::same(radius::SMALL);
    let Some(id) = &one.member else {
        hatch(painter, rect, theme.bad);
        return "unassigned".to_owned();
    };
    let color = members.colors.get(id).copied().unwrap_or(theme.key_null);
    painter.rect_filled(rect, corner, theme.heat_fill(color));
    let edge = Rect::from_min_max(rect.min, pos2(rect.left() + 3.0, rect.bottom()));
    painter.rect_filled(edge.intersect(rect), corner, color);
    let name = members.name(id);
    let room = rect.width() - space::S;
    if room > space::XL {
        let galley = elided(ui, name, theme::small(), theme.text, room);
        let at = pos2(
            rect.left() + space::S,
            rect.center().y - galley.size().y / 2.0,
        );
        painter.galley(at, galley, theme.text);
    }
    name.to_owned()
}

/// Hatches a rectangle, which marks a time without an owner.
fn hatch(painter: &Painter, rect: Rect, color: Color32) {
    let stroke = Stroke::new(size::LINE, color);
    let painter = painter.with_clip_rect(rect.intersect(painter.clip_rect()));
    let mut x = rect.left() - rect.height();
    while x < rect.right() {
        let from = pos2(x, rect.bottom());
        let to = pos2(x + rect.height(), rect.top());
        painter.add(Shape::line_segment([from, to], stroke));
        x += group::HATCH;
    }
}

fn draw_rebalance_marks(
    ui: &Ui,
    theme: &ColorTheme,
    axis: &BandTimeAxis<'_>,
    rebalances: &[&RebalanceRecord],
    top: f32,
    bottom: f32,
) {
    for one in rebalances
        .iter()
        .filter(|one| one.started_at >= axis.start())
    {
        let x = axis.x(one.started_at);
        let stroke = Stroke::new(size::LINE, theme.warning);
        let line = [pos2(x, top), pos2(x, bottom)];
        let dashes = Shape::dashed_line(&line, stroke, 3.0, 3.0);
        ui.painter().extend(dashes);
    }
}

fn draw_time_labels(ui: &mut Ui, theme: &ColorTheme, axis: &BandTimeAxis<'_>) {
    const PARTS: i64 = 4;
    let (rect, _) = ui.allocate_exact_size(
        vec2(ui.available_width(), group::BAND_PITCH),
        Sense::hover(),
    );
    for part in 0..=PARTS {
        let time = Time(axis.start().0 + axis.span_us * part / PARTS);
        let caption = axis_label(axis.snapshot.wall_time_at(time), axis.span_us);
        let align = match part {
            0 => Align2::LEFT_TOP,
            PARTS => Align2::RIGHT_TOP,
            _ => Align2::CENTER_TOP,
        };
        let at = pos2(axis.x(time), rect.top());
        let font = theme::mono_small();
        ui.painter().text(at, align, caption, font, theme.muted);
    }
}

fn draw_legend(ui: &mut Ui, theme: &ColorTheme, members: &MemberStyles) {
    const MAX_LEGEND_MEMBERS: usize = 10;
    ui.horizontal_wrapped(|ui| {
        ui.spacing_mut().item_spacing.x = space::XS;
        ui.spacing_mut().interact_size.y = 0.0;
        let mark = |ui: &mut Ui| {
            let (rect, _) = ui.allocate_exact_size(vec2(space::L, space::M), Sense::hover());
            rect
        };
        for (id, name) in members.names.iter().take(MAX_LEGEND_MEMBERS) {
            let rect = mark(ui);
            let color = members.colors.get(id).copied().unwrap_or(theme.key_null);
            let corner = CornerRadius::same(radius::SMALL);
            ui.painter()
                .rect_filled(rect, corner, theme.heat_fill(color));
            let edge = Rect::from_min_max(rect.min, pos2(rect.left() + 3.0, rect.bottom()));
            ui.painter().rect_filled(edge, corner, color);
            small(ui, name);
            ui.add_space(space::S);
        }
        let rect = mark(ui);
        hatch(ui.painter(), rect, theme.bad);
        small(ui, "unassigned");
        ui.add_space(space::S);
        let rect = mark(ui);
        let line = [rect.center_top(), rect.center_bottom()];
        let stroke = Stroke::new(size::LINE, theme.warning);
        ui.painter()
            .extend(Shape::dashed_line(&line, stroke, 3.0, 3.0));
        small_term(ui, "rebalance");
    });
    ui.add_space(space::XS);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn departed_members_with_one_client_id_have_distinct_names() {
        let ids = BTreeSet::from([
            "fast-00000000-0000-0000-0000-00000000aaaa",
            "slow-00000000-0000-0000-0000-00000000bbbb",
            "slow-00000000-0000-0000-0000-00000000cccc",
            "withoutClientId0dddd",
        ]);
        assert_eq!(
            departed_names(&ids),
            [
                "fast (left)",
                "slow …bbbb (left)",
                "slow …cccc (left)",
                "…dddd (left)"
            ]
        );
    }
}
