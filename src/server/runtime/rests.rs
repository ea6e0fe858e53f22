//! Shares a cluster's [`RestAgreement`] between its threads.
//!
//! A broker's thread updates it directly. If the cluster thread had to pass the end of a rest on, one long snapshot would let a
//! busy controller fence the brokers that still rest.

use std::sync::Arc;

use klar_base::ids::Time;
use klar_broker::RestAgreement;
use tokio::sync::watch;

use super::stalls::StallBoard;

/// The time that counts against none of a cluster's brokers: their rests, and their threads' stalls.
#[derive(Debug, Clone)]
pub struct RestBoard {
    agreement: watch::Sender<RestAgreement>,
    pub(super) stalls: Arc<StallBoard>,
}

impl RestBoard {
    /// A board for at most so many brokers. They do not rest before [`RestAgreement::set_required_brokers`].
    pub fn new(max_brokers: usize) -> RestBoard {
        RestBoard {
            agreement: watch::Sender::new(RestAgreement::default()),
            stalls: StallBoard::new(max_brokers),
        }
    }

    /// Changes the agreement, and wakes the brokers' threads if a rest has begun or ended. Returns the current rest's end.
    pub fn update(&self, now: Time, change: impl FnOnce(&mut RestAgreement)) -> Option<Time> {
        let mut rest_end = None;
        self.agreement.send_if_modified(|agreement| {
            let before = agreement.rest_end();
            change(agreement);
            rest_end = agreement.rest_end();

            if before.is_some() && rest_end.is_none() {
                self.stalls.on_rest_ended(now);
            }
            rest_end != before
        });
        rest_end
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<RestAgreement> {
        self.agreement.subscribe()
    }
}
