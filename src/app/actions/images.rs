//! Actions that save the cluster diagram or the last failover as an image.

use klar_inspect::failover::Failover;

use super::UiAction;
use super::replay::can_replay_from;
use crate::state::{DialogKind, ImageKind};
use crate::view_context::ViewContext;

pub const ACTIONS: &[UiAction] = &[
    UiAction {
        name: "Save diagram as PNG",
        group: "Cluster",
        shortcut: None,
        is_enabled: |view| !view.is_remote(),
        run: |view| view.state.dialog = Some(DialogKind::SaveImage(ImageKind::Diagram)),
    },
    UiAction {
        name: "Save failover as GIF",
        group: "Cluster",
        shortcut: None,
        is_enabled: |view| !view.is_remote(),
        run: |view| view.state.dialog = Some(DialogKind::SaveImage(ImageKind::Failover)),
    },
];

/// The newest failover, if the recording reaches back to it.
pub fn recorded_failover(view: &ViewContext<'_>) -> Option<Failover> {
    let failover = Failover::newest(view.newest().snapshot)?;
    can_replay_from(view, failover.began()).then_some(failover)
}
