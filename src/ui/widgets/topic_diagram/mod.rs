//! Draws a [`TopicScene`]: producers on the left, a row for each partition, consumers on the right, and wires between them.
//!
//! The layout depends only on the space, the scene's style and the number of rows and clients, so a fault moves nothing.
//! Only what is in view is drawn. The diagram knows no snapshot: its [`DiagramHost`] adds the controls, and acts on the
//! [`DiagramOutput`].

mod clients;
mod flags;
mod geometry;
mod inbox;
mod rows;
pub mod scene;
mod slots;
mod stack;
mod strip;
mod wires;

use std::collections::BTreeMap;
use std::ops::Range;

use egui::{Color32, Id, Rect, Response, Role, Sense, Ui, WidgetInfo};
use klar_base::ids::{Offset, PartitionIndex};

use self::flags::MovingFlag;
use self::scene::{ClientCard, SceneClientId, SceneItem, SceneTone, TopicScene};
pub use self::strip::MAX_SLOTS;
use crate::panels::{PanelEdge, draw_panel};
use crate::theme::{ColorTheme, overview as measure};

/// A scene has this many rows beyond those in view, so that scrolling seldom finds one missing.
const SPARE_ROWS: usize = 8;
/// More than fit on any screen.
const FIRST_ROWS: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum DiagramColumn {
    Producers,
    Partitions,
    Consumers,
}

/// What a view adds to the diagram. The calls come in the order of drawing, which is that of `Tab`.
pub trait DiagramHost {
    /// Draws what stands above a column's cards, and takes its room off `area`.
    /// Returns a client that the host has drawn there itself, such as a form; only its id and its wires are used.
    fn draw_head(
        &mut self,
        ui: &mut Ui,
        column: DiagramColumn,
        area: &mut Rect,
    ) -> Option<(ClientCard, Rect)>;

    /// Fills the line of controls on a client's card.
    fn draw_controls(&mut self, line: &mut Ui, client: &SceneClientId);
}

#[derive(Debug, Clone, Copy)]
pub struct DiagramColumns {
    pub producers: Option<Rect>,
    pub partitions: Rect,
    pub consumers: Option<Rect>,
}

impl DiagramColumns {
    /// Divides an area. A column without a width is left out.
    pub fn new(
        area: Rect,
        producers_width: Option<f32>,
        consumers_width: Option<f32>,
    ) -> DiagramColumns {
        let gap = measure::share_of(area.width(), measure::CONNECTOR_COLUMN);
        let producers = producers_width.map(|width| area.with_max_x(area.left() + width));
        let consumers = consumers_width.map(|width| area.with_min_x(area.right() - width));

        let left = producers.map_or(area.left(), |column| column.right() + gap);
        let right = consumers.map_or(area.right(), |column| column.left() - gap);
        let partitions = area.with_min_x(left).with_max_x(right);
        DiagramColumns {
            producers,
            partitions,
            consumers,
        }
    }
}

/// What a diagram keeps between frames. Its host starts with a new one for another topic.
#[derive(Debug, Clone, Default)]
pub struct DiagramState {
    moving_flag: Option<MovingFlag>,
    visible_rows: Option<Range<usize>>,
    row_to_reveal: Option<usize>,
}

impl DiagramState {
    pub fn is_moving_flag(&self) -> bool {
        self.moving_flag.is_some()
    }

    /// The rows that the next scene needs, of `count` in all.
    pub fn rows_to_build(&self, count: usize) -> Range<usize> {
        let visible = self.visible_rows.clone().unwrap_or(0..FIRST_ROWS);
        let end = (visible.end + SPARE_ROWS).min(count);
        visible.start.saturating_sub(SPARE_ROWS).min(end)..end
    }

    /// Scrolls to a row when the diagram is next drawn.
    pub fn reveal_row(&mut self, index: usize) {
        self.row_to_reveal = Some(index);
    }
}

#[derive(Debug, Default)]
pub struct DiagramOutput {
    pub clicked: Option<SceneItem>,
    /// Where the user has dropped a flag.
    pub seek: Option<(PartitionIndex, Offset)>,
    /// The partitions in view, each with the first offset that its row shows.
    pub visible: Vec<(PartitionIndex, Offset)>,
}

/// The drawing of one frame.
struct DiagramPass<'a> {
    scene: &'a TopicScene,
    state: &'a mut DiagramState,
    output: DiagramOutput,
    /// The rows and cards whose middle is in view, where wires can end.
    rows: BTreeMap<PartitionIndex, Rect>,
    clients: BTreeMap<SceneClientId, Rect>,
}

pub fn draw(
    ui: &mut Ui,
    scene: &TopicScene,
    columns: DiagramColumns,
    state: &mut DiagramState,
    host: &mut dyn DiagramHost,
) -> DiagramOutput {
    let mut pass = DiagramPass {
        scene,
        state,
        output: DiagramOutput::default(),
        rows: BTreeMap::new(),
        clients: BTreeMap::new(),
    };

    // `Tab` follows the order of drawing, and so the path of a record.
    let mut form = None;
    if let Some(mut area) = columns.producers {
        form = host.draw_head(ui, DiagramColumn::Producers, &mut area);
        clients::draw(ui, &mut pass, host, DiagramColumn::Producers, area);
    }
    let mut area = columns.partitions;
    host.draw_head(ui, DiagramColumn::Partitions, &mut area);
    rows::draw(ui, &mut pass, area);
    if let Some(mut area) = columns.consumers {
        host.draw_head(ui, DiagramColumn::Consumers, &mut area);
        clients::draw(ui, &mut pass, host, DiagramColumn::Consumers, area);
    }

    pass.clients
        .extend(form.iter().map(|(card, rect)| (card.id.clone(), *rect)));
    let producers = form.iter().map(|(card, _)| card).chain(&scene.producers);
    wires::draw(
        ui,
        &pass,
        DiagramColumn::Producers,
        &Vec::from_iter(producers),
    );
    wires::draw(
        ui,
        &pass,
        DiagramColumn::Consumers,
        &Vec::from_iter(&scene.consumers),
    );
    pass.output
}

impl DiagramPass<'_> {
    /// Draws the panel of a row or a client, and reports a click on it.
    fn draw_panel(
        &mut self,
        ui: &Ui,
        id: Id,
        (rect, edge): (Rect, PanelEdge),
        item: SceneItem,
        description: &str,
    ) {
        let is_selected = self.scene.selected.as_ref() == Some(&item);
        if draw_selectable_panel(ui, id, (rect, edge), is_selected, description).clicked() {
            self.output.clicked = Some(item);
        }
    }
}

/// Draws a panel that can be clicked. A fault's edge takes precedence over that of the selection.
pub fn draw_selectable_panel(
    ui: &Ui,
    id: Id,
    (rect, mut edge): (Rect, PanelEdge),
    is_selected: bool,
    description: &str,
) -> Response {
    if is_selected && edge == PanelEdge::Plain {
        edge = PanelEdge::Highlighted;
    }
    draw_panel(ui, rect, edge);

    let response = ui.interact(rect, id, Sense::click());
    response.widget_info(|| WidgetInfo::labeled(Role::Button, true, description));
    crate::focus_ring(ui, &response, rect);
    response
}

impl SceneTone {
    pub fn color(self, theme: &ColorTheme) -> Color32 {
        match self {
            SceneTone::Plain => theme.text,
            SceneTone::Muted => theme.muted,
            SceneTone::Accent => theme.accent,
            SceneTone::Ok => theme.ok,
            SceneTone::Warning => theme.warning,
            SceneTone::Bad => theme.bad,
        }
    }
}
