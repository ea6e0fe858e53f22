//! Turns the cells of a layout into rectangles, and its links into curves that pass only through the gaps between nodes.

use egui::{Pos2, Rect, Vec2, pos2, remap_clamp, vec2};
use klar_query::flow_nodes::GraphIndex;
use klar_widgets::theme::space;

use crate::features::flow::diagram::{DiagramLink, FlowDiagram};
use crate::features::flow::measures;

/// The number of straight pieces in a bend.
const BEND_STEPS: usize = 16;
/// How far left of the middle of its nodes an upward link runs, as a share of an application's width.
const UPWARD_SHARE: f32 = 0.26;

pub struct DiagramGeometry<'a> {
    diagram: &'a FlowDiagram,
    /// The top left corner of the first cell.
    pub origin: Pos2,
    pitch: Vec2,
    topic_size: Vec2,
}

/// The course of a link, from its source to the base of its arrowhead.
pub struct LinkRoute {
    pub points: Vec<Pos2>,
    pub tip: Pos2,
    /// 1 if the link points down, and −1 if it points up.
    pub direction: f32,
}

impl<'a> DiagramGeometry<'a> {
    /// Cells shrink to fit the space. Unless it `must_fit`, they stop at the size at which names can still be read.
    pub fn new(diagram: &'a FlowDiagram, space: Vec2, must_fit: bool) -> DiagramGeometry<'a> {
        let layout = &diagram.layout;
        let fit = |ideal: f32, [least, most]: [f32; 2]| match ideal {
            _ if must_fit && ideal < least => ideal.max(0.0),
            _ => ideal.floor().clamp(least, most),
        };
        // No gap follows the last row.
        let rows = layout.rows as f32 - 1.0 + measures::NODE_SHARE;
        let column = space.x / layout.columns as f32;
        let column_range = match column {
            measures::TIGHT_COLUMN_PITCH.. => {
                [measures::TIGHT_COLUMN_PITCH, measures::COLUMN_PITCH[1]]
            }
            _ => measures::COLUMN_PITCH,
        };
        let pitch = vec2(
            fit(column, column_range),
            fit((space.y - 2.0 * space::XS) / rows, measures::ROW_PITCH),
        );
        let ([narrow, wide], [least, most]) = (measures::COLUMN_PITCH, measures::COLUMN_GAP);
        let gap = remap_clamp(pitch.x, narrow..=wide, least..=most).min(pitch.x / 4.0);
        DiagramGeometry {
            diagram,
            origin: Pos2::ZERO,
            pitch,
            topic_size: vec2(pitch.x - gap, pitch.y * measures::NODE_SHARE),
        }
    }

    pub fn size(&self) -> Vec2 {
        let layout = &self.diagram.layout;
        let cells = vec2(layout.columns as f32, layout.rows as f32) * self.pitch;
        cells - vec2(0.0, self.row_gap())
    }

    pub fn row_gap(&self) -> f32 {
        self.pitch.y - self.topic_size.y
    }

    fn application_width(&self) -> f32 {
        self.topic_size.x.min(measures::APPLICATION_WIDTH)
    }

    pub fn node_rect(&self, node: usize) -> Rect {
        let cell = self.diagram.layout.cells[node];
        let top = vec2(cell.column as f32 + 0.5, cell.row as f32) * self.pitch;
        let width = match self.diagram.nodes[node].index {
            GraphIndex::Application(_) => self.application_width(),
            GraphIndex::Topic(_) => self.topic_size.x,
        };
        let corner = (self.origin + top - vec2(width / 2.0, 0.0)).round();
        Rect::from_min_size(corner, vec2(width, self.topic_size.y))
    }

    /// A rectangle that contains the whole link.
    pub fn link_bounds(&self, link: &DiagramLink) -> Rect {
        let both = self.node_rect(link.from).union(self.node_rect(link.to));
        both.expand2(vec2(self.pitch.x - self.application_width(), 0.0))
    }

    /// A link that skips rows runs between two columns, on one of three tracks.
    pub fn route(&self, link: &DiagramLink) -> LinkRoute {
        let (from, to) = (self.node_rect(link.from), self.node_rect(link.to));
        let cells = &self.diagram.layout.cells;
        let rows = cells[link.to].row - cells[link.from].row;
        let (direction, width) = (rows.signum() as f32, self.application_width());
        let (port, ports) = (link.port.0 as f32, link.port.1 as f32);
        let (shift, room) = match rows {
            1.. => (0.0, width * 0.6),
            _ => (-width * UPWARD_SHARE, width * 0.2),
        };
        let port = (port - (ports - 1.0) / 2.0) * (room / ports).min(measures::PORT_PITCH);
        let half_height = from.height() / 2.0 * direction;
        let start = from.center() + vec2(shift, half_height);
        let tip = to.center() + vec2(shift + port, -half_height);
        let arrow = measures::ARROW[0].min(self.row_gap() / 2.0);
        let end = tip - vec2(0.0, arrow * direction);
        let mut points = vec![start];
        if rows.abs() > 1 {
            let side = match cells[link.from].column - cells[link.to].column {
                0 => direction,
                columns => columns.signum() as f32,
            };
            let track = ((link.from % 3) as f32 - 1.0) * measures::TRACK_PITCH;
            let x = to.center().x + side * self.pitch.x / 2.0 + track;
            let gap = self.row_gap() * direction;
            bend_to(&mut points, pos2(x, start.y + gap));
            points.push(pos2(x, tip.y - gap));
        }
        bend_to(&mut points, end);
        LinkRoute {
            points,
            tip,
            direction,
        }
    }
}

/// Continues a line with a curve that begins and ends vertically.
fn bend_to(points: &mut Vec<Pos2>, end: Pos2) {
    let start = points[points.len() - 1];
    if (start.x - end.x).abs() < 1.0 {
        return points.push(pos2(start.x, end.y));
    }
    let middle = (start.y + end.y) / 2.0;
    let controls = [start, pos2(start.x, middle), pos2(end.x, middle), end];
    let (fill, stroke) = (egui::Color32::TRANSPARENT, egui::Stroke::NONE);
    let curve = egui::epaint::CubicBezierShape::from_points_stroke(controls, false, fill, stroke);
    points.extend((1..=BEND_STEPS).map(|step| curve.sample(step as f32 / BEND_STEPS as f32)));
}
