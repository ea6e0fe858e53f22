//! Actions that save the cluster diagram or the last failover as an image.

use klar_diagnosis::failover::Failover;

use super::UiAction;
use crate::context::ViewContext;
use crate::context::state::{DialogKind, ImageKind};
use crate::features::timeline::replay_actions::can_replay_from;

pub const SAVE_DIAGRAM: &str = "Save diagram as PNG";
pub const SAVE_FAILOVER: &str = "Save failover as GIF";

pub const ACTIONS: &[UiAction] = &[
    UiAction {
        name: SAVE_DIAGRAM,
        group: "Cluster",
        shortcut: None,
        is_enabled: can_save_images,
        run: open_save_diagram,
    },
    UiAction {
        name: SAVE_FAILOVER,
        group: "Cluster",
        shortcut: None,
        is_enabled: can_save_images,
        run: open_save_failover,
    },
];

/// A remote cluster reports neither its records nor the times of a failover.
pub fn can_save_images(view: &ViewContext<'_>) -> bool {
    view.profile().knows_events
}

pub fn open_save_diagram(view: &mut ViewContext<'_>) {
    view.state.dialog = Some(DialogKind::SaveImage(ImageKind::Diagram));
}

pub fn open_save_failover(view: &mut ViewContext<'_>) {
    view.state.dialog = Some(DialogKind::SaveImage(ImageKind::Failover));
}

/// The newest failover, if the recording reaches back to it.
pub fn recorded_failover(view: &ViewContext<'_>) -> Option<Failover> {
    let failover = Failover::newest(view.newest().snapshot)?;
    can_replay_from(view, failover.began()).then_some(failover)
}
