//! Where the brokers' cards go, and in how much detail their replicas are drawn. Plain geometry, no egui calls.

use egui::{Rect, Vec2, pos2, vec2};

use super::tiles::Grid;
use crate::theme::{cluster as measure, space};

/// Brokers that stand one below the other; more stand in two columns.
const STACKED: usize = 4;
/// A card needs room for its head and one row of tiles.
const LEAST_CARD_HEIGHT: f32 = measure::HEAD + measure::TILE_NAMED;

/// How much of each replica a card shows: the most that fits on every card.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Detail {
    /// A lane of records each.
    Cells,
    /// A bar each, filled to the high watermark.
    Bars,
    /// A tile each.
    Heatmap(Grid),
}

/// How replicas are laid out inside every card.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Fit {
    pub detail: Detail,
    pub columns: usize,
    /// From one replica's top to the next one's.
    pub pitch: f32,
    /// Replicas a card shows.
    pub room: usize,
}

impl Fit {
    /// The most detailed way in which the replicas of every card fit `body`; `held` has each card's by topic.
    pub fn new(body: Vec2, held: &[Vec<usize>]) -> Fit {
        let rows = most(held).max(1);
        let lanes = [
            (Detail::Cells, measure::LANE_WIDTH, measure::LANE),
            (Detail::Bars, measure::BAR_WIDTH, measure::BAR),
        ];
        for (detail, width, height) in lanes {
            let most = ((body.x / width) as usize).max(1);
            for columns in 1..=most {
                let each = rows.div_ceil(columns);
                if each as f32 * height <= body.y {
                    let tallest = match detail {
                        Detail::Cells => measure::LANE_MOST,
                        _ => measure::LANE,
                    };
                    return Fit {
                        detail,
                        columns,
                        pitch: (body.y / each as f32).min(tallest).floor(),
                        room: rows,
                    };
                }
            }
        }
        Fit::heatmap(body, rows, held)
    }

    fn heatmap(body: Vec2, rows: usize, held: &[Vec<usize>]) -> Fit {
        let grid = Grid::new(body + vec2(0.0, 2.0 * space::XS), held);
        Fit {
            detail: Detail::Heatmap(grid),
            columns: 1,
            pitch: grid.pitch,
            room: grid.room(rows),
        }
    }

    /// Height that `rows` replicas take.
    pub fn height(&self, rows: usize) -> f32 {
        match self.detail {
            Detail::Heatmap(grid) => grid.height(),
            Detail::Cells | Detail::Bars => rows.div_ceil(self.columns) as f32 * self.pitch,
        }
    }

    /// Where the lane or bar of the replica at this place stands in `body`. They go down the columns, so that
    /// partitions read from top to bottom.
    pub fn place(&self, body: Rect, rows: usize, nth: usize) -> Rect {
        let each = rows.div_ceil(self.columns).max(1);
        let (column, row) = (nth / each, nth % each);
        let width = body.width() / self.columns as f32;
        let corner = body.min + vec2(width * column as f32, self.pitch * row as f32);
        let last = column + 1 == self.columns;
        let gap = if last { 0.0 } else { space::M };
        Rect::from_min_size(corner, vec2(width - gap, self.pitch))
    }
}

/// Replicas of the fullest card.
fn most(held: &[Vec<usize>]) -> usize {
    let cards = held.iter().map(|topics| topics.iter().sum());
    cards.max().unwrap_or(0)
}

/// The brokers' cards.
#[derive(Debug, Clone, PartialEq)]
pub struct Layout {
    pub cards: Vec<Rect>,
    pub fit: Fit,
    /// Where links run: right of one column of cards, between two.
    pub gutter: Rect,
    /// The cards stand in one column.
    pub stacked: bool,
}

impl Layout {
    /// Whether so many brokers stand in one column.
    pub fn stacks(brokers: usize) -> bool {
        brokers <= STACKED
    }

    /// The height that the cards of so many brokers need at least.
    pub fn least_height(brokers: usize) -> f32 {
        Layout::per_column(brokers) as f32 * (LEAST_CARD_HEIGHT + space::XS) - space::XS
    }

    fn per_column(brokers: usize) -> usize {
        if Layout::stacks(brokers) {
            brokers.max(1)
        } else {
            brokers.div_ceil(2)
        }
    }

    /// Boxes below each other in a column beside the cards, around their middle: as many of `count` as have room.
    pub fn beside(&self, side: Rect, size: [f32; 2], count: usize) -> Vec<Rect> {
        let least = size[1] + measure::GAP;
        let room = |side: Rect| ((side.height() + measure::GAP) / least).floor().max(1.0) as usize;
        let mut side = side;
        if count > room(side) {
            // How many more there are stands below the last.
            side.max.y -= space::L;
        }
        let shown = count.min(room(side));
        let each = |height: f32| height / shown.max(1) as f32;
        let cards = self.gutter.y_range();
        let pitch = each(cards.span()).min(each(side.height() + measure::GAP));
        let pitch = pitch.clamp(least, measure::PITCH_MOST);
        let tall = pitch * shown as f32 - (pitch - size[1]);
        let lowest = (side.bottom() - tall).max(side.top());
        let top = (cards.center() - tall / 2.0).clamp(side.top(), lowest);
        let place = |nth: usize| {
            let corner = pos2(side.left(), (top + pitch * nth as f32).round());
            Rect::from_min_size(corner, size.into())
        };
        (0..shown).map(place).collect()
    }

    /// Lays out one card per entry of `held`, its replicas by topic. Cards move together where some have no room.
    pub fn new(area: Rect, held: &[Vec<usize>]) -> Layout {
        let layout = Layout::apart(area, held, measure::GAP);
        let squeezed = layout
            .cards
            .iter()
            .any(|card| card.height() < LEAST_CARD_HEIGHT);
        if squeezed || layout.fit.room < most(held) {
            Layout::apart(area, held, space::XS)
        } else {
            layout
        }
    }

    fn apart(area: Rect, held: &[Vec<usize>], least: f32) -> Layout {
        let brokers = held.len().max(1);
        let stacked = Layout::stacks(brokers);
        let each = Layout::per_column(brokers);
        let gutter = match brokers {
            1 => 0.0,
            _ if stacked => measure::GUTTER,
            _ => measure::GUTTER_WIDE,
        };
        let columns = if stacked { 1.0 } else { 2.0 };
        let width = ((area.width() - gutter) / columns).max(1.0);
        let tallest = (area.height() - least * (each - 1) as f32) / each as f32;
        let inner = card_body(Rect::from_min_size(area.min, vec2(width, tallest)));
        let fit = Fit::new(inner.size(), held);
        let most = fit.height(most(held)).max(measure::LANE);
        let foot = match fit.detail {
            Detail::Heatmap(_) => 0.0,
            Detail::Cells | Detail::Bars => space::S,
        };
        let height = (measure::HEAD + most + foot).min(tallest).floor();
        // Room to spare goes between the cards, where it makes links easier to tell apart.
        let spare = (area.height() - height * each as f32) / each as f32;
        let gap = spare.clamp(least, measure::GAP_MOST).floor();
        let cards = (0..held.len()).map(|nth| {
            let (column, row) = (nth / each, nth % each);
            let corner = vec2(
                (width + gutter) * column as f32,
                (height + gap) * row as f32,
            );
            Rect::from_min_size(area.min + corner, vec2(width, height))
        });
        let bottom = area.top() + (height + gap) * each as f32 - gap;
        Layout {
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

/// The brokers' cards and what stands beside them. A side without room, or without anybody, is no wider than nothing.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Sides {
    pub clients: Rect,
    pub brokers: Rect,
    pub groups: Rect,
}

impl Sides {
    /// Consumer groups are shown.
    pub fn have_groups(&self) -> bool {
        self.groups.width() > 0.0
    }

    /// Shares out `area`. Groups stand right of the cards where those keep enough room beside the clients, too; else
    /// clients stand alone. `clients` says whether there are any, with groups on the right or without.
    pub fn new(area: Rect, brokers: usize, groups: bool, clients: impl Fn(bool) -> bool) -> Sides {
        let wide = |least: f32| Layout::stacks(brokers) && area.width() >= least;
        let beside_groups = groups && clients(true);
        let least = if beside_groups {
            measure::BOTH_FROM
        } else {
            measure::CLIENTS_FROM
        };
        let right = groups && wide(least);
        let left = if right {
            beside_groups
        } else {
            wide(measure::CLIENTS_FROM) && clients(false)
        };
        let mut inner = area;
        if left {
            inner.min.x += measure::CLIENT[0] + measure::CLIENT_GUTTER;
        }
        if right {
            // Wires to groups cross the gutter of the links, where there is one.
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
        Sides {
            clients: area.with_max_x(area.left() + clients),
            brokers: inner,
            groups: area.with_min_x(area.right() - groups),
        }
    }
}

/// The part of a card below its head.
pub fn card_body(card: Rect) -> Rect {
    Rect::from_min_max(
        card.min + vec2(space::M, measure::HEAD),
        card.max - vec2(space::M, space::S),
    )
}

/// The same for tiles, which come nearer to the edges.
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
            let fit = Fit::new(body, &[vec![rows]]);
            let is = match fit.detail {
                Detail::Cells => "cells",
                Detail::Bars => "bars",
                Detail::Heatmap(_) => "heatmap",
            };
            assert_eq!(is, detail, "{rows}");
            assert_eq!(fit.room, rows, "all {rows} are shown");
        }
        let fit = Fit::new(body, &[vec![90_000]]);
        assert!(fit.room < 90_000, "it says so when some are not");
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
    fn every_card_keeps_its_head_and_its_replicas_at_the_least_height() {
        for brokers in 1..=10 {
            let size = vec2(480.0, Layout::least_height(brokers));
            let area = Rect::from_min_size(pos2(200.0, 80.0), size);
            for rows in [0, 1, 9, 900] {
                check(area, &vec![vec![rows]; brokers]);
            }
        }
    }

    #[test]
    fn three_thousand_partitions_on_ten_brokers_have_room_in_a_small_window() {
        let area = Rect::from_min_size(pos2(212.0, 190.0), vec2(756.0, 357.0));
        let layout = Layout::new(area, &vec![vec![270, 360, 90, 180]; 10]);
        assert_eq!(layout.fit.room, 900);
    }

    #[test]
    fn groups_stand_right_only_where_the_cards_keep_their_room() {
        // Width of the picture, brokers, whether there are groups and clients: which sides are shown.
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
            let sides = Sides::new(area, brokers, groups, |_| clients);
            let shown = (sides.clients.width() > 0.0, sides.groups.width() > 0.0);
            assert_eq!(shown, (left, right), "{width}, {brokers} brokers");
            let layout = Layout::new(sides.brokers, &vec![vec![3]; brokers]);
            let card = layout.cards[0];
            assert!(
                card.width() >= measure::NOTES_FROM || brokers > 4,
                "{card:?}"
            );
            assert!(!left || sides.clients.right() < card.left());
            assert!(!right || sides.groups.left() > card.right());
        }
    }

    #[test]
    fn boxes_beside_the_cards_never_overlap_and_stay_in_their_column() {
        let area = Rect::from_min_size(pos2(200.0, 80.0), vec2(916.0, 420.0));
        let sides = Sides::new(area, 3, true, |_| true);
        let layout = Layout::new(sides.brokers, &vec![vec![3]; 3]);
        for count in [0, 1, 2, 5, 6, 40] {
            let places = layout.beside(sides.groups, measure::GROUP, count);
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

    fn check(area: Rect, held: &[Vec<usize>]) {
        let layout = Layout::new(area, held);
        for (nth, card) in layout.cards.iter().enumerate() {
            assert!(area.expand(0.5).contains_rect(*card), "{held:?}: {card:?}");
            assert!(card.height() >= LEAST_CARD_HEIGHT, "{held:?}: {card:?}");
            assert!(!card.shrink(0.5).intersects(layout.gutter), "{held:?}");
            for other in &layout.cards[nth + 1..] {
                assert!(!card.shrink(0.5).intersects(*other), "{held:?}");
            }
            let (body, rows) = (card_body(*card), held[nth][0]);
            let places: Vec<Rect> = match layout.fit.detail {
                Detail::Heatmap(grid) => grid.tiles(heatmap_body(*card), &held[nth]),
                _ => (0..rows)
                    .map(|place| layout.fit.place(body, rows, place))
                    .collect(),
            };
            for place in places {
                assert!(
                    heatmap_body(*card).expand(1.0).contains_rect(place),
                    "{held:?}: {place:?} {body:?}"
                );
            }
        }
    }
}
