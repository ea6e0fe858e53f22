//! Animates requests along their connection's line for a moment after they happened.
//!
//! Each snapshot has the request count of every connection. The requests since the last snapshot start as one animation
//! per connection, at least [`MIN_GAP_US`] after the previous one, and it shows how many requests it stands for. Only
//! requests that a broker counted are animated, and idle traffic between brokers is not. The empty fetches and heartbeats
//! of consumers are animated only while time is slowed or paused.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_base::ids::{BrokerId, ConnectionId};
use klar_base::wall_clock::WallTime;
use klar_model::{ClusterSnapshot, ConnectionSnapshot};

use crate::replicas::peer_broker;

pub const ANIMATION_DURATION_US: u64 = 600_000;
/// The minimum gap between two animations on one connection.
const MIN_GAP_US: u64 = 150_000;
/// The maximum number of simultaneous animations. Further requests are added to the next one.
const MAX_ANIMATIONS: usize = 256;

/// Identifies a connection across all brokers.
type ConnectionKey = (BrokerId, ConnectionId);

/// One animated marker, which stands for one or more requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestAnimation {
    pub connection: ConnectionKey,
    /// The requesting broker, if the client is one.
    pub peer: Option<BrokerId>,
    /// The marker moves from the broker to the client, as fetched records do.
    pub is_reversed: bool,
    /// Requests it stands for.
    pub count: u64,
    started_at: WallTime,
}

#[derive(Debug, Clone, Copy)]
struct ConnectionRequestCounts {
    /// The request count, excluding idle polls.
    requests: u64,
    /// Requests that have not been animated yet.
    waiting: u64,
    last_started_at: Option<WallTime>,
    /// The connection's [`work_count`] when its request count last rose.
    work: u64,
}

/// A number that rises with everything that a client does, except empty fetches and successful heartbeats.
fn work_count(connection: &ConnectionSnapshot) -> u64 {
    let fetched = connection.contact.activity.fetched.iter();
    let records: u64 = fetched.map(|topic| topic.records).sum();
    connection.requests_besides_polls() + connection.errors + records
}

/// All request animations of the window.
#[derive(Debug, Default)]
pub struct RequestAnimations {
    counts: BTreeMap<ConnectionKey, ConnectionRequestCounts>,
    active: Vec<RequestAnimation>,
    /// The last observed snapshot. It is compared by identity, because its time may be paused.
    last_snapshot: Option<Arc<ClusterSnapshot>>,
}

impl RequestAnimation {
    /// The animation's progress, from 0 to 1.
    pub fn progress(&self, wall: WallTime) -> f32 {
        (wall.since_us(self.started_at) as f32 / ANIMATION_DURATION_US as f32).clamp(0.0, 1.0)
    }
}

impl RequestAnimations {
    /// Records the newest snapshot. Call once per frame, even if it is unchanged.
    pub fn observe(&mut self, wall: WallTime, snapshot: &Arc<ClusterSnapshot>) {
        self.active
            .retain(|flight| wall.since_us(flight.started_at) < ANIMATION_DURATION_US);
        let looked = self.last_snapshot.as_ref();
        if looked.is_none_or(|looked| !Arc::ptr_eq(looked, snapshot)) {
            self.last_snapshot = Some(Arc::clone(snapshot));
            self.count_requests(snapshot);
        }
        for connection in &snapshot.connections {
            let key = (connection.broker, connection.id);
            let Some(seen) = self.counts.get_mut(&key).filter(|seen| seen.waiting > 0) else {
                continue;
            };
            let gap_elapsed = seen
                .last_started_at
                .is_none_or(|last| wall.since_us(last) >= MIN_GAP_US);
            if gap_elapsed && self.active.len() < MAX_ANIMATIONS {
                self.active.push(RequestAnimation {
                    connection: key,
                    peer: peer_broker(snapshot, connection),
                    is_reversed: connection.last_api.starts_with("Fetch"),
                    count: std::mem::take(&mut seen.waiting),
                    started_at: wall,
                });
                seen.last_started_at = Some(wall);
            }
        }
    }

    fn count_requests(&mut self, snapshot: &ClusterSnapshot) {
        let before = std::mem::take(&mut self.counts);
        let polls = snapshot.polls.iter();
        let polls: BTreeMap<ConnectionKey, u64> = polls
            .map(|polls| ((polls.broker, polls.connection), polls.requests))
            .collect();
        let is_real_time = !snapshot.pace.paused && snapshot.pace.slowdown <= 1;

        for connection in &snapshot.connections {
            let key = (connection.broker, connection.id);
            let polls = polls.get(&key).copied().unwrap_or(0);
            let requests = connection.requests.saturating_sub(polls);
            let work = work_count(connection);
            let known = before.get(&key).copied();
            // Requests from before a connection was first seen are not animated.
            let known = known.unwrap_or(ConnectionRequestCounts {
                requests,
                waiting: 0,
                last_started_at: None,
                work,
            });

            let added = requests.saturating_sub(known.requests);
            let is_idle =
                is_real_time && work == known.work && peer_broker(snapshot, connection).is_none();
            let seen = ConnectionRequestCounts {
                requests,
                waiting: known.waiting + if is_idle { 0 } else { added },
                // A parked fetch is counted before its records, so they are animated with the next request.
                work: if added > 0 { work } else { known.work },
                ..known
            };
            self.counts.insert(key, seen);
        }
    }

    pub fn active(&self) -> &[RequestAnimation] {
        &self.active
    }

    /// Whether an animation is running or pending, so that the window must repaint soon.
    pub fn is_animating(&self) -> bool {
        !self.active.is_empty() || self.counts.values().any(|seen| seen.waiting > 0)
    }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::Time;
    use klar_model::{ApiUsage, IdleRequestCount, TopicActivity};

    use super::*;

    fn ms(ms: i64) -> WallTime {
        WallTime::from_ms(ms)
    }

    fn snapshot(at_ms: i64, requests: u64, last_api: &str) -> Arc<ClusterSnapshot> {
        Arc::new(ClusterSnapshot {
            time: Time::from_ms(at_ms),
            connections: vec![ConnectionSnapshot {
                id: ConnectionId(7),
                broker: BrokerId(1),
                peer: String::new(),
                client_id: "python app".into(),
                software: "librdkafka".into(),
                since: Time::from_ms(0),
                requests,
                errors: 0,
                last_api: last_api.into(),
                own: false,
                contact: klar_model::ConnectionHistory::default(),
            }],
            ..ClusterSnapshot::default()
        })
    }

    #[test]
    fn every_request_is_animated_once_and_bursts_are_merged() {
        let mut flights = RequestAnimations::default();
        flights.observe(ms(0), &snapshot(0, 40, "Produce v9"));
        assert!(flights.active().is_empty(), "what happened before is over");
        flights.observe(ms(10), &snapshot(10, 41, "Produce v9"));
        flights.observe(ms(43), &snapshot(43, 45, "Produce v9"));
        flights.observe(ms(76), &snapshot(76, 48, "Produce v9"));
        let counts = |flights: &RequestAnimations| -> Vec<u64> {
            flights.active().iter().map(|flight| flight.count).collect()
        };
        assert_eq!(counts(&flights), [1]);
        flights.observe(ms(160), &snapshot(76, 48, "Produce v9"));
        assert_eq!(counts(&flights), [1, 7]);
        assert!((flights.active()[0].progress(ms(310)) - 0.5).abs() < 0.01);
        flights.observe(ms(615), &snapshot(76, 48, "Produce v9"));
        assert_eq!(counts(&flights), [7]);
        flights.observe(ms(800), &snapshot(76, 48, "Produce v9"));
        assert!(!flights.is_animating());
    }

    #[test]
    fn idle_polls_are_not_animated() {
        let polled = |at_ms, requests, polls| {
            let mut picture = ClusterSnapshot::clone(&snapshot(at_ms, requests, "Fetch v18"));
            picture.polls = vec![IdleRequestCount {
                broker: BrokerId(1),
                connection: ConnectionId(7),
                requests: polls,
            }];
            Arc::new(picture)
        };
        let mut flights = RequestAnimations::default();
        flights.observe(ms(0), &polled(0, 40, 30));
        flights.observe(ms(60_000), &polled(60_000, 160, 150));
        assert!(!flights.is_animating());
        flights.observe(ms(60_033), &polled(60_033, 161, 150));
        assert_eq!(flights.active()[0].count, 1);
    }

    #[test]
    fn empty_fetches_are_animated_only_in_slow_motion() {
        // Each step has the fetches and the records so far.
        let is_animated = |slowdown, steps: &[(u64, u64)]| {
            let mut animations = RequestAnimations::default();
            for &(requests, records) in steps {
                let mut snapshot = Arc::unwrap_or_clone(snapshot(0, requests, "Fetch v18"));
                snapshot.pace.slowdown = slowdown;
                let mut topic = TopicActivity::new("orders".into());
                topic.records = records;
                let contact = &mut snapshot.connections[0].contact;
                contact.activity.fetched = vec![topic];
                contact.asked = vec![ApiUsage {
                    api: "Fetch".into(),
                    version: 18,
                    requests,
                    errors: 0,
                    last_error: None,
                }];
                animations.observe(ms(0), &Arc::new(snapshot));
            }
            animations.is_animating()
        };

        assert!(!is_animated(1, &[(1, 5), (2, 5)]));
        assert!(is_animated(10, &[(1, 5), (2, 5)]));
        assert!(is_animated(1, &[(1, 5), (2, 6)]));
        assert!(is_animated(1, &[(1, 5), (1, 6), (2, 6)]));
    }

    #[test]
    fn fetches_are_animated_towards_the_client() {
        let mut flights = RequestAnimations::default();
        flights.observe(ms(0), &snapshot(0, 1, "Fetch v12"));
        flights.observe(ms(9), &snapshot(9, 2, "Fetch v12"));
        assert!(flights.active()[0].is_reversed);
        assert_eq!(flights.active()[0].peer, None);
    }
}
