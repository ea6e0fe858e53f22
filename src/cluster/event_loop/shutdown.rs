//! Decides when the cluster's event loop ends: after a requested stop, or when its last broker has crashed.

use std::time::Duration;

use klar_runtime::BrokerExit;
use tokio::time::Instant;

use crate::ClusterEnd;
use crate::brokers::BrokerSupervisor;

/// How long a stop waits for scheduled deletions, which it starts early.
const DELETION_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct ClusterShutdown {
    /// Keeps running and shows crashed brokers, instead of stopping.
    pub stays_after_crash: bool,
    /// The cause of a requested stop, and its deadline. The brokers stop once pending deletions are done or the
    /// deadline is reached.
    pending_stop: Option<(String, Instant)>,
    /// The brokers were ordered to stop; the cluster stops with the last one.
    stop_ordered: bool,
    end: Option<ClusterEnd>,
}

impl ClusterShutdown {
    /// Requests a stop. Returns true if klar's own clients must now finish their work.
    pub fn begin(&mut self, brokers: &BrokerSupervisor, cause: String) -> bool {
        if !brokers.any_alive() {
            self.end = Some(ClusterEnd::Stopped);
            return false;
        }
        let is_first = !self.has_begun();
        if is_first {
            self.pending_stop = Some((cause, Instant::now() + DELETION_TIMEOUT));
        }
        is_first
    }

    pub fn has_begun(&self) -> bool {
        self.pending_stop.is_some() || self.stop_ordered
    }

    /// When the brokers are stopped at the latest.
    pub fn deadline(&self) -> Option<Instant> {
        self.pending_stop.as_ref().map(|(_, deadline)| *deadline)
    }

    /// `is_busy` says whether klar's own clients are still finishing their work.
    pub fn stop_brokers_if_due(&mut self, brokers: &mut BrokerSupervisor, is_busy: bool) {
        let is_due =
            |(_, deadline): &mut (String, Instant)| !is_busy || *deadline <= Instant::now();
        if let Some((cause, _)) = self.pending_stop.take_if(is_due) {
            self.stop_ordered = true;
            if !brokers.stop_all(&cause) {
                self.end = Some(ClusterEnd::Stopped);
            }
        }
    }

    pub fn on_broker_stopped(&mut self, brokers: &BrokerSupervisor, exit: &BrokerExit) {
        if brokers.any_alive() {
            return;
        }
        if self.stop_ordered {
            self.end = Some(ClusterEnd::Stopped);
        } else if let BrokerExit::Crashed { message } | BrokerExit::Failed { message } = exit
            && !self.stays_after_crash
        {
            let message = message.clone();
            self.end = Some(ClusterEnd::Crashed { message });
        }
    }

    /// How the cluster has ended, if it has.
    pub fn take_end(&mut self) -> Option<ClusterEnd> {
        self.end.take()
    }
}
