//! The action that opens the dialog "Make requests fail".

use crate::components::armed_rules::{MAKE_REQUESTS_FAIL, open_injection_dialog};
use crate::context::ViewContext;
use crate::context::action::UiAction;

pub const ACTIONS: &[UiAction] = &[UiAction {
    name: MAKE_REQUESTS_FAIL,
    group: "Faults",
    shortcut: None,
    // Where no rule can be armed, the dialog says why.
    is_enabled: |_| true,
    run: open_injection_dialog,
}];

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
