//! The action that opens the dialog "Make requests fail".

use crate::context::ViewContext;
use crate::context::state::DialogKind;
use crate::shell::actions::UiAction;

pub const MAKE_REQUESTS_FAIL: &str = "Make requests fail";

pub const ACTIONS: &[UiAction] = &[UiAction {
    name: MAKE_REQUESTS_FAIL,
    group: "Faults",
    shortcut: None,
    // Where no rule can be armed, the dialog says why.
    is_enabled: |_| true,
    run: open_dialog,
}];

/// Opens the dialog with what was entered last.
pub fn open_dialog(view: &mut ViewContext<'_>) {
    view.state.dialog = Some(DialogKind::Inject);
}

/// Why rules can be neither armed nor removed; `None` if they can.
pub fn why_unavailable(view: &ViewContext<'_>) -> Option<&'static str> {
    if view.abilities.break_things {
        None
    } else if view.is_recording() {
        Some("A recording cannot be changed. Start klar without --replay to make requests fail.")
    } else if !view.profile().controls_brokers {
        Some(
            "Only requests to klar's own brokers can be made to fail. A remote cluster's requests do not pass through klar.",
        )
    } else {
        Some("The past cannot be changed. Return to live to make requests fail.")
    }
}
