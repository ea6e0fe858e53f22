//! The partitioner, which stands between the producer and the partitions and shows its calculation.

use egui::{Color32, Rect, Ui};
use klar_base::ids::PartitionIndex;
use klar_query::format;
use klar_widgets::panels::{PanelEdge, draw_arrow, draw_panel, draw_phrases, take_top};
use klar_widgets::theme::{self, overview as measure, space};
use klar_widgets::topic_diagram::scene::{
    ClientCard, SceneClientId, SceneTone, SceneWire, WireEnd,
};

use super::canvas::{PARTITIONER_ID, StageCanvas};
use super::send_card;
use crate::features::lessons::stage_measures;

/// The longest calculation has this many lines, below the title.
const MAX_LINES: usize = 4;
const ARROW_HEIGHT: f32 = 32.0;

fn panel_height(lines: usize) -> f32 {
    (1 + lines) as f32 * stage_measures::TITLE_LINE + 2.0 * space::S
}

fn producer_height(canvas: &StageCanvas<'_>) -> f32 {
    let card = if canvas.has_form() {
        send_card::HEIGHT
    } else {
        stage_measures::PRODUCER_HEIGHT
    };
    measure::CLIENT_HEADING + card
}

/// The height of the producer and the partitioner together.
pub fn column_height(canvas: &StageCanvas<'_>) -> f32 {
    producer_height(canvas) + ARROW_HEIGHT + panel_height(MAX_LINES)
}

/// Draws the partitioner, and above it the form if there is one. Leaves in `column` the place of the producer's card.
/// Returns the partitioner as a client with a wire to each partition.
pub fn draw_column(
    ui: &mut Ui,
    canvas: &mut StageCanvas<'_>,
    column: &mut Rect,
) -> (ClientCard, Rect) {
    let theme = canvas.theme;
    let mut below = *column;
    below.min.y += ((column.height() - column_height(canvas)) / 2.0)
        .max(0.0)
        .floor();
    *column = take_top(&mut below, producer_height(canvas));
    if canvas.has_form() {
        send_card::draw_card(ui, canvas, column);
    }
    let gap = take_top(&mut below, ARROW_HEIGHT);
    draw_arrow(ui, gap.center_top(), gap.center_bottom(), theme.faint);

    let (lines, chosen) = partitioner_lines(canvas);
    let panel = take_top(&mut below, panel_height(lines.len().max(MAX_LINES - 1)));
    draw_panel(ui, panel, PanelEdge::Plain);
    let mut inside = panel.shrink(space::S);
    let title = [("Partitioner", theme::heading(), theme.text)];
    draw_phrases(ui, take_top(&mut inside, stage_measures::TITLE_LINE), title);
    for (text, color) in &lines {
        let line = take_top(&mut inside, stage_measures::TITLE_LINE);
        draw_phrases(ui, line, [(text.as_str(), theme::stage_mono(), *color)]);
    }

    let mut card = ClientCard::producer(SceneClientId(PARTITIONER_ID.to_owned()), "Partitioner");
    for partition in canvas.partitions() {
        let tone = if chosen == Some(partition.index) {
            SceneTone::Accent
        } else {
            SceneTone::Muted
        };
        let to = WireEnd::Partition(partition.index);
        card.wires.push(SceneWire { to, tone });
    }
    (card, panel)
}

/// The partition of the newest record, once the lesson has written one. Before that it would give the answer away.
pub fn chosen_partition(canvas: &StageCanvas<'_>) -> Option<PartitionIndex> {
    let has_written = canvas.run.step_index() > 0
        || canvas
            .run
            .producers(canvas.snapshot)
            .iter()
            .any(|one| one.acked > 0)
        || canvas.memory.answered_at.is_some();
    let (partition, ..) = canvas.memory.newest_record().filter(|_| has_written)?;
    Some(partition)
}

/// The calculation that chose the newest record's partition, and that partition.
fn partitioner_lines(canvas: &StageCanvas<'_>) -> (Vec<(String, Color32)>, Option<PartitionIndex>) {
    let theme = canvas.theme;
    let chosen = chosen_partition(canvas);
    let Some((partition, _, record)) = canvas.memory.newest_record().filter(|_| chosen.is_some())
    else {
        return (
            vec![
                ("picks the".to_owned(), theme.muted),
                ("partition".to_owned(), theme.muted),
            ],
            None,
        );
    };
    let Some(hash) = record.key_hash.map(|hash| u64::from(hash & 0x7fff_ffff)) else {
        let lines = [
            ("no key, no hash:".to_owned(), theme.text),
            ("any partition,".to_owned(), theme.text),
            (format!("this time: {partition}"), theme.accent),
        ];
        return (lines.into(), chosen);
    };
    let count = canvas.topic.partitions.len();
    let before = canvas.memory.first_partition_count.unwrap_or(count);
    let texts = hash_lines(
        &record.card.key,
        hash,
        [before as u64, count as u64],
        partition,
    );
    let last = texts.len() - 1;
    let color = |nth: usize| match nth {
        0 => theme.text,
        _ if nth == last => theme.accent,
        _ => theme.muted,
    };
    let lines = texts.into_iter().zip((0..).map(color)).collect();
    (lines, chosen)
}

/// Java's calculation for a key, with the topic's first and current partition counts. It is shown only if it leads to
/// the record's partition: kcat hashes differently by default, and any producer may name a partition.
fn hash_lines(
    key: &str,
    hash: u64,
    [before, now]: [u64; 2],
    partition: PartitionIndex,
) -> Vec<String> {
    let leads_there = |count: u64| Ok(hash % count.max(1)) == u64::try_from(partition.0);
    let modulo = |count: u64| format!("mod {count} = {}", hash % count.max(1));
    let mut lines = vec![format!("hash({key})"), format!("= {}", format::count(hash))];
    if leads_there(now) && before < now {
        lines.push(format!("was: {}", modulo(before)));
        lines.push(format!("now: {}", modulo(now)));
    } else if leads_there(now) {
        lines.push(modulo(now));
    } else if leads_there(before) {
        lines.push(format!("was: {}", modulo(before)));
    } else {
        lines = [key, "its client has", "another rule:"]
            .map(str::to_owned)
            .into();
        lines.push(format!("partition {partition}"));
    }
    lines
}
