//! Following one record key through every view.

use egui::Key;
use klar_inspect::RecordAnswer;

use super::{Action, Keys};
use crate::query::keys::{RecordKey, key_of};
use crate::scene::Scene;
use crate::state::Selection;

const GROUP: &str = "Topics";

pub const ACTIONS: &[Action] = &[
    Action {
        name: "Follow the next key in view",
        group: GROUP,
        keys: Some(Keys::plain(Key::Y)),
        can: |scene| scene.state.record_keys.count() > 0,
        run: |scene| {
            let keys = &mut scene.state.record_keys;
            match keys.next_key() {
                Some(key) => keys.follow(key),
                None => {
                    keys.unfollow();
                }
            }
        },
    },
    Action {
        name: "Follow this record's key",
        group: GROUP,
        keys: Some(Keys::shift(Key::Y)),
        can: |scene| selected_key(scene).is_some(),
        run: |scene| {
            if let Some(key) = selected_key(scene) {
                scene.state.record_keys.follow(key);
            }
        },
    },
    Action {
        name: "Follow no key any more",
        group: GROUP,
        keys: None,
        can: |scene| scene.state.record_keys.followed().is_some(),
        run: |scene| {
            scene.state.record_keys.unfollow();
        },
    },
];

/// The key of the selected record, once a picture has that.
fn selected_key(scene: &Scene<'_>) -> Option<RecordKey> {
    let Selection::Record(topic, partition, offset) = &scene.state.selection else {
        return None;
    };
    let Some(RecordAnswer::Found(record)) = scene.picture.record.as_deref() else {
        return None;
    };
    let is_it =
        record.topic == *topic && (record.partition, record.offset) == (*partition, *offset);
    key_of(record).filter(|_| is_it)
}
