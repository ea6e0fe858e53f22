//! Two bar charts on one scale: each partition's share of a sample, now and with another partitioning.

use std::collections::BTreeMap;

use egui::{Align2, Color32, Rect, Role, Sense, Ui, WidgetInfo, pos2, vec2};
use klar_model::{PartitionSpread, PartitioningPreview, share_text};
use klar_query::format;
use klar_query::key_colours::KeyPalette;
use klar_query::value_colours::HUES;
use klar_widgets::elided;
use klar_widgets::theme::{self, ColorTheme, partitioning as measure, size, space};

/// A key has a colour if it has at least this share of the records.
const MIN_COLOURED_SHARE: f64 = 0.05;
/// The most partitions whose shares a chart's text alternative lists.
const MAX_DESCRIBED_PARTITIONS: usize = 24;

/// The hues of the large keys by name. A key keeps its hue while the dialog is open.
#[derive(Default)]
pub struct LargeKeyHues(BTreeMap<String, usize>);

impl LargeKeyHues {
    /// A key that the view behind the dialog shows has the same hue here, if that is free.
    pub fn assign(&mut self, preview: &PartitioningPreview, palette: &KeyPalette) {
        let spreads = std::iter::once(&preview.now).chain(&preview.then);
        let keys = spreads.flat_map(|spread| &spread.largest_keys);
        let large =
            keys.filter(|key| key.records as f64 >= MIN_COLOURED_SHARE * preview.records as f64);
        let names = Vec::from_iter(large.map(|key| &key.name));
        self.0.retain(|name, _| names.contains(&name));

        let shown = palette
            .legend()
            .filter_map(|(hue, key)| Some((*names.iter().find(|name| ***name == key.name)?, hue)));
        let any = names
            .iter()
            .flat_map(|name| (0..HUES).map(move |hue| (*name, hue)));
        for (name, hue) in shown.chain(any) {
            if !self.0.contains_key(name) && !self.0.values().any(|used| *used == hue) {
                self.0.insert(name.clone(), hue);
            }
        }
    }
}

/// Draws both charts. Returns the place of the second one if the preview has none.
pub fn draw(
    ui: &Ui,
    rect: Rect,
    preview: &PartitioningPreview,
    hues: &LargeKeyHues,
) -> Option<Rect> {
    let count = preview.now.records.len();
    let other_count = preview
        .then
        .as_ref()
        .map_or(count, |then| then.records.len());
    let share = count as f32 / (count + other_count).max(1) as f32;
    let share = share.clamp(measure::CHART_MIN_SHARE, 1.0 - measure::CHART_MIN_SHARE);
    let left = rect.with_max_x(rect.left() + (rect.width() - measure::CHART_GAP) * share);
    let right = rect.with_min_x(left.right() + measure::CHART_GAP);

    let spreads = std::iter::once(&preview.now).chain(&preview.then);
    let chart = SpreadChart {
        ui,
        hues,
        records: preview.records.max(1) as f64,
        top_share: spreads
            .flat_map(|spread| spread.shares())
            .fold(f64::MIN_POSITIVE, f64::max),
    };
    chart.draw(
        left,
        &format!("Now, with {}", format::count(count as u64)),
        &preview.now,
    );

    let Some(then) = &preview.then else {
        return Some(right);
    };
    chart.draw(
        right,
        &format!("With {}", format::count(other_count as u64)),
        then,
    );
    None
}

struct SpreadChart<'a> {
    ui: &'a Ui,
    hues: &'a LargeKeyHues,
    records: f64,
    /// The share of a bar of full height.
    top_share: f64,
}

impl SpreadChart<'_> {
    fn draw(&self, rect: Rect, title: &str, spread: &PartitionSpread) {
        let (painter, theme) = (self.ui.painter(), ColorTheme::of(self.ui));
        let shares = Vec::from_iter(spread.shares());

        // Where the partitions outnumber the pixels, a bar stands for the busiest of several.
        let [min_pitch, max_pitch] = measure::BAR_PITCH;
        let per_bar = shares
            .len()
            .div_ceil((rect.width() / min_pitch).max(1.0) as usize)
            .max(1);
        let pitch = (rect.width() / shares.len().div_ceil(per_bar) as f32).min(max_pitch);
        let heading = match per_bar {
            1 => title.to_owned(),
            _ => format!("{title} (the busiest of every {per_bar})"),
        };
        painter.text(
            rect.left_top(),
            Align2::LEFT_TOP,
            heading,
            theme::heading(),
            theme.text,
        );

        let plot = rect
            .with_min_y(rect.top() + 2.0 * measure::LINE)
            .with_max_y(rect.bottom() - measure::LINE);
        painter.hline(plot.x_range(), plot.bottom(), theme.hairline());
        self.draw_bars(plot, spread, &shares, (per_bar, pitch));

        let id = self.ui.scope_id().with(title);
        let response = self.ui.interact(rect, id, Sense::hover());
        response.widget_info(|| WidgetInfo::labeled(Role::Image, true, describe(title, &shares)));
        let pointed = response
            .hover_pos()
            .map(|at| ((at.x - plot.left()) / pitch) as usize * per_bar);
        if let Some(partition) = pointed.and_then(|first| busiest_of(&shares, first, per_bar)) {
            response.on_hover_text_at_pointer(describe_partition(
                spread,
                partition,
                shares[partition],
            ));
        }
    }

    fn draw_bars(
        &self,
        plot: Rect,
        spread: &PartitionSpread,
        shares: &[f64],
        (per_bar, pitch): (usize, f32),
    ) {
        let (painter, theme) = (self.ui.painter(), ColorTheme::of(self.ui));
        let busiest = busiest_of(shares, 0, shares.len());
        let number_every = (measure::LABEL_PITCH / pitch).ceil() as usize;

        let partitions = (0..).map_while(|bar| busiest_of(shares, bar * per_bar, per_bar));
        for (bar, partition) in partitions.enumerate() {
            let middle = plot.left() + (bar as f32 + 0.5) * pitch;
            let size = vec2(pitch * measure::BAR_FILL, plot.height());
            let column = Rect::from_center_size(pos2(middle, plot.center().y), size);
            let top = self.draw_bar(column, spread, partition, shares[partition]);

            let label = |y: f32, align: Align2, text: String, color: Color32| {
                painter.text(pos2(middle, y), align, text, theme::mono_small(), color);
            };
            if pitch >= measure::LABEL_PITCH || busiest == Some(partition) {
                let share = share_text(shares[partition]);
                label(top - space::XS, Align2::CENTER_BOTTOM, share, theme.text);
            }
            if bar.is_multiple_of(number_every) {
                let (y, number) = (plot.bottom() + space::XS, (bar * per_bar).to_string());
                label(y, Align2::CENTER_TOP, number, theme.muted);
            }
        }
    }

    /// Draws a partition's bar with its large keys on top. Returns its upper edge.
    fn draw_bar(
        &self,
        column: Rect,
        spread: &PartitionSpread,
        partition: usize,
        share: f64,
    ) -> f32 {
        let (painter, theme) = (self.ui.painter(), ColorTheme::of(self.ui));
        let height = |share: f64| (share / self.top_share) as f32 * column.height();
        let top = column.bottom() - height(share).max(if share > 0.0 { size::LINE } else { 0.0 });
        painter.rect_filled(column.with_min_y(top), 0.0, theme.key_other);

        let mut next = top;
        for key in &spread.largest_keys {
            let here = key.partitions.iter().find(|(index, _)| *index == partition);
            let Some(((_, records), hue)) = here.zip(self.hues.0.get(&key.name)) else {
                continue;
            };
            let part = column
                .with_min_y(next)
                .with_max_y(next + height(*records as f64 / self.records));
            let fill = theme.keys[*hue];
            painter.rect_filled(part, 0.0, fill);
            painter.hline(part.x_range(), part.bottom(), (size::LINE, theme.panel));
            next = part.bottom();

            let [min_width, min_height] = measure::NAMED_PART;
            if part.width() >= min_width && part.height() >= min_height {
                let color = theme.on_record(fill);
                let name = elided(
                    self.ui,
                    &key.name,
                    theme::small_heading(),
                    color,
                    part.width() - space::XS,
                );
                painter.galley(part.center() - name.size() / 2.0, name, color);
            }
        }
        top
    }
}

/// The busiest of `count` partitions from `first` on.
fn busiest_of(shares: &[f64], first: usize, count: usize) -> Option<usize> {
    let partitions = first..shares.len().min(first + count);
    partitions
        .rev()
        .max_by(|a, b| shares[*a].total_cmp(&shares[*b]))
}

fn describe(title: &str, shares: &[f64]) -> String {
    let listed = shares.iter().take(MAX_DESCRIBED_PARTITIONS);
    let listed = Vec::from_iter(listed.map(|share| share_text(*share))).join(", ");
    let more = if shares.len() > MAX_DESCRIBED_PARTITIONS {
        ", …"
    } else {
        ""
    };
    format!("{title}: {listed}{more}")
}

fn describe_partition(spread: &PartitionSpread, partition: usize, share: f64) -> String {
    let records = format::pluralize(spread.records[partition], "record");
    let mut text = format!("Partition {partition}: {}, {records}", share_text(share));
    if spread.unhashed_records > 0 {
        text += " and its part of those without a key";
    }

    for key in &spread.largest_keys {
        if let Some((_, records)) = key.partitions.iter().find(|(index, _)| *index == partition) {
            text += &format!("\n{}: {}", key.name, format::pluralize(*records, "record"));
        }
    }
    text
}
