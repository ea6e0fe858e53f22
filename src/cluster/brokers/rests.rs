//! Lets the brokers rest while no fault is active, and wakes them before a command.

use klar_base::ids::Time;

use super::BrokerSupervisor;

impl BrokerSupervisor {
    pub fn wake_brokers(&self, now: Time) {
        self.rests.update(now, |agreement| agreement.wake(now));
    }

    /// Call it after anything that may have begun or ended a fault. `is_watched` says whether a window counts the requests
    /// between brokers.
    pub fn allow_rest_if_healthy(&mut self, now: Time, is_watched: bool) {
        let is_healthy = self.all_joined() && self.links.faulty().next().is_none();
        let may_rest = is_healthy && self.time_control.is_real_time() && !is_watched;

        let brokers = may_rest.then_some(self.members.len());
        if std::mem::replace(&mut self.required_for_rest, brokers) != brokers {
            self.rests.update(now, |agreement| {
                agreement.set_required_brokers(now, brokers)
            });
        }
    }
}
