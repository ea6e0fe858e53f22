//! Where the brokers' cards go, and in how much detail their replicas are drawn. Plain geometry, no egui calls.

use egui::{Rect, Vec2, pos2, vec2};

use super::tiles::TileGrid;
use crate::theme::{cluster as measure, space};

/// Up to this many brokers are stacked in one column; more use two columns.
const MAX_STACKED_BROKERS: usize = 4;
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
    /// Where links are drawn: right of a single column of cards, or between two columns.
    pub gutter: Rect,
    /// Whether the cards form a single column.
    pub stacked: bool,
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
    pub fn side_boxes(&self, side: Rect, size: [f32; 2], count: usize) -> Vec<Rect> {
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

    /// Lays out one card per entry of `replica_counts`, which has its replicas per topic. The cards move closer
    /// together if space is short.
    pub fn new(area: Rect, replica_counts: &[Vec<usize>]) -> CardsLayout {
        let layout = CardsLayout::with_min_gap(area, replica_counts, measure::GAP);
        let squeezed = layout
            .cards
            .iter()
            .any(|card| card.height() < MIN_CARD_HEIGHT);
        if squeezed || layout.fit.capacity < max_replicas_per_card(replica_counts) {
            CardsLayout::with_min_gap(area, replica_counts, space::XS)
        } else {
            layout
        }
    }

    fn with_min_gap(area: Rect, replica_counts: &[Vec<usize>], least: f32) -> CardsLayout {
        let brokers = replica_counts.len().max(1);
        let stacked = CardsLayout::is_single_column(brokers);
        let each = CardsLayout::per_column(brokers);
        let gutter = match brokers {
            1 => 0.0,
            _ if stacked => measure::GUTTER,
            _ => measure::GUTTER_WIDE,
        };
        let columns = if stacked { 1.0 } else { 2.0 };
        let width = ((area.width() - gutter) / columns).max(1.0);
        let tallest = (area.height() - least * (each - 1) as f32) / each as f32;
        let inner = card_body(Rect::from_min_size(area.min, vec2(width, tallest)));
        let fit = ReplicaLayout::new(inner.size(), replica_counts);
        let most = fit
            .height(max_replicas_per_card(replica_counts))
            .max(measure::LANE);
        let foot = match fit.detail {
            ReplicaDetailLevel::Heatmap(_) => 0.0,
            ReplicaDetailLevel::Cells | ReplicaDetailLevel::Bars => space::S,
        };
        let height = (measure::HEAD + most + foot).min(tallest).floor();
        // Room to spare goes between the cards, where it makes links easier to tell apart.
        let spare = (area.height() - height * each as f32) / each as f32;
        let gap = spare.clamp(least, measure::GAP_MAX).floor();
        let cards = (0..replica_counts.len()).map(|nth| {
            let (column, row) = (nth / each, nth % each);
            let corner = vec2(
                (width + gutter) * column as f32,
                (height + gap) * row as f32,
            );
            Rect::from_min_size(area.min + corner, vec2(width, height))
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
        }
    }
}

/// The areas of the broker cards and of the clients on either side. A side that does not fit, or is empty, has zero
/// width.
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

    /// Divides `area`. Groups go right of the cards if the cards keep enough space with the clients on the left as
    /// well; otherwise only the clients are shown. `clients` says whether there are any, with or without groups on the
    /// right.
    pub fn new(
        area: Rect,
        brokers: usize,
        groups: bool,
        clients: impl Fn(bool) -> bool,
    ) -> DiagramColumns {
        let wide = |least: f32| CardsLayout::is_single_column(brokers) && area.width() >= least;
        let beside_groups = groups && clients(true);
        let least = if beside_groups {
            measure::MIN_WIDTH_FOR_CLIENTS_AND_GROUPS
        } else {
            measure::MIN_WIDTH_FOR_CLIENTS
        };
        let right = groups && wide(least);
        let left = if right {
            beside_groups
        } else {
            wide(measure::MIN_WIDTH_FOR_CLIENTS) && clients(false)
        };
        let mut inner = area;
        if left {
            inner.min.x += measure::CLIENT[0] + measure::CLIENT_GUTTER;
        }
        if right {
            // Connectors to groups cross the gutter of the links, if there is one.
            let gutter = if brokers > 1 {
                0.0
            } else {
                measure::CLIENT_GUTTER
            };
            inner.max.x -= measure::GROUP[0] + gutter;
        }
        let (clients, groups) = (
            if left { measure::CLIENT[0] } else { 0.0 },
            if right { measure::GROUP[0] } else { 0.0 },
        );
        DiagramColumns {
            clients: area.with_max_x(area.left() + clients),
            brokers: inner,
            groups: area.with_min_x(area.right() - groups),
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
        let layout = CardsLayout::new(area, &vec![vec![270, 360, 90, 180]; 10]);
        assert_eq!(layout.fit.capacity, 900);
    }

    #[test]
    fn groups_are_shown_only_if_the_cards_keep_enough_space() {
        // Each case has the diagram's width, the number of brokers, whether there are groups and clients, and which
        // sides are shown.
        for (width, brokers, groups, clients, left, right) in [
            (916.0, 3, true, true, true, true),
            (916.0, 3, false, true, true, false),
            (916.0, 3, true, false, false, true),
            (870.0, 3, true, true, true, false),
            (870.0, 3, true, false, false, true),
            (756.0, 3, true, true, false, false),
            (1_200.0, 6, true, true, false, false),
            (916.0, 1, true, true, true, true),
        ] {
            let area = Rect::from_min_size(pos2(200.0, 80.0), vec2(width, 600.0));
            let sides = DiagramColumns::new(area, brokers, groups, |_| clients);
            let shown = (sides.clients.width() > 0.0, sides.groups.width() > 0.0);
            assert_eq!(shown, (left, right), "{width}, {brokers} brokers");
            let layout = CardsLayout::new(sides.brokers, &vec![vec![3]; brokers]);
            let card = layout.cards[0];
            assert!(
                card.width() >= measure::MIN_WIDTH_FOR_NOTES || brokers > 4,
                "{card:?}"
            );
            assert!(!left || sides.clients.right() < card.left());
            assert!(!right || sides.groups.left() > card.right());
        }
    }

    #[test]
    fn boxes_beside_the_cards_never_overlap_and_stay_in_their_column() {
        let area = Rect::from_min_size(pos2(200.0, 80.0), vec2(916.0, 420.0));
        let sides = DiagramColumns::new(area, 3, true, |_| true);
        let layout = CardsLayout::new(sides.brokers, &vec![vec![3]; 3]);
        for count in [0, 1, 2, 5, 6, 40] {
            let places = layout.side_boxes(sides.groups, measure::GROUP, count);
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
        let layout = CardsLayout::new(area, replica_counts);
        for (nth, card) in layout.cards.iter().enumerate() {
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
