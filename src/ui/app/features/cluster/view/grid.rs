//! Arranges the brokers' cards in rows and columns, with a band for each rack. Plain geometry, no egui calls.

use egui::{Pos2, Rangef, Rect, pos2, vec2};
use klar_widgets::theme::{cluster as measure, space};

/// Up to this many brokers fit into one column, with their links running through the cards.
pub const MAX_STACKED_BROKERS: usize = 5;
const MAX_COLUMNS: usize = 4;

/// Which card goes where. A card is identified by its broker's index in the snapshot.
#[derive(Debug, Clone, PartialEq)]
pub struct CardGrid {
    pub columns: usize,
    /// The cards of each row from left to right.
    pub rows: Vec<Vec<usize>>,
    /// The number of rows in each band; empty without racks.
    band_rows: Vec<usize>,
}

/// Where the cards of a grid are.
#[derive(Debug, Clone, PartialEq)]
pub struct GridPlacement {
    pub cards: Vec<Rect>,
    pub bands: Vec<Rect>,
    /// Each card with its surroundings. The cells touch, so a network split can be drawn along their edges.
    pub cells: Vec<Rect>,
    pub bottom: f32,
}

impl CardGrid {
    /// The grids worth trying in this width, the one with the fewest columns first. `bands` has the cards of each rack.
    pub fn candidates(width: f32, brokers: usize, bands: &[Vec<usize>]) -> Vec<CardGrid> {
        let is_few = brokers <= MAX_STACKED_BROKERS;
        let fitting = (width + measure::COLUMN_GAP) / (measure::CARD_WIDTH + measure::COLUMN_GAP);
        let fitting = (fitting as usize).clamp(2, MAX_COLUMNS);
        let most = match bands.iter().map(Vec::len).max() {
            Some(largest_band) => fitting.min(largest_band),
            None if is_few => 1,
            None => fitting,
        };
        let least = if is_few { 1 } else { most.min(2) };

        (least..=most)
            .map(|columns| CardGrid::new(brokers, bands, columns))
            .collect()
    }

    fn new(brokers: usize, bands: &[Vec<usize>], columns: usize) -> CardGrid {
        let rows = if bands.is_empty() {
            // Brokers are numbered down the columns, so that the first ones stay beside the producers.
            let count = brokers.div_ceil(columns).max(1);
            let row = |first| (first..brokers).step_by(count).collect();
            (0..count).map(row).collect()
        } else {
            let rows = bands.iter().flat_map(|band| band.chunks(columns));
            rows.map(<[usize]>::to_vec).collect()
        };
        let band_rows = bands.iter().map(|band| band.len().div_ceil(columns));
        CardGrid {
            columns,
            rows,
            band_rows: band_rows.collect(),
        }
    }

    /// Whether the cards form one column that has room for all links.
    pub fn is_stacked(&self) -> bool {
        self.columns == 1 && self.rows.len() <= MAX_STACKED_BROKERS
    }

    /// The height that the bands' headers and the gaps between the rows take.
    pub fn overhead(&self, gap: f32) -> f32 {
        let bands = self.band_rows.len() as f32 * (measure::BAND_HEAD + space::XS);
        bands + gap * (self.rows.len() - 1) as f32
    }

    /// The horizontal range of the cards in `area`.
    pub fn x_range(&self, area: Rect) -> Rangef {
        let padding = if self.band_rows.is_empty() {
            0.0
        } else {
            space::XS
        };
        area.x_range().shrink(padding)
    }

    pub fn card_width(&self, area: Rect) -> f32 {
        let gaps = measure::COLUMN_GAP * (self.columns - 1) as f32;
        let width = (self.x_range(area).span() - gaps) / self.columns as f32;
        let width = if self.columns > 1 {
            width.floor()
        } else {
            width
        };
        width.max(1.0)
    }

    /// Places the cards, with one of `heights` for each row.
    pub fn place(&self, area: Rect, heights: &[f32], gap: f32) -> GridPlacement {
        let count = self.rows.iter().map(Vec::len).sum();
        let (mut cards, mut cells) = (vec![Rect::NOTHING; count], vec![Rect::NOTHING; count]);
        let (left, width) = (self.x_range(area).min, self.card_width(area));
        let outer = area.x_range().expand(space::XS);
        let mut band_rows = self.band_rows.iter();
        let (mut bands, mut rows_left, mut band_top) = (Vec::new(), 0, area.top());
        let (mut y, mut cell_top) = (area.top(), area.top() - space::XS / 2.0);

        for (nth, (row, height)) in self.rows.iter().zip(heights).enumerate() {
            if rows_left == 0
                && let Some(rows) = band_rows.next()
            {
                (rows_left, band_top) = (*rows, y);
                y += measure::BAND_HEAD;
            }
            let top = y;
            y += height;
            if rows_left == 1 {
                y += space::XS;
                bands.push(Rect::from_x_y_ranges(area.x_range(), band_top..=y));
            }
            rows_left = rows_left.saturating_sub(1);

            let is_last = nth + 1 == self.rows.len();
            let cell_bottom = y + if is_last { space::XS } else { gap } / 2.0;
            let mut cell_left = outer.min;
            for (column, card) in row.iter().enumerate() {
                let x = left + (width + measure::COLUMN_GAP) * column as f32;
                cards[*card] = Rect::from_min_size(pos2(x, top), vec2(width, *height));
                let cell_right = if column + 1 == row.len() {
                    outer.max
                } else {
                    x + width + measure::COLUMN_GAP / 2.0
                };
                cells[*card] =
                    Rect::from_x_y_ranges(cell_left..=cell_right, cell_top..=cell_bottom);
                cell_left = cell_right;
            }
            cell_top = cell_bottom;
            y += gap;
        }

        GridPlacement {
            cards,
            bands,
            cells,
            bottom: y - gap,
        }
    }
}

/// The edges that separate the cells for which `is_inside` holds from the others and, if `is_closed`, from the
/// surroundings too.
pub fn boundary(
    cells: &[Rect],
    is_inside: impl Fn(usize) -> bool,
    is_closed: bool,
) -> Vec<[Pos2; 2]> {
    let whole = cells
        .iter()
        .fold(Rect::NOTHING, |all, cell| all.union(*cell));
    let margin = whole.expand(1.0);
    let surroundings = [
        margin.with_max_x(whole.left()),
        margin.with_min_x(whole.right()),
        margin.with_max_y(whole.top()),
        margin.with_min_y(whole.bottom()),
    ];
    let side = |inside: bool| -> Vec<Rect> {
        let all = cells.iter().enumerate();
        let found = all.filter(|(nth, _)| is_inside(*nth) == inside);
        found.map(|(_, cell)| *cell).collect()
    };
    let mut outside = side(false);
    outside.extend(surroundings.into_iter().filter(|_| is_closed));

    let mut edges = Vec::new();
    for cell in side(true) {
        let touching = outside.iter().filter(|other| other.intersects(cell));
        let shared = touching.map(|other| other.intersect(cell));
        // Cells that only meet at a corner share no edge.
        let shared = shared.filter(|edge| edge.size().max_elem() > 0.0);
        edges.extend(shared.map(|edge| [edge.min, edge.max]));
    }
    edges
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three_racks_of_two() -> GridPlacement {
        let area = Rect::from_min_size(pos2(200.0, 80.0), vec2(620.0, 400.0));
        let bands = [vec![0, 3], vec![1, 4], vec![2, 5]];
        CardGrid::new(6, &bands, 2).place(area, &[90.0; 3], 8.0)
    }

    #[test]
    fn a_rack_is_split_off_by_a_line_below_its_band() {
        let placed = three_racks_of_two();
        let edges = boundary(&placed.cells, |card| card % 3 == 0, false);
        let between = placed.bands[0].bottom()..placed.bands[1].top();
        assert_eq!(edges.len(), 2);
        assert!(edges.iter().flatten().all(|end| between.contains(&end.y)));
    }

    #[test]
    fn a_split_that_clients_cannot_cross_encloses_its_brokers() {
        let placed = three_racks_of_two();
        let edges = boundary(&placed.cells, |card| card == 0, true);
        assert_eq!(edges.len(), 4);
        assert_eq!(Rect::from_points(edges.as_flattened()), placed.cells[0]);
    }
}
