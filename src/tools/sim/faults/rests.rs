//! Lets simulated brokers rest as a live cluster's do, plans the quiet periods for that, and checks that a rest alone never
//! causes a failover (R1).

use klar_base::ids::{BrokerId, Time};
use klar_broker::{MAX_REST_MS, RestAgreement};
use klar_model::EventKind;
use rand::Rng as _;
use rand::rngs::SmallRng;

use crate::rng::{between, stream};
use crate::schedule::{SimQuietPeriod, SimSchedule};
use crate::world::{START, SimEvent, SimWorld};

pub(crate) const PROFILE: &str = "rests";
const PLAN_PURPOSE: u64 = 70;
const DELAY_PURPOSE: u64 = 71;
/// The range of the time until a broker notices that a rest has begun or ended. A longer one would count as a stall.
const NOTICE_DELAY_US: (u64, u64) = (10, 70_000);

/// Inserts two quiet periods, one before the first fault and one among the faults, and moves later faults behind them.
pub(crate) fn plan(schedule: &mut SimSchedule, first_fault_ms: i64) {
    let rng = &mut stream(schedule.seed, PLAN_PURPOSE);
    let mut from_ms = first_fault_ms;

    for _ in 0..2 {
        let added_ms = rng.random_range(MAX_REST_MS..3 * MAX_REST_MS);
        let faults = schedule.faults.iter_mut().map(|planned| &mut planned.at_ms);
        let topics = schedule.topics.iter_mut().map(|topic| &mut topic.at_ms);
        for at_ms in faults.chain(topics).filter(|at_ms| **at_ms > from_ms) {
            *at_ms += added_ms;
        }
        schedule.length_ms += added_ms;

        // The period may reach beyond the next fault, which then ends the rest instead of a write.
        let until_ms = (from_ms + added_ms + rng.random_range(0..2_000)).min(schedule.length_ms);
        schedule.quiet_periods.push(SimQuietPeriod {
            from_ms,
            until_ms,
            has_unannounced_faults: rng.random(),
        });
        from_ms = rng.random_range(until_ms..=schedule.length_ms);
    }
}

impl SimQuietPeriod {
    pub(crate) fn end(&self) -> Time {
        START.plus_ms(self.until_ms)
    }

    pub(crate) fn contains(&self, time: Time) -> bool {
        (START.plus_ms(self.from_ms)..self.end()).contains(&time)
    }
}

/// The rests of one run.
pub(crate) struct SimRests {
    pub agreement: RestAgreement,
    /// The end of the rest of which the brokers were last notified.
    announced_end: Option<Time>,
    /// Whether a rest has begun since the last fault.
    has_rested: bool,
    delays: SmallRng,
}

impl SimRests {
    pub fn new(schedule: &SimSchedule) -> SimRests {
        SimRests {
            agreement: RestAgreement::default(),
            announced_end: None,
            has_rested: false,
            delays: stream(schedule.seed, DELAY_PURPOSE),
        }
    }

    /// Whether this event is a failover for which only a rest can be to blame.
    pub fn is_needless_failover(&self, kind: &EventKind) -> bool {
        self.has_rested
            && matches!(
                kind,
                EventKind::BrokerUnheard { .. } | EventKind::ControllerChanged { .. }
            )
    }

    pub fn on_broker_down(&mut self) {
        self.has_rested = false;
    }
}

impl SimWorld {
    /// Call it before a fault strikes.
    pub(crate) fn wake_for_fault(&mut self) {
        self.rests.has_rested = false;
        if self.rests.agreement.rest_end().is_some() {
            self.counters.count("fault during a rest");
        }

        let mut periods = self.schedule.quiet_periods.iter();
        if !periods.any(|period| period.has_unannounced_faults && period.contains(self.now)) {
            self.rests.agreement.wake(self.now);
        }
    }

    /// Does what the cluster and the brokers' threads do about rests. Call it after every event.
    pub(crate) fn announce_rests(&mut self) {
        // A broker that is down or paused does not report, which must be enough to end the rests.
        let started = self.nodes.values().filter(|node| node.incarnation > 0);
        let has_good_links = self.net.links.faulty().next().is_none();
        let rests = &mut self.rests;
        rests
            .agreement
            .set_required_brokers(self.now, has_good_links.then(|| started.count()));

        let end = rests.agreement.rest_end();
        if std::mem::replace(&mut rests.announced_end, end) == end {
            return;
        }
        if end.is_some() {
            self.counters.count("rest begun");
            rests.has_rested = self
                .nodes
                .values()
                .all(|node| node.is_undisturbed(self.now));
        }
        self.trace.text(
            self.now,
            if end.is_some() {
                "a rest begins"
            } else {
                "the rest ends"
            },
        );

        for id in self.nodes.keys().copied().collect::<Vec<BrokerId>>() {
            let delay_us = between(&mut self.rests.delays, NOTICE_DELAY_US);
            self.schedule_at(self.now.plus_us(delay_us), SimEvent::RestChanged(id));
        }
    }
}
