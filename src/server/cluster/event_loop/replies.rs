//! Runs the requests whose sender waits for the result.

use klar_model::Command;
use klar_start_file::StartConsumers;

use super::ClusterLoop;
use crate::clients::commands::{ClientCommand, ConsumerCommand};
use crate::link::CommandReply;

impl ClusterLoop {
    pub(super) fn run_with_reply(&mut self, command: Command, reply: CommandReply, is_step: bool) {
        let id = self.waiters.register(reply, is_step);
        self.run_command(id, command);
    }

    pub(super) fn start_consumers(&mut self, entry: Box<StartConsumers>, reply: CommandReply) {
        let id = self.waiters.register(reply, true);
        self.run_on_clients(
            id,
            ClientCommand::Consumer(ConsumerCommand::Start(entry, None)),
        );
    }
}
