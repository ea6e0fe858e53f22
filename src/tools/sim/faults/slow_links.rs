//! Plans runs whose links between brokers stay slow, and checks that the cluster works over them (L1).
//!
//! Other profiles judge progress only after healing, so they cannot find a timeout that is shorter than a round trip.

use klar_base::ids::BrokerId;
use klar_base::links::LinkEndpoint;
use klar_model::{Acks, DEFAULT_REQUEST_TIMEOUT_MS};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use crate::report::SimCounters;
use crate::rng::stream;
use crate::schedule::{ScheduledFault, SimFault, SimSchedule};
use crate::world::SimWorld;
use crate::world::queue::SimEvent;

pub(crate) const PROFILE: &str = "slow-links";
const PURPOSE: u64 = 114;
const SLOW_FROM_MS: i64 = 2_000;
/// The time for elections and for catching up, before progress is judged.
const RECOVERY_MS: i64 = 40_000;
/// The time in which every kind of client must complete some work. A transaction takes a dozen round trips.
const OBSERVATION_MS: i64 = 40_000;
pub(crate) const LENGTH_MS: i64 = SLOW_FROM_MS + RECOVERY_MS + OBSERVATION_MS + 1;
/// Kafka's default of `delivery.timeout.ms`.
const DELIVERY_TIMEOUT_MS: i64 = 120_000;
/// Kafka's default of `transaction.timeout.ms`, which also serves for sessions and locks.
const LONG_TIMEOUT_MS: i32 = 60_000;
/// The counters that must not rise during the observation.
const DISRUPTIONS: [&str; 3] = ["broker fenced", "ISR shrank", "controller elected"];

pub(crate) fn plan(schedule: &mut SimSchedule) {
    let rng = &mut stream(schedule.seed, PURPOSE);
    schedule.late = 0;
    schedule.late_ends = 0;
    schedule.clock_jumps.clear();
    schedule.sync_us = SimSchedule::new(0, PROFILE).sync_us;
    schedule
        .settings
        .retain(|(name, _)| name.ends_with(".num.partitions"));
    schedule.topics.truncate(1);
    schedule.topics[0].replication_factor = 3;
    plan_healthy_clients(schedule);

    // Apache Kafka's quorum does not work over a round trip of two seconds either.
    let spares_controller = rng.random();
    let delays_ms = if spares_controller {
        [500, 1_000]
    } else {
        [200, 500]
    };
    let delay_ms = *delays_ms.choose(rng).expect("not empty");
    let mut faults = vec![SimFault::SlowLinks {
        delay_ms,
        spares_controller,
    }];

    if !spares_controller {
        let kafka_session = ("broker.session.timeout.ms".to_owned(), "9000".to_owned());
        schedule.settings.push(kafka_session);

        // Elections, new connections and a follower's return to the ISR must work over slow links too.
        let broker = BrokerId(rng.random_range(1..=schedule.brokers.cast_signed()));
        faults.push(SimFault::Kill {
            broker,
            down_ms: 5_000,
        });
    }
    let scheduled = faults.into_iter().map(|fault| ScheduledFault {
        at_ms: SLOW_FROM_MS,
        fault,
    });
    schedule.faults = scheduled.collect();
}

/// Keeps one client of each kind, with long timeouts and without mistakes, so that only the brokers can hold it up.
fn plan_healthy_clients(schedule: &mut SimSchedule) {
    schedule.readers.clear();

    schedule.writers.truncate(1);
    for producer in &mut schedule.writers {
        producer.acks = Acks::All;
        producer.records_per_s = 5;
        producer.request_timeout_ms = DEFAULT_REQUEST_TIMEOUT_MS;
        producer.delivery_timeout_ms = DELIVERY_TIMEOUT_MS;
    }

    schedule.members.truncate(1);
    for member in &mut schedule.members {
        member.session_timeout_ms = LONG_TIMEOUT_MS / 2;
        member.max_poll_interval_ms = LONG_TIMEOUT_MS;
    }

    // Those that also commit offsets come last.
    schedule.transactors = Vec::from_iter(schedule.transactors.pop());
    for producer in &mut schedule.transactors {
        producer.timeout_ms = LONG_TIMEOUT_MS;
        producer.request_timeout_ms = DEFAULT_REQUEST_TIMEOUT_MS;
        producer.delivery_timeout_ms = DELIVERY_TIMEOUT_MS;
        producer.aborted = 0;
        producer.late = 0;
        producer.crashed = 0;
    }

    schedule.share_groups.truncate(1);
    for group in &mut schedule.share_groups {
        group.lock_ms = (LONG_TIMEOUT_MS / 2).into();
    }
    schedule.share_consumers.truncate(1);
    for consumer in &mut schedule.share_consumers {
        consumer.late = 0;
        consumer.hangs = 0;
        consumer.crashes = 0;
        consumer.leaves = 0;
    }
}

impl SimSchedule {
    /// A client's timeout that its plan does not give: a short one, unless the links stay slow.
    pub(crate) fn client_timeout_ms(&self, short_ms: i64) -> i64 {
        if self.profile == PROFILE {
            DEFAULT_REQUEST_TIMEOUT_MS
        } else {
            short_ms
        }
    }
}

impl SimWorld {
    pub(crate) fn slow_links(&mut self, delay_ms: u64, spares_controller: bool) {
        let now = self.queue.now;
        let mut brokers = Vec::from_iter(self.nodes.keys().copied());
        if spares_controller {
            let controller = self
                .nodes
                .values_mut()
                .find_map(|node| node.snapshot(now)?.quorum.leader);
            brokers.retain(|broker| Some(*broker) != controller);
        }

        for from in &brokers {
            for to in brokers.iter().filter(|to| *to != from) {
                let [from, to] = [*from, *to].map(LinkEndpoint::Broker);
                self.net
                    .links
                    .change(from, to, |link| link.delay_us = delay_ms * 1_000);
            }
        }

        // A schedule that was shrunk may end too soon for a verdict.
        if self.schedule.length_ms >= LENGTH_MS {
            self.queue
                .push_in_ms(RECOVERY_MS, SimEvent::ObserveProgress);
        }
    }

    pub(crate) fn observe_progress(&mut self) {
        let check = SimEvent::CheckProgress(self.counters.clone());
        self.queue.push_in_ms(OBSERVATION_MS, check);
    }

    /// Checks L1 against the counters from the start of the observation.
    pub(crate) fn check_progress(&mut self, before: &SimCounters) {
        let schedule = &self.schedule;
        let has_input = !schedule.writers.is_empty();
        let work = [
            ("records acknowledged", schedule.writers.len()),
            ("commits accepted", schedule.members.len()),
            ("transactions committed", schedule.transactors.len()),
            (
                "share acknowledgements confirmed",
                schedule.share_consumers.len(),
            ),
        ];
        let has_risen = |name: &str| self.counters.get(name) > before.get(name);

        let disruptions = DISRUPTIONS.into_iter().filter(|name| has_risen(name));
        let mut findings = Vec::from_iter(disruptions.map(str::to_owned));
        for (name, clients) in work {
            if has_input && clients > 0 && !has_risen(name) {
                findings.push(format!("no {name}"));
            }
        }
        findings.extend(self.describe_incomplete_isr());

        self.counters.count("progress over slow links checked");
        if !findings.is_empty() {
            let what = format!("over links that are only slow: {}", findings.join(", "));
            self.report_failure(Some(("L1", what)));
        }
    }

    fn describe_incomplete_isr(&mut self) -> Option<String> {
        let now = self.queue.now;
        let snapshot = self
            .nodes
            .values_mut()
            .find_map(|node| node.snapshot(now))?;
        snapshot.topics.iter().find_map(|topic| {
            let mut partitions = topic.partitions.iter();
            let partition =
                partitions.find(|partition| partition.isr.len() < partition.replicas.len())?;
            Some(format!(
                "{}-{} is under-replicated",
                topic.name, partition.index
            ))
        })
    }
}
