//! Where the brokers' cards go, and in how much detail their replicas are drawn. Plain geometry, no egui calls.

use egui::{Rect, Vec2, pos2, vec2};
use klar_widgets::theme::{cluster as measure, space};

use super::tiles::TileGrid;

/// Up to this many brokers are stacked in one column; more use two columns.
const MAX_STACKED_BROKERS: usize = 5;
/// Records are labelled only if no card has more lanes than this.
pub const MAX_LABELLED_LANES: usize = 8;
/// A card needs space for its header and one row of tiles.
const MIN_CARD_HEIGHT: f32 = measure::HEAD + measure::TILE_NAMED;

/// How much of each replica a card shows: the most that fits on every card.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ReplicaDetailLevel {
    /// A lane of records each.
    Cells,
    /// A bar each, filled to the high watermark.
    Bars,
    /// A tile each.
    Heatmap(TileGrid),
}

/// How replicas are laid out inside every card.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ReplicaLayout {
    pub detail: ReplicaDetailLevel,
    pub columns: usize,
    /// From one replica's top to the next one's.
    pub pitch: f32,
    /// The number of replicas that a card can show.
    pub capacity: usize,
}

impl ReplicaLayout {
    /// The most detailed layout in which the replicas of every card fit into `body`. `replica_counts` has each card's
    /// number of replicas per topic.
    pub fn new(body: Vec2, replica_counts: &[Vec<usize>]) -> ReplicaLayout {
        let rows = max_replicas_per_card(replica_counts).max(1);
        let lanes = [
            (
                ReplicaDetailLevel::Cells,
                measure::LANE_WIDTH,
                measure::LANE,
            ),
            (ReplicaDetailLevel::Bars, measure::BAR_WIDTH, measure::BAR),
        ];
        for (detail, width, height) in lanes {
            let most = ((body.x / width) as usize).max(1);
            for columns in 1..=most {
                let each = rows.div_ceil(columns);
                if each as f32 * height <= body.y {
                    let tallest = match detail {
                        ReplicaDetailLevel::Cells => measure::LANE_MAX,
                        _ => measure::LANE,
                    };
                    return ReplicaLayout {
                        detail,
                        columns,
                        pitch: (body.y / each as f32).min(tallest).floor(),
                        capacity: rows,
                    };
                }
            }
        }
        ReplicaLayout::heatmap(body, rows, replica_counts)
    }

    fn heatmap(body: Vec2, rows: usize, replica_counts: &[Vec<usize>]) -> ReplicaLayout {
        let grid = TileGrid::new(body + vec2(0.0, 2.0 * space::XS), replica_counts);
        ReplicaLayout {
            detail: ReplicaDetailLevel::Heatmap(grid),
            columns: 1,
            pitch: grid.pitch,
            capacity: grid.capacity(rows),
        }
    }

    /// Whether records are large and labelled with their key.
    pub fn is_labelled(&self) -> bool {
        let has_few_lanes = self.columns == 1 && self.capacity <= MAX_LABELLED_LANES;
        self.detail == ReplicaDetailLevel::Cells
            && has_few_lanes
            && self.pitch >= measure::LANE_LABELLED
    }

    /// Height that `rows` replicas take.
    pub fn height(&self, rows: usize) -> f32 {
        match self.detail {
            ReplicaDetailLevel::Heatmap(grid) => grid.height(),
            ReplicaDetailLevel::Cells | ReplicaDetailLevel::Bars => {
                rows.div_ceil(self.columns) as f32 * self.pitch
            }
        }
    }

    /// The rectangle of the `nth` replica's lane or bar in `body`. Rows fill column by column, so that partitions read
    /// from top to bottom.
    pub fn row_rect(&self, body: Rect, rows: usize, nth: usize) -> Rect {
        let each = rows.div_ceil(self.columns).max(1);
        let (column, row) = (nth / each, nth % each);
        let width = body.width() / self.columns as f32;
        let corner = body.min + vec2(width * column as f32, self.pitch * row as f32);
        let last = column + 1 == self.columns;
        let gap = if last { 0.0 } else { space::M };
        Rect::from_min_size(corner, vec2(width - gap, self.pitch))
    }
}

fn max_replicas_per_card(replica_counts: &[Vec<usize>]) -> usize {
    let cards = replica_counts.iter().map(|topics| topics.iter().sum());
    cards.max().unwrap_or(0)
}

/// The layout of the broker cards.
#[derive(Debug, Clone, PartialEq)]
pub struct CardsLayout {
    pub cards: Vec<Rect>,
    pub fit: ReplicaLayout,
    /// Where links are drawn: through the right end of stacked cards, or between two columns. The lines to the clients
    /// run outside the cards, so they never cross a link.
    pub gutter: Rect,
    /// Whether the cards form a single column.
    pub stacked: bool,
    /// The height that each card keeps free below its replicas.
    footer: f32,
}

impl CardsLayout {
    /// Whether this many brokers are stacked in one column.
    pub fn is_single_column(brokers: usize) -> bool {
        brokers <= MAX_STACKED_BROKERS
    }

    /// The minimum height for the cards of this many brokers.
    pub fn min_height(brokers: usize) -> f32 {
        CardsLayout::per_column(brokers) as f32 * (MIN_CARD_HEIGHT + space::XS) - space::XS
    }

    fn per_column(brokers: usize) -> usize {
        if CardsLayout::is_single_column(brokers) {
            brokers.max(1)
        } else {
            brokers.div_ceil(2)
        }
    }

    /// Places as many of `count` boxes as fit in a column beside the cards, centred on them vertically.
    pub fn side_boxes(&self, side: Rect, count: usize) -> Vec<Rect> {
        let size = [side.width(), measure::CLIENT_HEIGHT];
        let least = size[1] + measure::GAP;
        let room = |side: Rect| ((side.height() + measure::GAP) / least).floor().max(1.0) as usize;
        let mut side = side;
        if count > room(side) {
            // Leave space below the last box for the number of boxes that do not fit.
            side.max.y -= space::L;
        }
        let shown = count.min(room(side));
        let each = |height: f32| height / shown.max(1) as f32;
        let cards = self.gutter.y_range();
        let pitch = each(cards.span()).min(each(side.height() + measure::GAP));
        let pitch = pitch.clamp(least, measure::PITCH_MAX);
        let tall = pitch * shown as f32 - (pitch - size[1]);
        let lowest = (side.bottom() - tall).max(side.top());
        let top = (cards.center() - tall / 2.0).clamp(side.top(), lowest);
        let place = |nth: usize| {
            let corner = pos2(side.left(), (top + pitch * nth as f32).round());
            Rect::from_min_size(corner, size.into())
        };
        (0..shown).map(place).collect()
    }

    /// The part of a card above its footer that links do not run through.
    pub fn content(&self, card: Rect) -> Rect {
        let card = card.with_max_y(card.bottom() - self.footer);
        if self.stacked {
            card.with_max_x(self.gutter.left())
        } else {
            card
        }
    }

    /// Lays out one card per entry of `replica_counts`, which has its replicas per topic. The cards move closer
    /// together if space is short.
    pub fn new(area: Rect, replica_counts: &[Vec<usize>], has_links: bool) -> CardsLayout {
        CardsLayout::with_footer(area, replica_counts, has_links, 0.0)
    }

    /// Like [`CardsLayout::new`], with `footer` more points at the bottom of every card.
    pub fn with_footer(
        area: Rect,
        replica_counts: &[Vec<usize>],
        has_links: bool,
        footer: f32,
    ) -> CardsLayout {
        let brokers = replica_counts.len();
        let gutter = match link_track_count(brokers) {
            _ if !CardsLayout::is_single_column(brokers) => measure::GUTTER_WIDE,
            tracks if tracks > 0 && has_links => tracks as f32 * measure::LINK_TRACK + space::XS,
            _ => 0.0,
        };
        let reserved = vec2(gutter, footer);
        let lanes =
            |gap, pitch| CardsLayout::with_lanes(area, replica_counts, reserved, gap, pitch);
        let roomy = lanes(measure::GAP, measure::LANE_LARGE);
        if let Some(layout) = roomy.or_else(|| lanes(space::XS, measure::LANE)) {
            return layout;
        }
        let layout = CardsLayout::with_min_gap(area, replica_counts, reserved, measure::GAP);
        let squeezed = layout
            .cards
            .iter()
            .any(|card| card.height() < MIN_CARD_HEIGHT + footer);
        if squeezed || layout.fit.capacity < max_replicas_per_card(replica_counts) {
            CardsLayout::with_min_gap(area, replica_counts, reserved, space::XS)
        } else {
            layout
        }
    }

    /// Stacks cards that are each as high as their lanes, if every lane gets at least `min_pitch`.
    fn with_lanes(
        area: Rect,
        replica_counts: &[Vec<usize>],
        Vec2 {
            x: gutter,
            y: footer,
        }: Vec2,
        min_gap: f32,
        min_pitch: f32,
    ) -> Option<CardsLayout> {
        let (brokers, capacity) = (replica_counts.len(), max_replicas_per_card(replica_counts));
        let width = card_body(area).width() - gutter;
        if !CardsLayout::is_single_column(brokers) || capacity == 0 || width < measure::LANE_WIDTH {
            return None;
        }
        let rows = replica_counts.iter();
        let rows = rows.map(|topics| topics.iter().sum::<usize>().max(1) as f32);
        let (count, frame) = (brokers as f32, measure::HEAD + space::S + footer);
        let for_lanes = area.height() - count * (frame + min_gap) + min_gap;
        let all_rows: f32 = rows.clone().sum();
        let pitch = (for_lanes / all_rows).min(measure::LANE_MAX).floor();
        if pitch < min_pitch {
            return None;
        }
        let spare = (for_lanes - pitch * all_rows) / count;
        let gap = (min_gap + spare).min(measure::GAP_MAX).floor();
        let mut top = area.top();
        let cards = rows.map(|rows| {
            let card = Rect::from_x_y_ranges(area.x_range(), top..=top + frame + pitch * rows);
            top = card.bottom() + gap;
            card
        });
        Some(CardsLayout {
            cards: cards.collect(),
            fit: ReplicaLayout {
                detail: ReplicaDetailLevel::Cells,
                columns: 1,
                pitch,
                capacity,
            },
            gutter: area.with_min_x(area.right() - gutter).with_max_y(top - gap),
            stacked: true,
            footer,
        })
    }

    /// Lays out cards of equal size that are at least `least` apart.
    fn with_min_gap(
        area: Rect,
        replica_counts: &[Vec<usize>],
        Vec2 {
            x: gutter,
            y: footer,
        }: Vec2,
        least: f32,
    ) -> CardsLayout {
        let brokers = replica_counts.len().max(1);
        let stacked = CardsLayout::is_single_column(brokers);
        let each = CardsLayout::per_column(brokers);
        let columns = if stacked { 1.0 } else { 2.0 };
        let width = ((area.width() - gutter) / columns).max(1.0);
        let frame_width = if stacked { width + gutter } else { width };
        let tallest = (area.height() - least * (each - 1) as f32) / each as f32;
        let inner = card_body(Rect::from_min_size(area.min, vec2(width, tallest - footer)));
        let fit = ReplicaLayout::new(inner.size(), replica_counts);
        let most = fit
            .height(max_replicas_per_card(replica_counts))
            .max(measure::LANE);
        let foot = match fit.detail {
            ReplicaDetailLevel::Heatmap(_) => 0.0,
            ReplicaDetailLevel::Cells | ReplicaDetailLevel::Bars => space::S,
        };
        let height = (measure::HEAD + most + foot + footer).min(tallest).floor();
        // Room to spare goes between the cards, where it makes links easier to tell apart.
        let spare = (area.height() - height * each as f32) / each as f32;
        // Without replicas, it goes to the empty state below them.
        let is_empty = max_replicas_per_card(replica_counts) == 0;
        let widest = if is_empty { least } else { measure::GAP_MAX };
        let gap = spare.clamp(least, widest).floor();
        let cards = (0..replica_counts.len()).map(|nth| {
            let (column, row) = (nth / each, nth % each);
            let corner = vec2(
                (width + gutter) * column as f32,
                (height + gap) * row as f32,
            );
            Rect::from_min_size(area.min + corner, vec2(frame_width, height))
        });
        let bottom = area.top() + (height + gap) * each as f32 - gap;
        CardsLayout {
            cards: cards.collect(),
            fit,
            gutter: Rect::from_min_max(
                pos2(area.left() + width, area.top()),
                pos2(area.left() + width + gutter, bottom),
            ),
            stacked,
            footer,
        }
    }
}

/// The number of parallel tracks that the links between this many stacked cards need.
pub fn link_track_count(brokers: usize) -> usize {
    first_link_track(brokers, brokers)
}

/// The first track of the links whose cards are `distance` apart. Shorter links run further left.
pub fn first_link_track(brokers: usize, distance: usize) -> usize {
    (1..distance).map(|less| less.min(brokers - less)).sum()
}

/// The areas of the broker cards and of the clients on either side. A side that is not shown has zero width.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct DiagramColumns {
    pub clients: Rect,
    pub brokers: Rect,
    pub groups: Rect,
}

impl DiagramColumns {
    /// Whether consumer groups are shown.
    pub fn has_groups(&self) -> bool {
        self.groups.width() > 0.0
    }

    /// Divides `area`. The sides that are asked for are shown if the brokers form one column and keep enough space.
    pub fn new(area: Rect, brokers: usize, left: bool, right: bool) -> DiagramColumns {
        let is_stacked = CardsLayout::is_single_column(brokers);
        let has_room = is_stacked && area.width() >= measure::MIN_WIDTH_FOR_CLIENTS;
        let [least, most] = measure::CLIENT_WIDTH;
        let width = (area.width() * measure::CLIENT_SHARE).clamp(least, most);
        let side = |is_wanted: bool| {
            if is_wanted && has_room {
                width.round()
            } else {
                0.0
            }
        };
        let clients = area.with_max_x(area.left() + side(left));
        let groups = area.with_min_x(area.right() - side(right));
        let mut inner = area;
        if left && has_room {
            inner.min.x = clients.right() + measure::CLIENT_GUTTER;
        }
        // Even without groups, the labels of faulty links need the right gutter.
        if right && (has_room || is_stacked && brokers > 1) {
            inner.max.x = groups.left() - measure::CLIENT_GUTTER;
        }
        DiagramColumns {
            clients,
            brokers: inner,
            groups,
        }
    }
}

/// The part of a card below its header.
pub fn card_body(card: Rect) -> Rect {
    Rect::from_min_max(
        card.min + vec2(space::M, measure::HEAD),
        card.max - vec2(space::M, space::S),
    )
}

/// The body of a card that shows a heatmap, whose tiles come closer to the edges.
pub fn heatmap_body(card: Rect) -> Rect {
    card_body(card).expand2(vec2(0.0, space::XS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_become_bars_and_bars_a_heatmap_as_partitions_grow() {
        let body = vec2(700.0, 160.0);
        for (rows, detail) in [
            (1, "cells"),
            (9, "cells"),
            (18, "cells"),
            (19, "bars"),
            (60, "bars"),
            (61, "heatmap"),
            (3_000, "heatmap"),
        ] {
            let fit = ReplicaLayout::new(body, &[vec![rows]]);
            let is = match fit.detail {
                ReplicaDetailLevel::Cells => "cells",
                ReplicaDetailLevel::Bars => "bars",
                ReplicaDetailLevel::Heatmap(_) => "heatmap",
            };
            assert_eq!(is, detail, "{rows}");
            assert_eq!(fit.capacity, rows, "all {rows} are shown");
        }
        let fit = ReplicaLayout::new(body, &[vec![90_000]]);
        assert!(fit.capacity < 90_000, "it says so when some are not");
    }

    #[test]
    fn no_two_things_overlap_for_1_to_10_brokers() {
        for (width, height) in [(756.0, 440.0), (916.0, 620.0), (540.0, 300.0)] {
            let area = Rect::from_min_size(pos2(200.0, 80.0), vec2(width, height));
            for brokers in 1..=10 {
                for rows in [0, 1, 9, 40, 900] {
                    check(area, &vec![vec![rows]; brokers]);
                }
            }
        }
    }

    #[test]
    fn every_card_keeps_its_header_and_replicas_at_the_minimum_height() {
        for brokers in 1..=10 {
            let size = vec2(480.0, CardsLayout::min_height(brokers));
            let area = Rect::from_min_size(pos2(200.0, 80.0), size);
            for rows in [0, 1, 9, 900] {
                check(area, &vec![vec![rows]; brokers]);
            }
        }
    }

    #[test]
    fn three_thousand_partitions_on_ten_brokers_fit_in_a_small_window() {
        let area = Rect::from_min_size(pos2(212.0, 190.0), vec2(756.0, 357.0));
        let layout = CardsLayout::new(area, &vec![vec![270, 360, 90, 180]; 10], true);
        assert_eq!(layout.fit.capacity, 900);
    }

    #[test]
    fn clients_are_shown_only_if_the_cards_keep_enough_space() {
        // A window of 1280 points with both side panels open leaves 756.
        for (width, brokers, is_shown) in [
            (916.0, 1, true),
            (756.0, 3, true),
            (756.0, 5, true),
            (476.0, 3, false),
            (1_200.0, 6, false),
        ] {
            let area = Rect::from_min_size(pos2(200.0, 80.0), vec2(width, 600.0));
            let sides = DiagramColumns::new(area, brokers, true, true);
            let shown = (sides.clients.width() > 0.0, sides.has_groups());
            assert_eq!(shown, (is_shown, is_shown), "{width}, {brokers} brokers");
            let layout = CardsLayout::new(sides.brokers, &vec![vec![3]; brokers], true);
            let card = layout.cards[0];
            assert!(card.width() >= measure::MIN_WIDTH_FOR_NOTES, "{card:?}");
            assert!(!is_shown || sides.clients.right() < card.left());
            assert!(!is_shown || sides.groups.left() > card.right());
            // The lines to the groups begin where the links end.
            assert!(!is_shown || layout.gutter.right() <= card.right());
        }
    }

    #[test]
    fn boxes_beside_the_cards_never_overlap_and_stay_in_their_column() {
        let area = Rect::from_min_size(pos2(200.0, 80.0), vec2(916.0, 420.0));
        let sides = DiagramColumns::new(area, 3, true, true);
        let layout = CardsLayout::new(sides.brokers, &vec![vec![3]; 3], true);
        for count in [0, 1, 2, 5, 6, 40] {
            let places = layout.side_boxes(sides.groups, count);
            assert!(
                places.len() == count || places.len() >= 4,
                "{count}: {places:?}"
            );
            for place in &places {
                assert!(sides.groups.expand(1.0).contains_rect(*place), "{place:?}");
            }
            let apart = places.windows(2).all(|two| two[0].bottom() < two[1].top());
            assert!(apart, "{places:?}");
        }
    }

    fn check(area: Rect, replica_counts: &[Vec<usize>]) {
        let layout = CardsLayout::new(area, replica_counts, true);
        for (nth, card) in layout.cards.iter().enumerate() {
            let card = &layout.content(*card);
            assert!(
                area.expand(0.5).contains_rect(*card),
                "{replica_counts:?}: {card:?}"
            );
            assert!(
                card.height() >= MIN_CARD_HEIGHT,
                "{replica_counts:?}: {card:?}"
            );
            assert!(
                !card.shrink(0.5).intersects(layout.gutter),
                "{replica_counts:?}"
            );
            for other in &layout.cards[nth + 1..] {
                assert!(!card.shrink(0.5).intersects(*other), "{replica_counts:?}");
            }
            let (body, rows) = (card_body(*card), replica_counts[nth][0]);
            let places: Vec<Rect> = match layout.fit.detail {
                ReplicaDetailLevel::Heatmap(grid) => {
                    grid.tiles(heatmap_body(*card), &replica_counts[nth])
                }
                _ => (0..rows)
                    .map(|place| layout.fit.row_rect(body, rows, place))
                    .collect(),
            };
            for place in places {
                assert!(
                    heatmap_body(*card).expand(1.0).contains_rect(place),
                    "{replica_counts:?}: {place:?} {body:?}"
                );
            }
        }
    }
}
