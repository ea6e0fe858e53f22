//! Tests of the grid's rules, on fixed and on seeded graphs.

use std::collections::BTreeSet;

use super::*;

/// The space beside the inspector in windows of 1440 × 900, 1280 × 720 and 1000 × 700, and above a panel in the second.
const SPACES: [Vec2; 4] = [
    vec2(916.0, 760.0),
    vec2(756.0, 580.0),
    vec2(476.0, 560.0),
    vec2(756.0, 330.0),
];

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

fn lay_out(count: usize, links: &[(usize, usize)], space: Vec2, before: &[GridCell]) -> GridLayout {
    let node = |node: usize| LayoutNode {
        previous: before.get(node).copied(),
        is_urgent: node == count - 1,
    };
    let nodes: Vec<_> = (0..count).map(node).collect();
    GridLayout::new(&nodes, links, GridShape::new(space, count, false))
}

fn returning_links(layout: &GridLayout, links: &[(usize, usize)]) -> usize {
    let row = |node: usize| layout.cells[node].row;
    links
        .iter()
        .filter(|(from, to)| row(*from) >= row(*to))
        .count()
}

#[test]
fn the_longest_chain_is_straight_and_a_new_node_moves_no_other() {
    let before = lay_out(14, &SHOP, SPACES[0], &[]);
    for (row, cell) in (0..8).zip(&before.cells) {
        assert_eq!(*cell, before.cells[0].moved(row, 0));
    }

    let links = [&SHOP[..], &[(5, 14), (14, 15)]].concat();
    assert_eq!(
        lay_out(16, &links, SPACES[0], &before.cells).cells[..14],
        before.cells
    );
}

#[test]
fn a_link_returns_only_to_close_a_cycle_or_to_continue_in_the_next_column() {
    let cycle = [(0, 1), (1, 2), (2, 3), (3, 4), (4, 1)];
    assert_eq!(
        returning_links(&lay_out(5, &cycle, SPACES[0], &[]), &cycle),
        1
    );

    let chain: Vec<_> = (1..25).map(|node| (node - 1, node)).collect();
    for space in SPACES {
        let layout = lay_out(25, &chain, space, &[]);
        assert_eq!(
            returning_links(&layout, &chain) as i32,
            24 / layout.shape.rows
        );
    }
}

#[test]
fn a_growing_graph_of_up_to_25_nodes_has_a_cell_in_view_for_each() {
    for seed in 0..8_u8 {
        let pick = |nth: usize| klar_base::ids::murmur2(&[seed, nth as u8]) as usize;
        let (mut links, mut layout) = (Vec::new(), GridLayout::default());
        for count in 2..=25 {
            let (new, old) = (count - 1, pick(count) % (count - 1));
            let choices: [&[_]; 4] = [&[], &[(old, new)], &[(new, old)], &[(old, new), (new, old)]];
            links.extend_from_slice(choices[pick(100 + count) % 4]);
            if count % 4 != 1 {
                continue;
            }

            layout = lay_out(count, &links, SPACES[pick(200 + count) % 4], &layout.cells);
            assert_eq!(layout.cells.iter().collect::<BTreeSet<_>>().len(), count);
            assert!(layout.rows <= layout.shape.rows, "seed {seed}");
            assert!(layout.columns <= layout.shape.columns, "seed {seed}");
        }
    }
}

#[test]
fn an_urgent_node_is_on_the_first_screen_of_a_diagram_that_scrolls() {
    let fan: Vec<_> = (1..100).map(|node| (0, node)).collect();
    for links in [&fan[..], &fan[..98]] {
        let layout = lay_out(100, links, SPACES[2], &[]);
        assert!(layout.rows > layout.shape.rows);
        assert!(layout.cells[99].row < layout.shape.rows);
    }
}
