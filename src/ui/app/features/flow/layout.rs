//! Places the nodes of a directed graph in a grid, so that links point down and the longest chain is straight.
//!
//! Guarantees: the result depends only on the arguments. No two nodes share a cell, and only links that close a cycle
//! point up. Nodes keep their previous cells unless that makes the diagram much worse than a new layout. Links are not
//! routed here: the gaps between rows and columns are always free for them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Unconnected parts stand side by side in at least this many columns.
const MIN_COLUMNS: i32 = 3;
/// A diagram this small can fit on one screen, so it does not waste a row or a column to stay as it was.
const MAX_NODES_ON_ONE_SCREEN: usize = 24;
/// The number of nearest free cells among which a node's cell is chosen.
const CANDIDATE_CELLS: usize = 4;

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

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GridLayout {
    /// By node.
    pub cells: Vec<GridCell>,
    pub rows: i32,
    pub columns: i32,
}

impl GridLayout {
    /// `previous` has an entry for every node: the cell that it should keep, if any. `links` are pairs of source and
    /// target.
    pub fn new(previous: &[Option<GridCell>], links: &[(usize, usize)]) -> GridLayout {
        let graph = LayeredGraph::new(previous.len(), links);
        let fresh = graph.place(&vec![None; previous.len()]);
        if previous.iter().all(Option::is_none) {
            return fresh;
        }
        let kept = graph.place(previous);
        let is_compact = match previous.len() {
            ..=MAX_NODES_ON_ONE_SCREEN => kept.rows <= fresh.rows && kept.columns <= fresh.columns,
            _ => kept.rows * kept.columns <= fresh.rows * fresh.columns * 3 / 2,
        };
        let is_direct = kept.link_length(links) <= fresh.link_length(links) * 3 / 2;
        if is_compact && is_direct && graph.points_down(&kept) {
            kept
        } else {
            fresh
        }
    }

    fn link_length(&self, links: &[(usize, usize)]) -> u32 {
        let ends = links.iter().map(|(a, b)| (self.cells[*a], self.cells[*b]));
        ends.map(|(a, b)| a.row.abs_diff(b.row) + a.column.abs_diff(b.column))
            .sum()
    }
}

/// The graph without the links that close cycles.
struct LayeredGraph {
    above: Vec<Vec<usize>>,
    /// Those that begin the longest chains come first.
    below: Vec<Vec<usize>>,
    rank: Vec<i32>,
    /// The number of links in the longest chain that begins at each node.
    depth: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq)]
enum VisitState {
    New,
    Open,
    Done,
}

impl LayeredGraph {
    fn new(count: usize, links: &[(usize, usize)]) -> LayeredGraph {
        let (mut targets, mut has_source) = (vec![Vec::new(); count], vec![false; count]);
        for &(from, to) in links {
            targets[from].push(to);
            has_source[to] = true;
        }
        let mut graph = LayeredGraph {
            above: vec![Vec::new(); count],
            below: vec![Vec::new(); count],
            rank: vec![0; count],
            depth: vec![0; count],
        };
        let (mut states, mut bottom_up) = (vec![VisitState::New; count], Vec::new());
        let sources = (0..count).filter(|node| !has_source[*node]);
        for node in sources.chain(0..count) {
            graph.visit(node, &targets, &mut states, &mut bottom_up);
        }
        for &node in bottom_up.iter().rev() {
            let ranks = graph.above[node].iter().map(|above| graph.rank[*above] + 1);
            graph.rank[node] = ranks.max().unwrap_or(0);
        }
        // A producer belongs right above its topic, however late in a chain that is.
        for &node in &bottom_up {
            let ranks = graph.below[node].iter().map(|below| graph.rank[*below] - 1);
            if graph.below[node].len() >= graph.above[node].len() {
                graph.rank[node] = ranks.min().unwrap_or(0);
            }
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

    fn neighbours(&self, node: usize) -> impl Iterator<Item = usize> {
        self.below[node].iter().chain(&self.above[node]).copied()
    }

    /// The connected parts, the largest first. Each begins with the top of its longest chain.
    fn components(&self) -> Vec<Vec<usize>> {
        let mut tops: Vec<usize> = (0..self.rank.len()).collect();
        tops.sort_by_key(|node| Reverse(self.depth[*node]));
        let (mut is_seen, mut components) = (vec![false; tops.len()], Vec::new());
        for top in tops {
            let (mut open, mut component) = (vec![top], Vec::new());
            while let Some(node) = open.pop() {
                if !std::mem::replace(&mut is_seen[node], true) {
                    component.push(node);
                    open.extend(self.neighbours(node));
                }
            }
            components.extend((!component.is_empty()).then_some(component));
        }
        components.sort_by_key(|component| Reverse(component.len()));
        components
    }

    fn points_down(&self, layout: &GridLayout) -> bool {
        layout.cells.iter().zip(&self.below).all(|(cell, below)| {
            cell.row >= 0 && below.iter().all(|node| layout.cells[*node].row > cell.row)
        })
    }

    /// Places the nodes that have no `fixed` cell: first around the fixed ones, then whole new parts in the free space.
    fn place(&self, fixed: &[Option<GridCell>]) -> GridLayout {
        let (old, new): (Vec<_>, Vec<_>) = (self.components().into_iter())
            .partition(|nodes| nodes.iter().any(|node| fixed[*node].is_some()));
        let mut grid = GridPlacer {
            graph: self,
            cells: fixed.to_vec(),
            taken: fixed.iter().flatten().copied().collect(),
            extends_layout: true,
            reach: 0,
        };
        let mut claimed = BTreeSet::new();
        for nodes in &old {
            grid.reach = reach(nodes);
            for &node in nodes.iter().filter(|node| fixed[**node].is_some()) {
                grid.place_neighbours(node);
            }
            claim(&mut claimed, &grid.cells_of(nodes));
        }
        grid.extends_layout = false;
        let mut columns = MIN_COLUMNS.max((fixed.len() as i32 / 2).isqrt());
        for nodes in &new {
            (grid.taken, grid.reach) = (BTreeSet::new(), reach(nodes));
            grid.place(nodes[0]);
            let (corner, size) = bounds(&grid.cells_of(nodes));
            columns = columns.max(size.column);
            let free = free_corner(&claimed, size, columns);
            let shift = free.moved(-corner.row, -corner.column);
            for &node in nodes {
                grid.cells[node] = grid.cells[node].map(|at| at.moved(shift.row, shift.column));
            }
            claim(&mut claimed, &grid.cells_of(nodes));
        }
        let cells: Vec<GridCell> = grid.cells.into_iter().flatten().collect();
        let (corner, size) = bounds(&cells);
        GridLayout {
            cells,
            rows: corner.row + size.row,
            columns: corner.column + size.column,
        }
    }
}

/// How many columns from its neighbours a node may be, if it can move to another row instead.
fn reach(component: &[usize]) -> i32 {
    ((component.len() as i32).isqrt() / 2).max(2)
}

/// The top left corner of the cells, and how many rows and columns they span.
fn bounds(cells: &[GridCell]) -> (GridCell, GridCell) {
    let span = |of: fn(&GridCell) -> i32| {
        let first = cells.iter().map(of).min().unwrap_or(0);
        (first, cells.iter().map(of).max().unwrap_or(-1) + 1 - first)
    };
    let ((row, rows), (column, columns)) = (span(|cell| cell.row), span(|cell| cell.column));
    let size = GridCell::default().moved(rows, columns);
    (GridCell { row, column }, size)
}

/// Reserves a part's cells and those between them. A part with branches also gets the rows in which its links curve.
fn claim(claimed: &mut BTreeSet<GridCell>, cells: &[GridCell]) {
    let margin = i32::from(bounds(cells).1.column > 1);
    let mut spans: BTreeMap<i32, (i32, i32)> = BTreeMap::new();
    for cell in cells {
        for row in cell.row - margin..=cell.row + margin {
            let span = spans.entry(row).or_insert((cell.column, cell.column));
            *span = (span.0.min(cell.column), span.1.max(cell.column));
        }
    }
    for (row, (first, last)) in spans {
        claimed.extend((first..=last).map(|column| GridCell { row, column }));
    }
}

/// The first corner, in reading order, of a free rectangle of this size.
fn free_corner(claimed: &BTreeSet<GridCell>, size: GridCell, columns: i32) -> GridCell {
    let is_free = |corner: &GridCell| {
        let mut starts = (0..size.row).map(|row| corner.moved(row, 0));
        starts.all(|at| claimed.range(at..at.moved(0, size.column)).next().is_none())
    };
    let in_row = |row| (0..=columns - size.column).map(move |column| GridCell { row, column });
    (0..).flat_map(in_row).find(is_free).unwrap_or_default()
}

struct GridPlacer<'a> {
    graph: &'a LayeredGraph,
    cells: Vec<Option<GridCell>>,
    taken: BTreeSet<GridCell>,
    /// Rows follow from the neighbours instead of the ranks, and no column is added on the left.
    extends_layout: bool,
    reach: i32,
}

impl GridPlacer<'_> {
    fn cells_of(&self, nodes: &[usize]) -> Vec<GridCell> {
        nodes.iter().filter_map(|node| self.cells[*node]).collect()
    }

    /// Places a node, and then everything that is connected to it. Going depth first keeps each branch together.
    fn place(&mut self, node: usize) {
        let cell = self.free_cell(node, self.wanted_cell(node));
        self.cells[node] = Some(cell);
        self.taken.insert(cell);
        self.place_neighbours(node);
    }

    fn place_neighbours(&mut self, node: usize) {
        let graph = self.graph;
        for neighbour in graph.neighbours(node) {
            if self.cells[neighbour].is_none() {
                self.place(neighbour);
            }
        }
    }

    fn wanted_cell(&self, node: usize) -> GridCell {
        let above = self.cells_of(&self.graph.above[node]);
        let below = self.cells_of(&self.graph.below[node]);
        let mut columns: Vec<i32> = above.iter().chain(&below).map(|at| at.column).collect();
        columns.sort_unstable();
        let row = above.iter().map(|cell| cell.row + 1).max();
        let row = row.or(below.iter().map(|cell| cell.row - 1).min());
        GridCell {
            row: (row.filter(|_| self.extends_layout)).unwrap_or(self.graph.rank[node]),
            column: columns.get(columns.len() / 2).copied().unwrap_or(0),
        }
    }

    /// A free cell near the wanted one, if possible with room for the rest of its chain. The end of a chain moves to
    /// another row when its own is full, so that a topic with many consumers does not make the diagram very wide.
    fn free_cell(&self, node: usize, wanted: GridCell) -> GridCell {
        let (above, below) = (&self.graph.above[node], &self.graph.below[node]);
        let (step, reach) = match (above.is_empty(), below.is_empty()) {
            (_, true) => (1, self.reach),
            (true, false) => (-1, self.reach),
            (false, false) => (0, self.cells.len() as i32),
        };
        let is_blocked = |cell: GridCell, rows: i32, next: &[usize]| {
            next.iter().any(|next| self.cells[*next].is_none())
                && self.taken.contains(&cell.moved(rows, 0))
        };
        let cost = |cell: &GridCell| {
            let is_blocked = is_blocked(*cell, 1, below) || is_blocked(*cell, -1, above);
            2 * cell.column.abs_diff(wanted.column) + 3 * u32::from(is_blocked)
        };
        let is_free = |cell: &GridCell| {
            !self.taken.contains(cell) && (cell.column >= 0 || !self.extends_layout)
        };
        let best_in_row = |detour: i32| {
            let offsets = (0..=reach).flat_map(|distance| [distance, -distance]);
            let cells = offsets.map(|offset| wanted.moved(detour * step, offset));
            cells.filter(is_free).take(CANDIDATE_CELLS).min_by_key(cost)
        };
        (0..).find_map(best_in_row).unwrap_or(wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A chain from 0 to 7 with three branches, and a separate pair.
    const SHOP: [(usize, usize); 12] = [
        (0, 1),
        (1, 2),
        (2, 3),
        (3, 4),
        (4, 5),
        (5, 6),
        (6, 7),
        (0, 8),
        (8, 9),
        (1, 10),
        (11, 12),
        (2, 13),
    ];

    fn fresh(count: usize, links: &[(usize, usize)]) -> GridLayout {
        GridLayout::new(&vec![None; count], links)
    }

    fn after(before: &GridLayout, count: usize, links: &[(usize, usize)]) -> GridLayout {
        let cell = |node| before.cells.get(node).copied();
        GridLayout::new(&(0..count).map(cell).collect::<Vec<_>>(), links)
    }

    #[test]
    fn the_longest_chain_is_straight_and_a_separate_part_uses_the_space_beside_it() {
        let layout = fresh(14, &SHOP);
        assert_eq!((layout.rows, layout.columns), (8, 3));
        for (row, cell) in (0..8).zip(&layout.cells) {
            assert_eq!(*cell, GridCell { row, column: 1 });
        }
        assert_eq!(layout.cells[8].moved(1, 0), layout.cells[9]);
        assert_eq!(layout.cells[11].moved(1, 0), layout.cells[12]);
    }

    #[test]
    fn a_new_node_moves_no_other() {
        let before = fresh(14, &SHOP);
        // In a new layout, this longer branch would take the place of the chain's end.
        let links = [&SHOP[..], &[(5, 14), (14, 15)]].concat();
        assert_eq!(after(&before, 16, &links).cells[..14], before.cells);
        assert_eq!(after(&before, 13, &SHOP[..11]).cells, before.cells[..13]);
    }

    #[test]
    fn only_the_link_that_closes_a_cycle_points_up() {
        let links = [(0, 1), (1, 2), (2, 3), (3, 4), (4, 1)];
        let rows: Vec<i32> = fresh(5, &links).cells.iter().map(|at| at.row).collect();
        assert_eq!(rows, [0, 1, 2, 3, 4]);
        assert_eq!(fresh(2, &[(0, 1), (1, 0)]).rows, 2);
    }

    #[test]
    fn many_consumers_of_one_topic_fill_several_rows() {
        let links: Vec<_> = (1..=20).map(|consumer| (0, consumer)).collect();
        let layout = fresh(21, &links);
        assert_eq!((layout.rows, layout.columns), (5, 5));
    }

    #[test]
    fn a_growing_graph_always_has_a_cell_for_each_node_inside_the_grid() {
        for seed in 0..20_u32 {
            let pick = |nth: u32| klar_base::ids::murmur2(&[seed as u8, nth as u8]) as usize % 15;
            let (mut links, mut layout) = (BTreeSet::new(), GridLayout::default());
            for nth in 0..40 {
                let (application, topic) = (pick(2 * nth), 15 + pick(2 * nth + 1));
                links.insert([(application, topic), (topic, application)][nth as usize % 2]);
                let links: Vec<_> = links.iter().copied().collect();
                // A node that had no link before is placed anew.
                let cell = |node| layout.cells.get(node).copied().filter(|_| node != topic);
                layout = GridLayout::new(&(0..30).map(cell).collect::<Vec<_>>(), &links);
                assert_eq!(layout.cells.iter().collect::<BTreeSet<_>>().len(), 30);
                for cell in &layout.cells {
                    assert!((0..layout.rows).contains(&cell.row), "seed {seed}");
                    assert!((0..layout.columns).contains(&cell.column), "seed {seed}");
                }
                for (from, to) in links {
                    assert_ne!(layout.cells[from].row, layout.cells[to].row, "seed {seed}");
                }
            }
        }
    }
}
