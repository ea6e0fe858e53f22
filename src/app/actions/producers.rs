//! Actions on the transaction of one of klar's own producers.

use klar_inspect::{Command, EndTransaction};

use super::Action;
use crate::scene::Scene;
use crate::state::Selection;

pub const ACTIONS: &[Action] = &[
    act("Commit this producer's transaction", |scene| {
        end_selected(scene, EndTransaction::Commit);
    }),
    act("Abort this producer's transaction", |scene| {
        end_selected(scene, EndTransaction::Abort);
    }),
    act("Crash this producer", |scene| {
        end_selected(scene, EndTransaction::Crash);
    }),
];

/// How a transaction can be ended, as buttons say it, and what that does.
pub const ENDS: [(EndTransaction, &str, &str); 3] = [
    (
        EndTransaction::Commit,
        "Commit",
        "Readers of committed records get all of its records. The next record begins another transaction.",
    ),
    (
        EndTransaction::Abort,
        "Abort",
        "Readers of committed records get none of its records. The next record begins another transaction.",
    ),
    (
        EndTransaction::Crash,
        "Crash",
        "Ends the producer as kill -9 ends a process. Its transaction stays open until the timeout is over, or until a \
         producer with the same transactional id starts.",
    ),
];

/// Ends the open transaction of a producer.
pub fn end(scene: &mut Scene<'_>, producer: u64, how: EndTransaction) {
    scene.send(Command::EndTransaction { producer, how });
}

/// The selected producer, while it runs and writes in transactions.
fn selected(scene: &Scene<'_>) -> Option<u64> {
    let Selection::Producer(id) = scene.state.selection else {
        return None;
    };
    let producer = scene.picture.producer(id)?;
    let can = scene.abilities.produce && producer.running && producer.transactional.is_some();
    can.then_some(id)
}

const fn act(name: &'static str, run: fn(&mut Scene<'_>)) -> Action {
    Action {
        name,
        group: "Clients",
        keys: None,
        can: |scene| selected(scene).is_some(),
        run,
    }
}

fn end_selected(scene: &mut Scene<'_>, how: EndTransaction) {
    if let Some(id) = selected(scene) {
        end(scene, id, how);
    }
}
