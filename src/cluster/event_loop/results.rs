//! Collects the events and command results that an iteration of the event loop has produced.

use super::ClusterLoop;
use crate::command_result::CommandResult;
use klar_wording::describe_event;

impl ClusterLoop {
    /// Logs the events of the supervisor, the injection rules and the kept clients. They carry the iteration's start
    /// time, because other brokers may notice an action before it is complete.
    pub(super) fn collect_events(&mut self) {
        let now = self.iteration_time;
        if self.injections.poll(now) {
            self.publisher.mark_changed();
        }
        let mut events = self.brokers.take_events();
        events.extend(self.injections.take_events().map(|kind| (None, kind)));
        let limit = self.start_files.kept_clients.limit_event.take();
        events.extend(limit.map(|kind| (None, kind)));
        for (broker, kind) in events {
            match broker {
                Some(broker) => tracing::info!("broker {broker}: {}", describe_event(&kind)),
                None => tracing::info!("cluster: {}", describe_event(&kind)),
            }
            self.record_event(broker, now, kind);
        }
    }

    pub(super) fn collect_results(&mut self) {
        if self.commands.take_changed() {
            self.publisher.mark_changed();
        }
        let about_brokers = self.brokers.take_results();
        for result in about_brokers
            .into_iter()
            .chain(self.commands.take_results())
        {
            if let Some(result) = self.propagation.pass(result) {
                self.complete_command(result);
            }
        }
    }

    pub(super) fn complete_command(&mut self, result: CommandResult) {
        let Some(mut result) = self.end_deletion(result) else {
            return;
        };
        if let Some(event) = self.waiters.take_event(&mut result) {
            self.record_event(None, self.iteration_time, event);
        }
        self.write_queue.add_retention_note(&mut result);
        self.report_member_removal(&result);
        self.start_files.kept_clients.on_result(&result);
        if let Some(broker) = self.removing.remove(&result.id)
            && result.result.is_ok()
        {
            self.brokers.remove(broker);
            self.commands.set_bootstrap(self.brokers.addresses());
        }
        if let Some(outcome) = self.waiters.complete(self.explain_by_disk(result)) {
            self.event_log.push_outcome(outcome);
        }
        self.publisher.mark_changed();
    }
}
