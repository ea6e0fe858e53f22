//! An order to every running broker, with the answers and the brokers that gave none.

use klar_base::ids::BrokerId;
use klar_runtime::Order;
use tokio::sync::oneshot;
use tokio::task::spawn_local;

use super::{Brokers, Found};

/// What the brokers answered.
#[derive(Debug)]
pub(super) struct Answers<T> {
    pub given: Vec<T>,
    /// Brokers that are paused or dead, or that ended before they answered.
    pub left_out: Vec<BrokerId>,
}

impl Brokers {
    /// Gives every running broker an order, and reports `found` once all have answered or ended.
    pub(super) fn order_everywhere<T: 'static>(
        &self,
        order: impl Fn(oneshot::Sender<T>) -> Order,
        found: impl FnOnce(Answers<T>) -> Found + 'static,
    ) {
        let running: Vec<BrokerId> = self.running().collect();
        let mut awaited = Vec::new();
        for (broker, member) in &self.members {
            // An order that is not sent drops its sender, which ends the wait for its answer.
            let (sender, answer) = oneshot::channel();
            if let Some(thread) = member.thread.as_ref().filter(|_| running.contains(broker)) {
                let _ = thread.orders.try_send(order(sender));
            }
            awaited.push((*broker, answer));
        }
        let report = self.found.clone();
        spawn_local(async move {
            let (mut given, mut left_out) = (Vec::new(), Vec::new());
            for (broker, answer) in awaited {
                match answer.await {
                    Ok(answer) => given.push(answer),
                    Err(_) => left_out.push(broker),
                }
            }
            // Nobody listens when the whole program ends.
            let _ = report.send(found(Answers { given, left_out })).await;
        });
    }
}

impl<T> Answers<T> {
    /// `sentence`, followed by one about the brokers that were left out, if any were.
    pub fn with_left_out(&self, sentence: &str) -> String {
        let brokers: Vec<String> = self.left_out.iter().map(ToString::to_string).collect();
        match &brokers[..] {
            [] => sentence.to_owned(),
            [one] => format!("{sentence} Broker {one} is not running and was left out."),
            several => {
                let several = several.join(", ");
                format!("{sentence} Brokers {several} are not running and were left out.")
            }
        }
    }

    /// What to do when no broker could carry out the order: `advice`, unless none was asked.
    pub fn advice(&self, advice: &str) -> String {
        if self.given.is_empty() {
            "Resume or restart a broker.".to_owned()
        } else {
            self.with_left_out(advice)
        }
    }
}
