//! Actions of the Timeline view.

use klar_diagnosis::EventFilter;
use klar_model::EventCategory;
use klar_query::reported;

use crate::context::action::UiAction;

/// An action that shows or hides a group.
macro_rules! group {
    ($name:literal, $group:expr) => {
        UiAction {
            name: $name,
            group: "Timeline",
            shortcut: None,
            is_enabled: |view| {
                let snapshot = view.snapshot;
                !snapshot.events.is_empty() && reported::can_detect(snapshot, $group)
            },
            run: |view| view.state.location.filters.timeline.toggle($group),
        }
    };
}

pub const ACTIONS: &[UiAction] = &[
    group!("Events: toggle topics", EventCategory::Topics),
    group!("Events: toggle elections", EventCategory::Elections),
    group!("Events: toggle ISR changes", EventCategory::InSync),
    group!("Events: toggle reassignments", EventCategory::Moves),
    group!("Events: toggle brokers", EventCategory::Brokers),
    group!("Events: toggle faults", EventCategory::Faults),
    group!("Events: toggle logs", EventCategory::Logs),
    group!("Events: toggle groups", EventCategory::Groups),
    group!("Events: toggle transactions", EventCategory::Transactions),
    group!("Events: toggle clients", EventCategory::Clients),
    group!("Events: toggle time", EventCategory::Time),
    UiAction {
        name: "Events: show all",
        group: "Timeline",
        shortcut: None,
        is_enabled: |view| !view.state.location.filters.timeline.is_open(),
        run: |view| view.state.location.filters.timeline = EventFilter::default(),
    },
];
