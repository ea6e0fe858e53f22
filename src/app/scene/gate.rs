//! The only way from a view to its cluster. On a remote cluster, a destructive command passes only with its name typed.
//!
//! The source is private to this file, so no button, key, undo chip or dialog can go around it.

use klar_inspect::{Command, CommandId, one_line};
use klar_source::Source;

use super::Scene;
use crate::forms::sent::Sent;
use crate::query::loss::{self, Loss};
use crate::state::Dialog;
use crate::state::notices::Say;

/// A source that only [`Scene`] can send to.
pub struct Gate<'a>(&'a dyn Source);

impl<'a> Gate<'a> {
    pub fn to(source: &'a dyn Source) -> Gate<'a> {
        Gate(source)
    }
}

impl Scene<'_> {
    /// Sends a command, or holds it back and opens the dialog that asks for the name.
    pub(super) fn pass(&mut self, command: Command) -> Option<CommandId> {
        if self.present.is_some() || loss::of(self.picture, &command).is_none() {
            return self.source.0.send(command);
        }
        // One hanging transaction takes one command for each of its partitions.
        let is_marker = |command: &Command| matches!(command, Command::AbortHanging { .. });
        if !(self.is_asking() && is_marker(&command) && self.state.held.iter().all(is_marker)) {
            self.state.held.clear();
        }
        self.state.held.push(command);
        self.state.dialog = Some(Dialog::Destroy(self.picture.bootstrap.clone()));
        self.ctx.request_repaint();
        None
    }

    /// Whether commands to this cluster wait for their name.
    pub fn is_asking(&self) -> bool {
        matches!(&self.state.dialog, Some(Dialog::Destroy(at)) if *at == self.picture.bootstrap)
    }

    /// What the waiting commands would destroy, by the newest picture.
    pub fn loss(&self) -> Option<Loss> {
        let held = self.state.held.iter().filter(|_| self.is_asking());
        let losses = held.filter_map(|command| loss::of(self.picture, command));
        losses.reduce(|mut all, one| {
            all.rows.extend(one.rows);
            all
        })
    }

    /// Sends the waiting commands if `typed` is exactly their name. The dialog shows the last one's outcome.
    pub fn release(&mut self, typed: &str) {
        if self.locked().is_some() || self.loss().is_none_or(|loss| one_line(&loss.name) != typed) {
            return;
        }
        self.state.dialog_sent = None;
        for command in self.state.held.clone() {
            let moved = loss::overwritten(self.picture, &command);
            let Some(id) = self.source.0.send(command) else {
                return self.notices.queue_is_full();
            };
            if moved.is_some() {
                self.state.reset.sent = Some((Sent::new(id), moved));
            }
            if let Some(earlier) = self.state.dialog_sent.replace(Sent::new(id)) {
                self.notices.expect(earlier.id, Say::Failures);
            }
        }
    }
}
