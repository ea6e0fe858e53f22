//! Drag and drop of files from other programs onto a topic.
//!
//! A widget that shows a topic calls [`register_drop_target`] while it is drawn; the last one under the pointer gets
//! the files. Another program holds the pointer during the drag, so klar asks the desktop for its position
//! ([`set_drag_position`]).

use std::path::PathBuf;

use egui::{Context, Id, Pos2, Rect, Ui};

/// Files over the window, or just dropped on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DraggedFiles {
    /// The first one; `None` where the desktop does not name them before they are dropped.
    pub first: Option<PathBuf>,
    pub count: usize,
    pub are_dropped: bool,
}

/// A topic's area under the dragged files, in points.
#[derive(Debug, Clone, PartialEq)]
pub struct FileDropTarget {
    pub topic: String,
    pub rect: Rect,
}

/// The pointer position as reported by the desktop; `None` if it reports none.
#[derive(Debug, Clone, Copy)]
struct DragPosition(Option<Pos2>);

fn drag_position_id() -> Id {
    Id::unique("place of dragged files")
}

fn drop_target_id() -> Id {
    Id::unique("taker of dragged files")
}

/// The files of this frame, if there are any.
pub fn dragged_files(ctx: &Context) -> Option<DraggedFiles> {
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
        (count > 0).then_some(DraggedFiles {
            first: first_dropped.or(first_hovered),
            count,
            are_dropped,
        })
    })
}

/// Sets the pointer position while another program holds the pointer. Call before a frame with dragged files.
pub fn set_drag_position(ctx: &Context, at: Option<Pos2>) {
    ctx.data_mut(|data| data.insert_temp(drag_position_id(), DragPosition(at)));
}

/// Where the files are, if that is known.
pub fn drag_position(ctx: &Context) -> Option<Pos2> {
    let known = ctx.data(|data| data.get_temp::<DragPosition>(drag_position_id()));
    known.map_or_else(|| ctx.pointer_latest_pos(), |place| place.0)
}

/// Makes `rect` a drop target for this topic.
pub fn register_drop_target(ui: &Ui, rect: Rect, topic: &str) {
    let ctx = ui.ctx();
    let none =
        ctx.input(|input| input.raw.hovered_files.is_empty() && input.raw.dropped_files.is_empty());
    if none {
        return;
    }
    let rect = rect.intersect(ui.clip_rect());
    if drag_position(ctx).is_some_and(|at| rect.contains(at)) {
        let topic = topic.to_owned();
        ctx.data_mut(|data| data.insert_temp(drop_target_id(), FileDropTarget { topic, rect }));
    }
}

/// The topic under the files of this frame. Call after everything is drawn.
pub fn take_drop_target(ctx: &Context) -> Option<FileDropTarget> {
    ctx.data_mut(|data| {
        let target = data.get_temp(drop_target_id());
        data.remove::<FileDropTarget>(drop_target_id());
        target
    })
}
