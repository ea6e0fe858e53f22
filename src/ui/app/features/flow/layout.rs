//! Places the nodes of a directed graph in a grid of the view's shape, so that links are short and point down.
//!
//! Each node takes the cheapest free cell, and then nodes swap cells while that lowers the cost. So a chain that reaches
//! the bottom continues in the next column, and a wide fan fills several rows.
//!
//! Guarantees: the result depends only on the arguments. No two nodes share a cell. The grid is never wider than the view,
//! and higher only if the nodes outnumber its cells. Nodes keep their previous cells unless that is much worse than a new
//! layout. Links are not routed here: the gaps between rows and columns are always free for them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use egui::{Vec2, vec2};

use super::measures;

/// So many nodes may fill every cell to stay on one screen. A larger diagram leaves a fifth free, or else it scrolls.
pub const MAX_NODES_ON_ONE_SCREEN: usize = 25;
/// The most column counts that are compared for such a diagram.
const MAX_TRIED_WIDTHS: usize = 6;
const MAX_SWAP_PASSES: usize = 4;
/// How many rows a node looks ahead for its chain, and how far it moves in one swap.
const MAX_REACH_ROWS: i32 = 12;

// The costs, of which a link to the next column has 2.
const SKIPPING_LINK_COST: i32 = 6;
const SKIPPED_ROW_COST: i32 = 2;
const RETURNING_LINK_COST: i32 = 30;
/// For a chain that would reach beyond the grid.
const CUT_CHAIN_COST: i32 = 8;
/// For each row that a chain cannot use, because it is taken or lies before the chain's start.
const LOST_ROW_COST: i32 = 2;
/// For a node of another part right above or below, which would seem to be connected.
const UNRELATED_NEIGHBOUR_COST: i32 = 3;
/// For each row and each column, and for each column that makes the nodes narrow.
const LINE_COST: i32 = 3;
const NARROW_COLUMN_COST: i32 = 16;
/// For each column that leaves topics no room for their records, except in a diagram of at most so many columns.
const NO_RECORDS_COST: i32 = 16;
const FEW_COLUMNS: i32 = 3;
/// Nodes keep their cells while that costs at most this percentage of a new layout, plus this amount.
const KEPT_COST_PERCENT: i32 = 125;
const KEPT_COST_ALLOWANCE: i32 = 12;
/// For an urgent node below the first screen.
const OUT_OF_VIEW_COST: i32 = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct GridCell {
    pub row: i32,
    pub column: i32,
}

impl GridCell {
    fn moved(self, rows: i32, columns: i32) -> GridCell {
        GridCell {
            row: self.row + rows,
            column: self.column + columns,
        }
    }
}

/// How many cells are in view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GridShape {
    rows: i32,
    columns: i32,
    /// So many columns leave room for the nodes' details.
    wide_columns: i32,
    /// So many leave room for the records of topics.
    record_columns: i32,
}

impl GridShape {
    /// The shape with the smallest legible cells. If it `must_fit`, they shrink until there are enough for `count` nodes.
    pub fn new(space: Vec2, count: usize, must_fit: bool) -> GridShape {
        let space = (space - Vec2::from(measures::MARGINS)).max(Vec2::splat(1.0));
        let mut pitch = vec2(measures::TIGHT_COLUMN_PITCH, measures::ROW_PITCH[0]);
        loop {
            let shape = GridShape {
                rows: ((space.y / pitch.y) as i32).max(1),
                columns: ((space.x / pitch.x) as i32).max(1),
                record_columns: (space.x / measures::COLUMN_PITCH[1]) as i32,
                wide_columns: (space.x / measures::COLUMN_PITCH[0]) as i32,
            };
            if !must_fit || shape.holds(count, shape.columns) {
                return shape;
            }
            pitch *= 0.95;
        }
    }

    /// The shape beside an inspector that may unfold, so that selecting moves no node to another cell. Its width is used
    /// only if that avoids scrolling.
    pub fn beside(inspector_width: f32, space: Vec2, count: usize, must_fit: bool) -> GridShape {
        let narrow = GridShape::new(space - vec2(inspector_width, 0.0), count, must_fit);
        let wide = GridShape::new(space, count, false);
        let needs_width = !narrow.holds(count, narrow.columns) && wide.holds(count, wide.columns);
        if needs_width { wide } else { narrow }
    }

    fn holds(self, count: usize, columns: i32) -> bool {
        let spare = if count > MAX_NODES_ON_ONE_SCREEN {
            count / 4
        } else {
            0
        };
        (self.rows * columns) as usize >= count + spare
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub struct LayoutNode {
    /// The cell that it should keep.
    pub previous: Option<GridCell>,
    /// Whether it belongs on the first screen of a diagram that scrolls.
    pub is_urgent: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GridLayout {
    /// By node.
    pub cells: Vec<GridCell>,
    pub rows: i32,
    pub columns: i32,
    pub shape: GridShape,
    /// Where the longest chain of the first part begins.
    pub first: Option<usize>,
    /// Whether a link enters the first row, and so needs a gap above it.
    pub has_top_gap: bool,
}

impl GridLayout {
    /// `links` are pairs of source and target.
    pub fn new(nodes: &[LayoutNode], links: &[(usize, usize)], shape: GridShape) -> GridLayout {
        let count = nodes.len();
        let is_small = count <= MAX_NODES_ON_ONE_SCREEN;
        let scrolls = !shape.holds(count, shape.columns);
        let is_urgent = nodes.iter().map(|node| node.is_urgent && scrolls);
        let graph = LayeredGraph::new(is_urgent.collect(), links);
        // Narrow columns are worth it only to show everything at once.
        let widest = if scrolls && !is_small {
            shape.wide_columns.max(1)
        } else {
            shape.columns
        };
        let rows = if scrolls {
            2 * count as i32 / widest + shape.rows
        } else {
            shape.rows
        };
        let widths = (1..=widest)
            .filter(|columns| shape.holds(count, *columns) || *columns == widest)
            .take(if is_small { MAX_TRIED_WIDTHS } else { 1 });
        let placer = |columns| GridPlacer::new(&graph, shape, rows, columns);

        let mut fresh = Vec::new();
        for columns in widths {
            fresh.push(placer(columns).finish(columns / 2));
            fresh.extend((is_small && columns > 1).then(|| placer(columns).finish(0)));
        }
        let (cost, fresh) = fresh
            .into_iter()
            .min_by_key(|(cost, _)| *cost)
            .unwrap_or_default();

        // New nodes go between the old ones if they can, because another column would move them all.
        let kept_columns = nodes
            .iter()
            .filter_map(|node| Some(node.previous?.column + 1))
            .max();
        let widths = kept_columns
            .into_iter()
            .flat_map(|columns| [columns, columns + 1]);
        let mut kept = widths
            .filter(|columns| *columns <= shape.columns && (rows * columns) as usize >= count)
            .filter_map(|columns| Some(placer(columns).keeping(nodes)?.finish(0)));
        let limit = cost * KEPT_COST_PERCENT / 100 + KEPT_COST_ALLOWANCE;
        kept.find(|(cost, _)| *cost <= limit)
            .map_or(fresh, |(_, kept)| kept)
    }
}

fn link_cost(from: GridCell, to: GridCell) -> i32 {
    let (rows, columns) = (to.row - from.row, (to.column - from.column).abs());
    let vertical = match rows {
        1 => 0,
        2.. => SKIPPING_LINK_COST + SKIPPED_ROW_COST * rows,
        _ => RETURNING_LINK_COST - rows,
    };
    // Each further column costs one more than the last, which keeps links from crossing.
    vertical + columns * (columns + 3) / 2
}

struct LayeredGraph {
    /// By node, all links that begin or end there.
    links: Vec<Vec<(usize, usize)>>,
    is_urgent: Vec<bool>,
    /// The neighbours, without the links that close cycles. Those below that begin the longest chains come first.
    above: Vec<Vec<usize>>,
    below: Vec<Vec<usize>>,
    /// The number of links in the longest chain that ends at each node, and in the longest that begins there.
    rank: Vec<i32>,
    depth: Vec<i32>,
    /// The connected part of each node, and the nodes in the order in which they are placed.
    component: Vec<usize>,
    order: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq)]
enum VisitState {
    New,
    Open,
    Done,
}

impl LayeredGraph {
    fn new(is_urgent: Vec<bool>, links: &[(usize, usize)]) -> LayeredGraph {
        let count = is_urgent.len();
        let mut graph = LayeredGraph {
            links: vec![Vec::new(); count],
            is_urgent,
            above: vec![Vec::new(); count],
            below: vec![Vec::new(); count],
            rank: vec![0; count],
            depth: vec![0; count],
            component: vec![0; count],
            order: Vec::new(),
        };
        let (mut targets, mut has_source) = (vec![Vec::new(); count], vec![false; count]);
        for &(from, to) in links {
            targets[from].push(to);
            has_source[to] = true;
            graph.links[from].push((from, to));
            graph.links[to].push((from, to));
        }

        let (mut states, mut bottom_up) = (vec![VisitState::New; count], Vec::new());
        let sources = (0..count).filter(|node| !has_source[*node]);
        for node in sources.chain(0..count) {
            graph.visit(node, &targets, &mut states, &mut bottom_up);
        }
        for &node in bottom_up.iter().rev() {
            let ranks = graph.above[node].iter().map(|above| graph.rank[*above] + 1);
            graph.rank[node] = ranks.max().unwrap_or(0);
        }

        for (component, nodes) in graph.components().into_iter().enumerate() {
            nodes
                .iter()
                .for_each(|node| graph.component[*node] = component);
            graph.order.extend(nodes);
        }
        graph
    }

    /// A depth-first search that leaves out each link to a node that is still open.
    fn visit(
        &mut self,
        node: usize,
        targets: &[Vec<usize>],
        states: &mut [VisitState],
        bottom_up: &mut Vec<usize>,
    ) {
        if states[node] != VisitState::New {
            return;
        }
        states[node] = VisitState::Open;
        for &target in &targets[node] {
            if states[target] != VisitState::Open {
                self.visit(target, targets, states, bottom_up);
                self.below[node].push(target);
                self.above[target].push(node);
                self.depth[node] = self.depth[node].max(self.depth[target] + 1);
            }
        }
        self.below[node].sort_by_key(|below| Reverse(self.depth[*below]));
        states[node] = VisitState::Done;
        bottom_up.push(node);
    }

    /// The connected parts, each depth first from the top of its longest chain. Those with an urgent node come first, and
    /// the smallest of them, so that many fit on the first screen. The others follow from the largest.
    fn components(&self) -> Vec<Vec<usize>> {
        let mut tops: Vec<usize> = (0..self.rank.len()).collect();
        tops.sort_by_key(|node| Reverse(self.depth[*node]));
        let (mut is_seen, mut components) = (vec![false; tops.len()], Vec::new());
        for top in tops {
            let (mut open, mut component) = (vec![top], Vec::new());
            while let Some(node) = open.pop() {
                if !std::mem::replace(&mut is_seen[node], true) {
                    component.push(node);
                    open.extend(self.below[node].iter().chain(&self.above[node]).rev());
                }
            }
            components.extend((!component.is_empty()).then_some(component));
        }

        components.sort_by_key(|nodes| {
            let is_urgent = nodes.iter().any(|node| self.is_urgent[*node]);
            if is_urgent {
                nodes.len()
            } else {
                usize::MAX - nodes.len()
            }
        });
        components
    }
}

struct GridPlacer<'a> {
    graph: &'a LayeredGraph,
    shape: GridShape,
    rows: i32,
    columns: i32,
    cells: Vec<Option<GridCell>>,
    /// The node in each cell, in reading order.
    occupants: Vec<Option<usize>>,
    is_fixed: Vec<bool>,
}

impl<'a> GridPlacer<'a> {
    fn new(graph: &'a LayeredGraph, shape: GridShape, rows: i32, columns: i32) -> Self {
        GridPlacer {
            graph,
            shape,
            rows,
            columns,
            cells: vec![None; graph.order.len()],
            occupants: vec![None; (rows * columns) as usize],
            is_fixed: vec![false; graph.order.len()],
        }
    }

    /// Fixes the nodes in their previous cells, unless one of those is outside the grid.
    fn keeping(mut self, nodes: &[LayoutNode]) -> Option<Self> {
        for (node, cell) in nodes.iter().map(|node| node.previous).enumerate() {
            if let Some(cell) = cell {
                self.slot(cell)?;
                self.put(Some(node), cell);
                self.is_fixed[node] = true;
            }
        }
        Some(self)
    }

    /// Places the remaining nodes, the first of them near `first_column`, and returns the layout with its cost.
    fn finish(mut self, first_column: i32) -> (i32, GridLayout) {
        let graph = self.graph;
        for (nth, &node) in graph.order.iter().enumerate() {
            if self.is_fixed[node] {
                continue;
            }
            let free = self
                .cells_in(0, self.rows)
                .filter(|cell| self.occupant(*cell).is_none());
            let best = free.min_by_key(|cell| {
                let aside = i32::from(nth == 0) * (cell.column - first_column).abs();
                self.position_cost(node, *cell) + self.chain_cost(node, *cell) + aside
            });
            self.put(Some(node), best.unwrap_or_default());
        }
        for _ in 0..MAX_SWAP_PASSES {
            if !self.swap_where_cheaper() {
                break;
            }
        }

        let mut cells: Vec<GridCell> = self.cells.iter().flatten().copied().collect();
        let costs = cells
            .iter()
            .enumerate()
            .map(|(node, cell)| self.neighbour_cost(node, *cell));
        // Both ends have counted each link.
        let cost = costs.sum::<i32>() / 2;
        self.sort_interchangeable_nodes(&mut cells);
        let rows = close_gaps(&mut cells, |cell| &mut cell.row);
        let columns = close_gaps(&mut cells, |cell| &mut cell.column);
        let narrow_columns = (columns - self.shape.wide_columns).max(0);
        let plain_columns = (columns - self.shape.record_columns.max(FEW_COLUMNS)).max(0);
        let width_cost = narrow_columns * NARROW_COLUMN_COST + plain_columns * NO_RECORDS_COST;
        let layout = GridLayout {
            has_top_gap: graph
                .links
                .iter()
                .flatten()
                .any(|(_, to)| cells[*to].row == 0),
            cells,
            rows,
            columns,
            shape: self.shape,
            first: graph.order.first().copied(),
        };
        (cost + (rows + columns) * LINE_COST + width_cost, layout)
    }

    /// Tries each node in the cells around it, and returns whether any has moved.
    fn swap_where_cheaper(&mut self) -> bool {
        let (mut has_moved, is_large) = (false, self.cells.len() > MAX_NODES_ON_ONE_SCREEN);
        for node in 0..self.cells.len() {
            let Some(mut home) = self.cells[node].filter(|_| !self.is_fixed[node]) else {
                continue;
            };
            let top = if self.graph.is_urgent[node] {
                0
            } else {
                home.row - MAX_REACH_ROWS
            };
            let mut home_cost = self.cell_cost(home);
            for cell in self.cells_in(top, top + 2 * MAX_REACH_ROWS) {
                let other = self.occupant(cell);
                if other.is_some_and(|other| other == node || self.is_fixed[other]) {
                    continue;
                }
                // A large diagram tries only the swaps from which this node gains, which saves most of the work.
                if is_large && self.position_cost(node, cell) >= home_cost {
                    continue;
                }

                let before = self.cell_cost(home) + self.cell_cost(cell);
                self.put(other, home);
                self.put(Some(node), cell);
                if self.cell_cost(home) + self.cell_cost(cell) < before {
                    (home, home_cost, has_moved) = (cell, self.cell_cost(cell), true);
                } else {
                    self.put(other, cell);
                    self.put(Some(node), home);
                }
            }
        }
        has_moved
    }

    /// Puts nodes with the same neighbours, such as the consumers of one topic, in reading order.
    fn sort_interchangeable_nodes(&self, cells: &mut [GridCell]) {
        let mut equals: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for node in (0..cells.len()).filter(|node| !self.is_fixed[*node]) {
            let links = self.graph.links[node].iter();
            let others: Vec<_> = links
                .map(|&(from, to)| (from == node, from + to - node))
                .collect();
            equals
                .entry((others, self.graph.is_urgent[node]))
                .or_default()
                .push(node);
        }
        for nodes in equals.into_values() {
            let mut sorted: Vec<GridCell> = nodes.iter().map(|node| cells[*node]).collect();
            sorted.sort_unstable();
            for (node, cell) in nodes.into_iter().zip(sorted) {
                cells[node] = cell;
            }
        }
    }

    fn cell_cost(&self, cell: GridCell) -> i32 {
        self.occupant(cell)
            .map_or(0, |node| self.position_cost(node, cell))
    }

    fn position_cost(&self, node: usize, cell: GridCell) -> i32 {
        // The last row in view may be covered by the buttons for further problems.
        let is_hidden = self.graph.is_urgent[node] && cell.row >= (self.shape.rows - 1).max(1);
        self.neighbour_cost(node, cell) + cell.row / 2 + i32::from(is_hidden) * OUT_OF_VIEW_COST
    }

    /// What the node's links to placed nodes cost, and the nodes of other parts above and below it.
    fn neighbour_cost(&self, node: usize, cell: GridCell) -> i32 {
        let (graph, mut cost) = (self.graph, 0);
        for &(from, to) in &graph.links[node] {
            cost += match self.cells[from + to - node] {
                Some(other) if from == node => link_cost(cell, other),
                Some(other) => link_cost(other, cell),
                None => 0,
            };
        }
        for rows in [1, -1] {
            if let Some(other) = self.occupant(cell.moved(rows, 0))
                && graph.component[other] != graph.component[node]
                && !(graph.links[other].is_empty() && graph.links[node].is_empty())
            {
                cost += UNRELATED_NEIGHBOUR_COST;
            }
        }
        cost
    }

    /// What it costs that the chains below and above the node, if they have yet to be placed, cannot run straight.
    fn chain_cost(&self, node: usize, cell: GridCell) -> i32 {
        let (graph, mut cost) = (self.graph, 0);
        for (next, length, step) in [
            (&graph.below[node], graph.depth[node], 1),
            (&graph.above[node], graph.rank[node], -1),
        ] {
            if next.iter().all(|next| self.cells[*next].is_some()) {
                continue;
            }
            let ahead = (1..=length.min(MAX_REACH_ROWS)).map(|rows| cell.moved(step * rows, 0));
            cost +=
                LOST_ROW_COST * ahead.filter(|cell| self.occupant(*cell).is_some()).count() as i32;
            // A part does not begin in a gap of one row, however high up that is.
            let is_start = step > 0
                && graph.above[node].is_empty()
                && next.iter().all(|next| self.cells[*next].is_none());
            if is_start && self.occupant(cell.moved(1, 0)).is_some() {
                cost += self.rows;
            }
            // A chain that has to be cut begins as far from that edge as it can.
            if self.slot(cell.moved(step * length, 0)).is_none() {
                let lost = if step > 0 {
                    cell.row
                } else {
                    length - cell.row
                };
                cost += CUT_CHAIN_COST + LOST_ROW_COST * lost;
            }
        }
        cost
    }

    fn cells_in(&self, top: i32, bottom: i32) -> impl Iterator<Item = GridCell> + use<> {
        let columns = self.columns;
        let in_row = move |row| (0..columns).map(move |column| GridCell { row, column });
        (top.max(0)..bottom.min(self.rows)).flat_map(in_row)
    }

    fn slot(&self, GridCell { row, column }: GridCell) -> Option<usize> {
        let is_inside = row >= 0 && row < self.rows && column >= 0 && column < self.columns;
        is_inside.then_some((row * self.columns + column) as usize)
    }

    fn occupant(&self, cell: GridCell) -> Option<usize> {
        self.occupants[self.slot(cell)?]
    }

    fn put(&mut self, node: Option<usize>, cell: GridCell) {
        if let Some(slot) = self.slot(cell) {
            self.occupants[slot] = node;
        }
        if let Some(node) = node {
            self.cells[node] = Some(cell);
        }
    }
}

/// Removes the empty rows or columns, and returns how many are left.
fn close_gaps(cells: &mut [GridCell], line: fn(&mut GridCell) -> &mut i32) -> i32 {
    let mut used: Vec<i32> = cells.iter_mut().map(|cell| *line(cell)).collect();
    used.sort_unstable();
    used.dedup();
    for own in cells.iter_mut().map(line) {
        *own = used.partition_point(|other| *other < *own) as i32;
    }
    used.len() as i32
}

#[cfg(test)]
mod tests;
