//! Turns the cells of a layout into rectangles, and its links into curves that pass only through the gaps between nodes.

use egui::{Pos2, Rect, Vec2, pos2, remap_clamp, vec2};
use klar_query::flow_nodes::GraphIndex;
use klar_widgets::theme::space;

use crate::features::flow::diagram::{DiagramLink, FlowDiagram};
use crate::features::flow::measures;

/// The least and the greatest number of straight pieces in a bend.
const BEND_STEPS: [usize; 2] = [4, 16];

pub struct DiagramGeometry<'a> {
    diagram: &'a FlowDiagram,
    /// The top left corner of the first cell.
    origin: Pos2,
    pitch: Vec2,
    topic_size: Vec2,
}

/// The course of a link, from its source to the base of its arrowhead.
pub struct LinkRoute {
    pub points: Vec<Pos2>,
    pub tip: Pos2,
}

impl<'a> DiagramGeometry<'a> {
    /// Cells shrink to fit the space. Unless it `must_fit`, rows stop at the height at which two lines can be read.
    pub fn new(diagram: &'a FlowDiagram, space: Vec2, must_fit: bool) -> DiagramGeometry<'a> {
        let layout = &diagram.layout;
        let room = (space - Vec2::from(measures::MARGINS)).max(Vec2::ZERO);
        // No gap follows the last row.
        let rows =
            layout.rows as f32 - f32::from(!layout.has_top_gap) * (1.0 - measures::NODE_SHARE);
        let [lowest, highest] = measures::ROW_PITCH;
        let pitch = vec2(
            (room.x / layout.columns as f32).min(measures::COLUMN_PITCH[1]),
            (room.y / rows).clamp(f32::from(!must_fit) * lowest, highest),
        );
        let pitch = pitch.floor().max(Vec2::splat(1.0));
        let ([narrow, wide], [least, most]) = (measures::COLUMN_PITCH, measures::COLUMN_GAP);
        let gap = remap_clamp(pitch.x, narrow..=wide, least..=most).min(pitch.x / 4.0);
        DiagramGeometry {
            diagram,
            origin: Pos2::ZERO,
            pitch,
            topic_size: vec2(pitch.x - gap, pitch.y * measures::NODE_SHARE),
        }
    }

    /// The size with the margins.
    pub fn size(&self) -> Vec2 {
        let layout = &self.diagram.layout;
        let cells = vec2(layout.columns as f32, layout.rows as f32) * self.pitch;
        cells + Vec2::from(measures::MARGINS) + vec2(0.0, self.top_gap() - self.row_gap())
    }

    /// Centres the diagram at the top of the area.
    pub fn place_in(&mut self, area: Rect) {
        let left = (area.width() - self.size().x + measures::MARGINS[0]) / 2.0;
        self.origin = area.min + vec2(left, space::XS + self.top_gap());
    }

    fn top_gap(&self) -> f32 {
        f32::from(self.diagram.layout.has_top_gap) * self.row_gap()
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
        both.expand2(vec2(
            self.pitch.x - self.application_width(),
            self.row_gap(),
        ))
    }

    /// A link leaves at the bottom and enters at the top. Unless it leads to the next row, it runs between two columns, on
    /// one of three tracks.
    pub fn route(&self, link: &DiagramLink) -> LinkRoute {
        let cells = &self.diagram.layout.cells;
        let (from, to, gap) = (cells[link.from], cells[link.to], self.row_gap());
        let (port, ports) = (link.port.0 as f32, link.port.1 as f32);
        let port_pitch = (self.application_width() * 0.6 / ports).min(measures::PORT_PITCH);
        let start = self.node_rect(link.from).center_bottom();
        let entry = self.node_rect(link.to).center_top();
        let tip = entry + vec2((port - (ports - 1.0) / 2.0) * port_pitch, 0.0);
        let end = tip - vec2(0.0, measures::ARROW[0].min(gap / 2.0));

        let side = if from.column < to.column { -0.5 } else { 0.5 };
        let track = ((link.from % 3) as f32 - 1.0) * measures::TRACK_PITCH;
        let x = entry.x + side * self.pitch.x + track;
        let mut points = vec![start];
        match to.row - from.row {
            1 => self.bend_to(&mut points, end, (start.y + end.y) / 2.0),
            2.. => {
                self.bend_to(&mut points, pos2(x, start.y + gap), start.y + gap / 2.0);
                points.push(pos2(x, tip.y - gap));
                self.bend_to(&mut points, end, (tip.y - gap + end.y) / 2.0);
            }
            _ => {
                let dip = space::M.min(gap / 2.0);
                self.bend_to(&mut points, pos2(x, start.y), start.y + dip);
                points.push(pos2(x, end.y));
                self.bend_to(&mut points, end, tip.y - gap * 0.9);
            }
        }
        LinkRoute { points, tip }
    }

    /// Continues a line with a curve that begins and ends vertically, and is drawn towards the height `pull`.
    fn bend_to(&self, points: &mut Vec<Pos2>, end: Pos2, pull: f32) {
        let start = points[points.len() - 1];
        if (start.x - end.x).abs() < 1.0 {
            return points.push(pos2(start.x, end.y));
        }

        let controls = [start, pos2(start.x, pull), pos2(end.x, pull), end];
        let (fill, stroke) = (egui::Color32::TRANSPARENT, egui::Stroke::NONE);
        let curve =
            egui::epaint::CubicBezierShape::from_points_stroke(controls, false, fill, stroke);
        let steps = (self.row_gap() as usize / 2).clamp(BEND_STEPS[0], BEND_STEPS[1]);
        points.extend((1..=steps).map(|step| curve.sample(step as f32 / steps as f32)));
    }
}
