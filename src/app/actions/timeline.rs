//! Actions of the Timeline view.

use klar_inspect::{EventCategory, EventFilter};

use super::UiAction;
use crate::query::reported;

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
            run: |view| view.state.timeline.turn($group),
        }
    };
}

pub const ACTIONS: &[UiAction] = &[
    group!("Events: choose topics", EventCategory::Topics),
    group!("Events: choose elections", EventCategory::Elections),
    group!("Events: choose in-sync sets", EventCategory::InSync),
    group!("Events: choose moves", EventCategory::Moves),
    group!("Events: choose brokers", EventCategory::Brokers),
    group!("Events: choose faults", EventCategory::Faults),
    group!("Events: choose logs", EventCategory::Logs),
    group!("Events: choose groups", EventCategory::Groups),
    group!("Events: choose transactions", EventCategory::Transactions),
    group!("Events: choose clients", EventCategory::Clients),
    group!("Events: choose time", EventCategory::Time),
    UiAction {
        name: "Events: show all",
        group: "Timeline",
        shortcut: None,
        is_enabled: |scene| !scene.state.timeline.is_open(),
        run: |scene| scene.state.timeline = EventFilter::default(),
    },
];
