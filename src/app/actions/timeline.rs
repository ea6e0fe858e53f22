//! Actions of the Timeline view.

use klar_inspect::{EventFilter, EventGroup};

use super::Action;
use crate::query::reported;

/// An action that shows or hides a group.
macro_rules! group {
    ($name:literal, $group:expr) => {
        Action {
            name: $name,
            group: "Timeline",
            keys: None,
            can: |scene| {
                let picture = scene.picture;
                !picture.events.is_empty() && reported::notices(picture, $group)
            },
            run: |scene| scene.state.timeline.turn($group),
        }
    };
}

pub const ACTIONS: &[Action] = &[
    group!("Events: choose topics", EventGroup::Topics),
    group!("Events: choose elections", EventGroup::Elections),
    group!("Events: choose in-sync sets", EventGroup::InSync),
    group!("Events: choose moves", EventGroup::Moves),
    group!("Events: choose brokers", EventGroup::Brokers),
    group!("Events: choose faults", EventGroup::Faults),
    group!("Events: choose logs", EventGroup::Logs),
    group!("Events: choose groups", EventGroup::Groups),
    group!("Events: choose transactions", EventGroup::Transactions),
    group!("Events: choose clients", EventGroup::Clients),
    group!("Events: choose time", EventGroup::Time),
    Action {
        name: "Events: show all",
        group: "Timeline",
        keys: None,
        can: |scene| !scene.state.timeline.is_open(),
        run: |scene| scene.state.timeline = EventFilter::default(),
    },
];
