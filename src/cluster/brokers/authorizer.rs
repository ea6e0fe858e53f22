//! Turns the brokers' authorizer on or off while they run.
//!
//! A broker that is paused or starting finds the order in its queue before it serves a request, and one that starts later
//! is opened with it. The data directory remembers it for the next start of klar.

use klar_model::{AuthorizerSettings, CommandId, Failure, one_line};
use klar_runtime::BrokerThreadCommand;
use tokio::sync::oneshot;

use super::commands::busy_failure;
use super::{BackgroundResult, BrokerSupervisor, CommandResult};
use crate::remembered_settings::store_authorizer;

impl BrokerSupervisor {
    /// The command completes once every running broker has the settings.
    pub fn set_authorizer(&mut self, id: CommandId, settings: Option<AuthorizerSettings>) {
        let members = self.members.iter();
        let queues: Vec<_> = members
            .filter_map(|(broker, member)| Some((*broker, &member.thread.as_ref()?.commands)))
            .collect();
        // Either all brokers get the order or none does.
        if let Some((broker, _)) = queues.iter().find(|(_, queue)| queue.capacity() == 0) {
            return self
                .results
                .push(CommandResult::failed(id, busy_failure(*broker)));
        }

        let stored = store_authorizer(&self.config.dir, self.config.durability, settings.clone());
        if let Err(error) = stored {
            let what =
                format!("The authorizer is unchanged, because klar cannot store it: {error}");
            let failure = Failure::new("NOT_SAVED", what, "");
            return self.results.push(CommandResult::failed(id, failure));
        }

        let order = |applied| BrokerThreadCommand::SetAuthorizer {
            settings: settings.clone(),
            applied,
        };
        for (broker, queue) in queues {
            if self.running().all(|running| running != broker) {
                // This fails only if the broker's thread has ended.
                let _ = queue.try_send(order(oneshot::channel().0));
            }
        }
        let done = CommandResult::done(id, describe(settings.as_ref()));
        self.broadcast(order, move |_| BackgroundResult::Finished(Box::new(done)));
        self.authorizer_override = Some(settings);
    }
}

fn describe(settings: Option<&AuthorizerSettings>) -> String {
    let Some(settings) = settings else {
        return "The authorizer is off, so everybody may do everything.".to_owned();
    };
    let who = match (
        settings.allows_everyone_if_no_acl,
        &settings.super_users[..],
    ) {
        (true, _) => "everybody".to_owned(),
        (false, []) => "nobody".to_owned(),
        (false, super_users) => format!("only {}", one_line(&super_users.join(", "))),
    };
    format!("The authorizer is on, and {who} may use a resource without ACLs.")
}
