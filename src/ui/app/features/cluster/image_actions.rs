//! Actions that save the cluster diagram or the last failover as an image.

use crate::context::ViewContext;
use crate::context::action::UiAction;
use crate::context::state::{DialogKind, ImageKind};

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
