//! Actions that start, cancel and resume copies between clusters.

use klar_inspect::CopyState;

use super::Action;
use super::transfers::topic;
use crate::scene::Scene;
use crate::state::{CopyLine, CopyStart, Dialog};

const GROUP: &str = "Copies between clusters";
pub const MOVE: &str = "Move topics to another cluster";
pub const SLICE: &str = "Bring a slice here";

pub const ACTIONS: &[Action] = &[
    Action {
        name: MOVE,
        group: GROUP,
        keys: None,
        can: can_copy,
        run: |scene| open(scene, CopyStart::Move(own_topic(scene))),
    },
    Action {
        name: SLICE,
        group: GROUP,
        keys: None,
        can: |scene| can_copy(scene) && own_topic(scene).is_some(),
        run: |scene| scene.state.dialog = own_topic(scene).map(CopyStart::Slice).map(Dialog::Copy),
    },
    Action {
        name: "Cancel the copy",
        group: GROUP,
        keys: None,
        can: |scene| newest(scene, CopyLine::is_running).is_some(),
        run: |scene| {
            if let Some(index) = newest(scene, CopyLine::is_running) {
                scene.state.copies.lines[index].copying.cancel();
            }
        },
    },
    Action {
        name: "Resume the copy",
        group: GROUP,
        keys: None,
        can: |scene| can_copy(scene) && newest(scene, is_unfinished).is_some(),
        run: |scene| {
            if let Some(index) = newest(scene, is_unfinished) {
                open(scene, CopyStart::Resume(index));
            }
        },
    },
    Action {
        name: "Close the outcomes of copies",
        group: GROUP,
        keys: None,
        can: |scene| newest(scene, |line| !line.is_running()).is_some(),
        run: |scene| scene.state.copies.lines.retain(CopyLine::is_running),
    },
];

pub fn can_copy(scene: &Scene<'_>) -> bool {
    let state = &scene.state;
    state.copies.data_dir.is_some() && scene.present.is_none() && !state.presenting.is_on
}

pub fn open(scene: &mut Scene<'_>, start: CopyStart) {
    scene.state.dialog = Some(Dialog::Copy(start));
}

pub fn is_unfinished(line: &CopyLine) -> bool {
    matches!(
        *line.copying.state(),
        CopyState::Cancelled | CopyState::Failed(_)
    )
}

/// The open or selected topic, unless it is internal.
fn own_topic(scene: &Scene<'_>) -> Option<String> {
    topic(scene).filter(|name| scene.topic(name).is_some_and(|topic| !topic.internal))
}

fn newest(scene: &Scene<'_>, is: fn(&CopyLine) -> bool) -> Option<usize> {
    scene.state.copies.lines.iter().rposition(is)
}
