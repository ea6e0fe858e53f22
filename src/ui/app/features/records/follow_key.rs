//! Following one record key through every view.

use egui::Key;
use klar_model::{RecordDetail, RecordLookup};
use klar_query::key_colours::key_of;

use crate::context::ViewContext;
use crate::context::action::UiAction;
use crate::context::followed_id::FollowedId;
use crate::context::shortcut::KeyShortcut;
use crate::context::state::SelectedItem;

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
        is_enabled: |view| selected_record(view).and_then(key_of).is_some(),
        run: |view| {
            if let Some(record) = selected_record(view) {
                follow_record(view, record);
            }
        },
    },
    UiAction {
        name: "Stop following the key",
        group: GROUP,
        shortcut: None,
        is_enabled: |view| view.state.followed_id().is_some(),
        run: |view| {
            view.state.stop_following();
        },
    },
    UiAction {
        name: "Show the followed key's path",
        group: GROUP,
        shortcut: None,
        is_enabled: |view| view.state.followed_id().is_some(),
        run: |view| view.state.show_path(),
    },
];

/// Follows a record's key in every view, and shows its path unless the past is shown, which cannot be searched.
pub fn follow_record(view: &mut ViewContext<'_>, record: &RecordDetail) {
    let Some(key) = key_of(record) else {
        return;
    };
    let decoded = view.state.key_palette.decoded_key(&record.topic, key.hash);
    let key = decoded.unwrap_or(key);
    if view.present.is_some() {
        return view.state.key_palette.follow(key);
    }
    let fields = view.snapshot.record_fields.as_deref().filter(|fields| {
        fields.topic == record.topic
            && (fields.partition, fields.offset) == (record.partition, record.offset)
    });
    let decoded = fields.and_then(|fields| fields.record.key.as_ref());
    view.state
        .follow(FollowedId::of_record(record, decoded), Some(key));
}

/// The selected record, once a snapshot contains it.
fn selected_record<'a>(view: &ViewContext<'a>) -> Option<&'a RecordDetail> {
    let SelectedItem::Record(topic, partition, offset) = &view.state.location.selection else {
        return None;
    };
    let Some(RecordLookup::Found(record)) = view.snapshot.record.as_deref() else {
        return None;
    };
    let is_it =
        record.topic == *topic && (record.partition, record.offset) == (*partition, *offset);
    is_it.then_some(record)
}
