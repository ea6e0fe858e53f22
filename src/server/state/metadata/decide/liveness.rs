//! Broker liveness: the controller's record of heartbeats.
//!
//! This is soft state. A controller creates it when it becomes active and drops it when it resigns; state that must
//! survive is in records. A new controller gives every registered broker a whole session timeout before it fences it.
//! But a session is valid only after the broker's first contact, so a restarted broker can register with a new
//! controller at once.
//!
//! A broker whose connection is lost gets only a fraction of the session timeout to reconnect: a process that exits
//! resets its connections, and then there is nothing to wait for (Apache Kafka waits the whole timeout).
//!
//! If the controller itself was paused, it extends all sessions by that time, so that its pause does not fence every
//! broker.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerEpoch, BrokerId, ConnectionId, Offset, Time};

use super::brokers::{BrokerHeartbeatInput, BrokerHeartbeatResult};
use crate::metadata::MetadataImage;

/// A broker whose connection is lost has the session timeout divided by this to reconnect.
const DISCONNECT_TIMEOUT_DIVISOR: i64 = 3;

/// The heartbeats a controller remembers.
#[derive(Debug, Clone)]
pub struct BrokerSessions {
    timeout_ms: i64,
    brokers: BTreeMap<BrokerId, BrokerSession>,
    /// When the controller last used the sessions.
    last_active: Time,
}

/// Since when a broker has been silent, and for how long it may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerSilence {
    pub since: Time,
    /// When its connection was lost, if that is how it began.
    pub disconnected_at: Option<Time>,
    /// broker.session.timeout.ms.
    pub timeout_ms: i64,
}

#[derive(Debug, Clone, Copy)]
struct BrokerSession {
    epoch: BrokerEpoch,
    expires_at: Time,
    has_made_contact: bool,
    /// When its connection was lost, if there has been no contact since.
    disconnected_at: Option<Time>,
    /// The connection of its last heartbeat.
    connection: Option<ConnectionId>,
    metadata_offset: Offset,
    /// End of the metadata log when its controlled shutdown was decided.
    shutdown_at: Option<Offset>,
}

impl BrokerSessions {
    /// What a controller begins with. `timeout_ms` is broker.session.timeout.ms.
    pub fn new(now: Time, image: &MetadataImage, timeout_ms: i64) -> BrokerSessions {
        let session = |epoch| BrokerSession {
            epoch,
            expires_at: now.plus_ms(timeout_ms),
            has_made_contact: false,
            disconnected_at: None,
            connection: None,
            metadata_offset: Offset::NONE,
            shutdown_at: None,
        };
        BrokerSessions {
            timeout_ms,
            brokers: image.brokers().map(|b| (b.id, session(b.epoch))).collect(),
            last_active: now,
        }
    }

    /// Call when a registration is accepted with this epoch.
    pub fn on_registered(&mut self, now: Time, broker: BrokerId, epoch: BrokerEpoch) {
        self.account_for_pause(now);
        let known = self.brokers.get(&broker).filter(|s| s.epoch == epoch);
        let session = BrokerSession {
            epoch,
            expires_at: now.plus_ms(self.timeout_ms),
            has_made_contact: true,
            disconnected_at: None,
            connection: None,
            metadata_offset: known.map_or(Offset::NONE, |s| s.metadata_offset),
            shutdown_at: known.and_then(|s| s.shutdown_at),
        };
        self.brokers.insert(broker, session);
    }

    /// A heartbeat was accepted and decided on. `log_end` is the end of the metadata log after its records.
    pub fn on_heartbeat(
        &mut self,
        now: Time,
        beat: &BrokerHeartbeatInput,
        decided: &BrokerHeartbeatResult,
        log_end: Offset,
    ) {
        self.account_for_pause(now);
        let known = self.brokers.get(&beat.broker);
        let known = known.filter(|session| session.epoch == beat.epoch);
        let shutdown_at = known.and_then(|session| session.shutdown_at);
        let session = BrokerSession {
            epoch: beat.epoch,
            expires_at: now.plus_ms(self.timeout_ms),
            has_made_contact: true,
            disconnected_at: None,
            connection: known.and_then(|session| session.connection),
            metadata_offset: beat.metadata_offset,
            shutdown_at: shutdown_at.or(decided.in_controlled_shutdown.then_some(log_end)),
        };
        self.brokers.insert(beat.broker, session);
    }

    /// Records the connection that a broker's heartbeats arrive on.
    pub fn set_connection(&mut self, broker: BrokerId, connection: ConnectionId) {
        if let Some(session) = self.brokers.get_mut(&broker) {
            session.connection = Some(connection);
        }
    }

    /// Call for every closed connection; only those of brokers have an effect.
    pub fn on_disconnected(&mut self, now: Time, connection: ConnectionId) {
        let mut brokers = self.brokers.iter();
        let whose = brokers.find(|(_, session)| session.connection == Some(connection));
        if let Some(broker) = whose.map(|(broker, _)| *broker) {
            self.on_broker_unreachable(now, broker);
        }
    }

    /// Shortens a broker's session after a connection to or from it is lost or fails.
    pub fn on_broker_unreachable(&mut self, now: Time, broker: BrokerId) {
        self.account_for_pause(now);
        let ends = now.plus_ms(self.timeout_ms / DISCONNECT_TIMEOUT_DIVISOR);
        if let Some(session) = self.brokers.get_mut(&broker) {
            session.connection = None;
            session.disconnected_at = session.disconnected_at.or(Some(now));
            session.expires_at = session.expires_at.min(ends);
        }
    }

    /// Extends every session by so much.
    pub fn postpone_deadlines(&mut self, by_us: u64) {
        for session in self.brokers.values_mut() {
            session.expires_at = session.expires_at.plus_us(by_us);
        }
        self.last_active = self.last_active.plus_us(by_us);
    }

    /// Renews the sessions of brokers that wait for a response of this controller: they cannot send a heartbeat
    /// meanwhile, however long a busy disk takes to commit their request.
    pub fn renew_waiting(&mut self, now: Time, waits: impl Fn(ConnectionId) -> bool) {
        self.account_for_pause(now);
        for session in self.brokers.values_mut() {
            if session.connection.is_some_and(&waits) {
                session.expires_at = session.expires_at.max(now.plus_ms(self.timeout_ms));
            }
        }
    }

    /// A broker was unregistered.
    pub fn on_unregistered(&mut self, broker: BrokerId) {
        self.brokers.remove(&broker);
    }

    /// Whether this registration of a broker has made contact within the timeout.
    pub fn is_valid(&self, now: Time, broker: BrokerId, epoch: BrokerEpoch) -> bool {
        let session = self.brokers.get(&broker);
        session.is_some_and(|s| s.epoch == epoch && s.has_made_contact && now < s.expires_at)
    }

    /// The unfenced brokers whose session has expired. Pass each to [`super::fence`].
    pub fn expired(&mut self, now: Time, image: &MetadataImage) -> Vec<BrokerId> {
        self.account_for_pause(now);
        let unfenced = image.brokers().filter(|broker| !broker.fenced);
        let over = unfenced.filter(|broker| {
            let session = self.brokers.get(&broker.id);
            session.is_none_or(|session| session.expires_at <= now)
        });
        over.map(|broker| broker.id).collect()
    }

    /// When the next session expires.
    pub fn next_wakeup(&self, image: &MetadataImage) -> Option<Time> {
        let unfenced = image.brokers().filter(|broker| !broker.fenced);
        unfenced
            .map(|broker| {
                self.brokers
                    .get(&broker.id)
                    .map_or(self.last_active, |s| s.expires_at)
            })
            .min()
    }

    /// Describes a broker's silence, to explain why it is fenced.
    pub fn silence(&self, broker: BrokerId) -> Option<BrokerSilence> {
        let session = self.brokers.get(&broker)?;
        let began = Time(
            session
                .expires_at
                .0
                .saturating_sub(self.timeout_ms.saturating_mul(1_000)),
        );
        Some(BrokerSilence {
            // The last contact may be earlier, by a rest or a stall in which no heartbeat was expected.
            since: session.disconnected_at.unwrap_or(began),
            disconnected_at: session.disconnected_at,
            timeout_ms: self.timeout_ms,
        })
    }

    /// When a broker's session expires, unless it sends a heartbeat first.
    pub fn expires_at(&self, broker: BrokerId) -> Option<Time> {
        Some(self.brokers.get(&broker)?.expires_at)
    }

    /// Whether every live broker knows that this one is stopping. A controller that took over since asks for
    /// all it knows itself at the broker's next heartbeat.
    pub(super) fn shutdown_is_known(&self, image: &MetadataImage, stopping: BrokerId) -> bool {
        let Some(at) = self.brokers.get(&stopping).and_then(|s| s.shutdown_at) else {
            return false;
        };
        let live = image.brokers().filter(|broker| broker.is_live());
        live.map(|broker| self.brokers.get(&broker.id))
            .all(|session| session.is_some_and(|s| s.metadata_offset + 1 >= at))
    }

    /// Extends all sessions if the controller itself was paused.
    fn account_for_pause(&mut self, now: Time) {
        let paused_us = now.since_us(self.last_active);
        let threshold_us = u64::try_from(self.timeout_ms).unwrap_or(0) * 1000 / 2;
        if paused_us > threshold_us {
            self.postpone_deadlines(paused_us);
        }
        self.last_active = self.last_active.max(now);
    }
}

#[cfg(test)]
mod tests {
    use super::super::rig::{ControllerFixture, id};
    use super::*;

    const TIMEOUT_MS: i64 = 700;

    fn at(ms: i64) -> Time {
        Time::from_ms(ms)
    }

    fn beat(rig: &ControllerFixture, broker: i32) -> BrokerHeartbeatInput {
        BrokerHeartbeatInput {
            broker: id(broker),
            epoch: rig.epoch(broker),
            metadata_offset: Offset(100),
            want_fence: false,
            want_shut_down: false,
        }
    }

    fn nothing() -> BrokerHeartbeatResult {
        BrokerHeartbeatResult {
            records: Vec::new(),
            is_caught_up: true,
            is_fenced: false,
            should_shut_down: false,
            in_controlled_shutdown: false,
        }
    }

    #[test]
    fn a_silent_broker_is_due_after_its_timeout_and_others_are_not() {
        let rig = ControllerFixture::with_brokers(3);
        let mut sessions = BrokerSessions::new(at(0), rig.image(), TIMEOUT_MS);
        assert_eq!(sessions.next_wakeup(rig.image()), Some(at(TIMEOUT_MS)));
        for ms in (0..1000).step_by(100) {
            for broker in [1, 3] {
                sessions.on_heartbeat(at(ms), &beat(&rig, broker), &nothing(), Offset(0));
            }
            let due = sessions.expired(at(ms), rig.image());
            assert_eq!(due, if ms < 700 { vec![] } else { vec![id(2)] }, "{ms}");
        }
        assert_eq!(sessions.expires_at(id(3)), Some(at(900 + TIMEOUT_MS)));
        assert!(!sessions.is_valid(at(0), id(2), rig.epoch(2)));
    }

    #[test]
    fn a_session_is_valid_only_after_contact_under_the_same_epoch() {
        let rig = ControllerFixture::with_brokers(1);
        let mut sessions = BrokerSessions::new(at(0), rig.image(), TIMEOUT_MS);
        let epoch = rig.epoch(1);
        assert!(!sessions.is_valid(at(1), id(1), epoch));
        sessions.on_heartbeat(at(10), &beat(&rig, 1), &nothing(), Offset(0));
        assert!(sessions.is_valid(at(11), id(1), epoch));
        assert!(!sessions.is_valid(at(11), id(1), BrokerEpoch(epoch.0 + 1)));
        assert!(!sessions.is_valid(at(10 + TIMEOUT_MS), id(1), epoch));
    }

    #[test]
    fn a_disconnected_broker_expires_early_unless_it_reconnects() {
        let rig = ControllerFixture::with_brokers(3);
        let mut sessions = BrokerSessions::new(at(0), rig.image(), 700);
        for broker in 1..=3 {
            sessions.on_heartbeat(at(10), &beat(&rig, broker), &nothing(), Offset(0));
            sessions.set_connection(id(broker), ConnectionId(u64::from(broker.unsigned_abs())));
        }
        sessions.on_disconnected(at(20), ConnectionId(2));
        sessions.on_disconnected(at(20), ConnectionId(9));
        sessions.on_broker_unreachable(at(20), id(3));
        assert_eq!(sessions.next_wakeup(rig.image()), Some(at(253)));
        sessions.on_heartbeat(at(100), &beat(&rig, 3), &nothing(), Offset(0));
        let silence = |broker| {
            sessions
                .silence(id(broker))
                .map(|one| (one.since, one.disconnected_at))
        };
        assert_eq!(silence(2), Some((at(20), Some(at(20)))));
        assert_eq!(silence(3), Some((at(100), None)), "it was heard again");
        assert_eq!(sessions.expired(at(252), rig.image()), []);
        assert_eq!(sessions.expired(at(253), rig.image()), [id(2)]);
        assert_eq!(sessions.expired(at(709), rig.image()), [id(2)]);
    }

    #[test]
    fn closing_an_old_connection_does_not_shorten_the_session() {
        let rig = ControllerFixture::with_brokers(1);
        let mut sessions = BrokerSessions::new(at(0), rig.image(), 700);
        sessions.on_heartbeat(at(10), &beat(&rig, 1), &nothing(), Offset(0));
        sessions.set_connection(id(1), ConnectionId(1));
        sessions.set_connection(id(1), ConnectionId(2));
        sessions.on_disconnected(at(20), ConnectionId(1));
        assert_eq!(sessions.next_wakeup(rig.image()), Some(at(710)));
    }

    #[test]
    fn a_controller_pause_expires_no_session() {
        let rig = ControllerFixture::with_brokers(2);
        let mut sessions = BrokerSessions::new(at(0), rig.image(), TIMEOUT_MS);
        assert_eq!(sessions.expired(at(5_000), rig.image()), []);
        let ends = sessions.next_wakeup(rig.image()).expect("two are unfenced");
        assert_eq!(ends, at(5_700));
        for ms in (5_000..=5_700).step_by(100) {
            sessions.expired(at(ms), rig.image());
        }
        assert_eq!(sessions.expired(ends, rig.image()), [id(1), id(2)]);
    }
}
