//! The stage's `queue` layout: the diagram of a share group in the first partition, and below it the records in the
//! order in which klar's own consumers accepted them.

use egui::{Rect, Ui, vec2};
use klar_base::ids::PartitionIndex;
use klar_query::format;
use klar_widgets::panels::{PanelEdge, draw_panel, draw_phrases, take_top};
use klar_widgets::record_card::RecordCard;
use klar_widgets::share_diagram::{ShareDiagram, ShareDiagramOutput};
use klar_widgets::theme::{self, space};

use super::canvas::StageCanvas;
use super::record_row::{OffsetColumns, draw_note};
use crate::context::state::SelectedItem;
use crate::features::lessons::stage_measures;

const PARTITION: PartitionIndex = PartitionIndex(0);

/// Draws the layout; `None` until the lesson has a share group.
pub fn draw(
    ui: &mut Ui,
    canvas: &mut StageCanvas<'_>,
    mut area: Rect,
) -> Option<ShareDiagramOutput> {
    let (snapshot, topic) = (canvas.snapshot, canvas.topic);
    let mut groups = canvas.groups().into_iter();
    let group = groups.find(|name| snapshot.share_group(name).is_some())?;
    let partitions = format::pluralize(topic.partitions.len() as u64, "partition");
    canvas.draw_caption(
        ui,
        take_top(&mut area, stage_measures::CAPTION_LINE),
        "Share group",
        group,
        &format!("on topic {}, {partitions}", topic.name),
    );
    let consumers = canvas.run.share_consumers(snapshot, group);
    let names = Vec::from_iter(consumers.iter().map(|one| (one.id, one.name())));
    let selected_record = match canvas.selection {
        SelectedItem::Record(name, PARTITION, offset) if *name == topic.name => Some(*offset),
        _ => None,
    };
    let diagram = ShareDiagram {
        snapshot,
        group,
        topic: &topic.name,
        partition: PARTITION,
        keys: canvas.keys,
        now: canvas.now,
        consumer_names: &names,
        selected_record,
        selected_member: None,
        controls_height: 0.0,
        // What becomes of a locked record is for the learner to guess.
        predicts_outcomes: false,
    };
    let below = space::L + stage_measures::CAPTION_LINE + stage_measures::ACCEPTED_ROW;
    let output = diagram.show(ui, area.with_max_y(area.bottom() - below));
    area.min.y = output.rect.bottom() + space::L;
    draw_accepted(ui, canvas, area);
    Some(output)
}

/// Draws the accepted records, oldest first and as many of the newest as fit.
fn draw_accepted(ui: &Ui, canvas: &mut StageCanvas<'_>, mut area: Rect) {
    let (theme, accepted) = (canvas.theme, canvas.memory.accepted());
    let caption = [("Accepted, in this order", theme::body(), theme.muted)];
    draw_phrases(
        ui,
        take_top(&mut area, stage_measures::CAPTION_LINE),
        caption,
    );
    let panel = take_top(&mut area, stage_measures::ACCEPTED_ROW);
    draw_panel(ui, panel, PanelEdge::Plain);
    let inside = panel.shrink2(vec2(space::M, space::S));
    let cards = inside.with_max_y(inside.bottom() - stage_measures::NOTE_LINE);
    let columns = OffsetColumns::new(inside.x_range(), accepted.len() as i64);
    for (column, record) in (0..).zip(accepted) {
        if !columns.offsets().contains(&column) {
            continue;
        }
        let rect = columns.card(column, cards.y_range());
        let card = RecordCard::of_consumed(record, canvas.keys);
        let place = format!("Accepted as number {}", column + 1);
        canvas.draw_record(ui, rect, &card, (record.partition, record.offset), &place);
        let note = format!("offset {}", format::signed(record.offset.0));
        draw_note(ui, rect, &note, theme.muted);
    }
}
