//! Files that are dragged over the window from elsewhere, and the topic that lies under them.
//!
//! A widget that shows a topic calls [`takes_files`] while it is drawn; the last one under the files gets them. Another
//! program holds the pointer during the drag, so klar asks the desktop for its position ([`set_place`]).

use std::path::PathBuf;

use egui::{Context, Id, Pos2, Rect, Ui};

/// Files over the window, or just dropped on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Files {
    /// The first one; `None` where the desktop does not name them before they are dropped.
    pub first: Option<PathBuf>,
    pub count: usize,
    pub are_dropped: bool,
}

/// A topic's place under the files, points.
#[derive(Debug, Clone, PartialEq)]
pub struct Taker {
    pub topic: String,
    pub rect: Rect,
}

/// Where the pointer is, as the desktop says it; `None` if it does not.
#[derive(Debug, Clone, Copy)]
struct Place(Option<Pos2>);

fn place_id() -> Id {
    Id::unique("place of dragged files")
}

fn taker_id() -> Id {
    Id::unique("taker of dragged files")
}

/// The files of this frame, if there are any.
pub fn files(ctx: &Context) -> Option<Files> {
    ctx.input(|input| {
        let (hovered, dropped) = (&input.raw.hovered_files, &input.raw.dropped_files);
        let first_dropped = dropped.first().map(|file| file.path().to_owned());
        let first_hovered = hovered.first().and_then(|file| file.path.clone());
        let are_dropped = !dropped.is_empty();
        let count = if are_dropped {
            dropped.len()
        } else {
            hovered.len()
        };
        (count > 0).then_some(Files {
            first: first_dropped.or(first_hovered),
            count,
            are_dropped,
        })
    })
}

/// Says where the pointer is while another program has it. Call before a frame with files.
pub fn set_place(ctx: &Context, at: Option<Pos2>) {
    ctx.data_mut(|kept| kept.insert_temp(place_id(), Place(at)));
}

/// Where the files are, if that is known.
pub fn place(ctx: &Context) -> Option<Pos2> {
    let known = ctx.data(|kept| kept.get_temp::<Place>(place_id()));
    known.map_or_else(|| ctx.pointer_latest_pos(), |place| place.0)
}

/// What is drawn there takes files for this topic.
pub fn takes_files(ui: &Ui, rect: Rect, topic: &str) {
    let ctx = ui.ctx();
    let none =
        ctx.input(|input| input.raw.hovered_files.is_empty() && input.raw.dropped_files.is_empty());
    if none {
        return;
    }
    let rect = rect.intersect(ui.clip_rect());
    if place(ctx).is_some_and(|at| rect.contains(at)) {
        let topic = topic.to_owned();
        ctx.data_mut(|kept| kept.insert_temp(taker_id(), Taker { topic, rect }));
    }
}

/// The topic under the files of this frame. Call after everything is drawn.
pub fn taker(ctx: &Context) -> Option<Taker> {
    ctx.data_mut(|kept| {
        let taker = kept.get_temp(taker_id());
        kept.remove::<Taker>(taker_id());
        taker
    })
}
