//! Who waits for the end of which command.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use klar_inspect::{CommandId, Outcome};

use super::concluded::Concluded;
use super::link::Reply;

pub struct Callers {
    next_command: Arc<AtomicU64>,
    waiting: BTreeMap<CommandId, Caller>,
}

struct Caller {
    reply: Reply,
    /// The command is a step of a larger one, and only that one's outcome appears in pictures.
    is_step: bool,
}

impl Callers {
    pub fn new(next_command: Arc<AtomicU64>) -> Callers {
        Callers {
            next_command,
            waiting: BTreeMap::new(),
        }
    }

    /// A number for a command whose end somebody waits for.
    pub fn expect_end(&mut self, reply: Reply, is_step: bool) -> CommandId {
        let id = CommandId(self.next_command.fetch_add(1, Ordering::Relaxed));
        self.waiting.retain(|_, caller| !caller.reply.is_closed());
        self.waiting.insert(id, Caller { reply, is_step });
        id
    }

    /// Answers whoever waits. Returns the outcome if it belongs in pictures.
    pub fn conclude(&mut self, Concluded { id, result }: Concluded) -> Option<Outcome> {
        let caller = self.waiting.remove(&id);
        let is_step = caller.as_ref().is_some_and(|caller| caller.is_step);
        if let Some(caller) = caller {
            // One that hung up needs no answer.
            let _ = caller.reply.send(result.clone());
        }
        (!is_step).then_some(Outcome { id, result })
    }
}
