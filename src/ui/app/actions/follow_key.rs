//! Following one record key through every view.

use egui::Key;
use klar_model::RecordLookup;

use super::{KeyShortcut, UiAction};
use crate::query::key_colours::{RecordKey, key_of};
use crate::state::SelectedItem;
use crate::view_context::ViewContext;

const GROUP: &str = "Topics";

pub const ACTIONS: &[UiAction] = &[
    UiAction {
        name: "Follow the next key in view",
        group: GROUP,
        shortcut: Some(KeyShortcut::plain(Key::Y)),
        is_enabled: |view| view.state.key_palette.count() > 0,
        run: |view| {
            let keys = &mut view.state.key_palette;
            match keys.next_key() {
                Some(key) => keys.follow(key),
                None => {
                    keys.unfollow();
                }
            }
        },
    },
    UiAction {
        name: "Follow this record's key",
        group: GROUP,
        shortcut: Some(KeyShortcut::shift(Key::Y)),
        is_enabled: |view| selected_key(view).is_some(),
        run: |view| {
            if let Some(key) = selected_key(view) {
                view.state.key_palette.follow(key);
            }
        },
    },
    UiAction {
        name: "Stop following the key",
        group: GROUP,
        shortcut: None,
        is_enabled: |view| view.state.key_palette.followed().is_some(),
        run: |view| {
            view.state.key_palette.unfollow();
        },
    },
];

/// The key of the selected record, once a snapshot contains that record.
fn selected_key(view: &ViewContext<'_>) -> Option<RecordKey> {
    let SelectedItem::Record(topic, partition, offset) = &view.state.selection else {
        return None;
    };
    let Some(RecordLookup::Found(record)) = view.snapshot.record.as_deref() else {
        return None;
    };
    let is_it =
        record.topic == *topic && (record.partition, record.offset) == (*partition, *offset);
    key_of(record).filter(|_| is_it)
}
