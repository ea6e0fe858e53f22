//! Tracks the demo scene that is being loaded or removed.

use klar_base::wall_clock::WallTime;
use klar_model::{ClusterSnapshot, CommandId};
use klar_query::scenes::DemoScene;
use klar_query::undo::{self, UndoOffer};

use crate::context::sent_command::SentCommand;
use crate::context::state::UiState;

#[derive(Debug, Clone, Default)]
pub struct DemoSceneState {
    /// The demo scene that is being loaded or removed, and the command that does it.
    pub sent: Option<(&'static DemoScene, SentCommand)>,
}

/// Tracks the command that loads or removes a demo scene.
pub fn await_scene(state: &mut UiState, scene: &'static DemoScene, command: CommandId) {
    state.features.get_mut::<DemoSceneState>().sent = Some((scene, SentCommand::new(command)));
}

/// Once a demo scene has loaded, shows the cluster and offers to undo it.
pub fn observe(state: &mut UiState, now: WallTime, snapshot: &ClusterSnapshot) {
    let Some((scene, sent)) = &mut state.features.get_mut::<DemoSceneState>().sent else {
        return;
    };
    sent.observe(snapshot);
    if sent.is_pending() && !sent.is_missed(snapshot) {
        return;
    }
    let is_filled_in = sent.failure().is_none() && scene.is_there(snapshot);
    let undo = is_filled_in.then(|| UndoOffer {
        description: format!("Loaded {}", scene.name),
        command: scene.remove_command(),
        expires_at: now.plus_ms(undo::SCENE_MS),
        reset_rows: Vec::new(),
    });
    state.features.get_mut::<DemoSceneState>().sent = None;
    if undo.is_some() {
        state.undo = undo;
        state.leave_start();
    }
}
