//! Decides what a share consumer sends to each leader, and turns the responses into deliveries.
//!
//! A session has one request in flight, so an acknowledgement waits for a fetch that was sent before it. To keep that
//! short, a fetch that carries acknowledgements does not wait for records, and one that is sent while records of its
//! leader are held waits only briefly.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, Time};
use klar_model::AcknowledgeType;
use klar_protocol::ErrorCode;

use super::ShareConsumer;
use super::acquired::{DeliveryBudget, read_acquired};
use super::config::ShareAcquireMode;
use super::events::{ShareDelivery, ShareEvent, ShareRecord};
use super::membership::TopicIdPartition;
use super::session::{LeaderSession, SessionContext, SessionResponse};
use crate::ClientError;
use crate::connections::ClientResponse;
use crate::throttle::MAX_THROTTLE_MS;

/// The most records that a consumer holds. It releases what it acquires beyond them.
const MAX_HELD_RECORDS: usize = 100_000;
/// The most bytes of records that are copied from one response. The other records are released.
const MAX_DELIVERED_BYTES: usize = 256 * 1024 * 1024;
/// The longest wait of a fetch while records of its leader are held.
const HOLDING_WAIT_MS: i32 = 50;
/// The longest wait of a fetch while other leaders wait for their turn.
const TURN_WAIT_MS: i32 = 100;
/// How long a fetch may be overdue before the next leader gets its turn anyway.
const OVERDUE_MS: i64 = 1_000;
/// The shortest time between two long polls that bring nothing, in case a broker does not wait.
const MIN_POLL_INTERVAL_MS: i32 = 50;

/// The assigned partitions by leader.
type LedPartitions = BTreeMap<BrokerId, BTreeSet<TopicIdPartition>>;

impl LeaderSession {
    /// Until when the fetch in flight keeps the other leaders waiting, in [`ShareAcquireMode::RecordLimit`].
    pub(super) fn turn_end(&self) -> Option<Time> {
        let request = self.in_flight.as_ref()?;
        Some(
            request
                .sent_at
                .plus_ms(i64::from(request.max_wait_ms?) + OVERDUE_MS),
        )
    }
}

impl ShareConsumer {
    /// Sends each idle session's next request. An error is permanent.
    pub(super) fn step_sessions(&mut self, now: Time) -> Result<(), ClientError> {
        let led = self.partitions_by_leader(now);
        for session in self.sessions.values_mut() {
            if session.link.is_some_and(|link| !self.links.is_open(link)) {
                let error = super::session_lost("the connection to the leader was lost");
                session.lose(now, &error, &mut self.events);
            }
        }
        self.sessions
            .retain(|leader, session| session.link.is_some() || led.contains_key(leader));
        for leader in led.keys() {
            self.sessions.entry(*leader).or_default();
        }
        let mut leaders: Vec<BrokerId> = self.sessions.keys().copied().collect();
        let served = leaders.partition_point(|leader| Some(*leader) <= self.last_fetched);
        leaders.rotate_left(served);
        for leader in leaders {
            self.step_session(now, leader, &led)?;
        }
        Ok(())
    }

    fn partitions_by_leader(&mut self, now: Time) -> LedPartitions {
        let mut led = LedPartitions::new();
        if self.close_started.is_some() {
            return led;
        }
        for &(topic_id, index) in &self.membership.assignment {
            let cluster = &self.links.cluster;
            let name = cluster.topic_name(topic_id);
            match name.and_then(|name| cluster.leader(name, index)) {
                Some(leader) => {
                    led.entry(leader).or_default().insert((topic_id, index));
                }
                None if self.wants_records => self.links.refresh_soon(now),
                None => {}
            }
        }
        led
    }

    fn step_session(
        &mut self,
        now: Time,
        leader: BrokerId,
        led: &LedPartitions,
    ) -> Result<(), ClientError> {
        let wait_ms = self.fetch_wait_ms(now, leader, led);
        let request_id = self.next_request_id();
        let session = self.sessions.get_mut(&leader);
        let Some(session) = session.filter(|session| session.in_flight.is_none()) else {
            return Ok(());
        };
        let mut context = SessionContext {
            now,
            request_id,
            links: &mut self.links,
            config: &self.config,
            events: &mut self.events,
        };
        if let (Some(wait_ms), Some(partitions)) = (wait_ms, led.get(&leader)) {
            let Some(link) = session.link.or_else(|| context.links.link_to(now, leader)) else {
                return Ok(());
            };
            self.last_fetched = Some(leader);
            return session.send_fetch(&mut context, link, partitions, wait_ms);
        }
        let is_unused = !led.contains_key(&leader) && session.deliveries.held_count() == 0;
        let may_close = is_unused || self.close_started.is_some();
        match session.link {
            Some(link) if may_close || session.deliveries.has_queued() => {
                session.send_acknowledgements(&mut context, link, may_close)
            }
            _ => Ok(()),
        }
    }

    /// How long a fetch from this leader may wait for records; `None` if there is to be no fetch now.
    fn fetch_wait_ms(&self, now: Time, leader: BrokerId, led: &LedPartitions) -> Option<i32> {
        let (session, partitions) = (self.sessions.get(&leader)?, led.get(&leader)?);
        let deliveries = &session.deliveries;
        let takes_turns = self.config.acquire_mode == ShareAcquireMode::RecordLimit;
        let has_turn = |other: &LeaderSession| other.turn_end().is_some_and(|end| end > now);
        if !self.wants_records
            || session.fetch_not_before.is_some_and(|at| at > now)
            || (takes_turns && self.sessions.values().any(has_turn))
            || self.held_count() >= MAX_HELD_RECORDS
            || !deliveries.fit_into_fetch(|partition| partitions.contains(partition))
        {
            return None;
        }
        let shares_time = takes_turns && led.len() > 1;
        // After records have arrived, every leader is asked once without waiting, to find the one with a backlog.
        let limit_ms = if deliveries.has_queued() || (shares_time && self.empty_fetches < led.len())
        {
            0
        } else if deliveries.held_count() > 0 {
            HOLDING_WAIT_MS
        } else if shares_time {
            TURN_WAIT_MS
        } else {
            i32::MAX
        };
        Some(self.config.max_wait_ms.min(limit_ms))
    }

    fn held_count(&self) -> usize {
        let sessions = self.sessions.values();
        sessions
            .map(|session| session.deliveries.held_count())
            .sum()
    }

    /// Handles a leader's response. An error is permanent.
    pub(super) fn on_session_response(
        &mut self,
        now: Time,
        raw: ClientResponse,
    ) -> Result<(), ClientError> {
        let awaiting = self.sessions.iter_mut().find_map(|(leader, session)| {
            let request = session.in_flight.as_ref()?;
            let sent = (request.sent_at, request.max_wait_ms);
            (request.id == raw.request_id).then_some((*leader, session, sent))
        });
        let Some((leader, session, (sent_at, max_wait_ms))) = awaiting else {
            return Ok(());
        };
        let mut response = match session.on_response(now, raw, &mut self.events) {
            Ok(response) => response,
            Err(error) => return self.on_session_error(error),
        };
        session.delay_fetch(now.plus_ms(response.throttle_ms.clamp(0, MAX_THROTTLE_MS).into()));
        self.links.on_throttled(now, leader, response.throttle_ms);
        if let Some(wait_ms) = max_wait_ms.filter(|_| response.acquired.is_empty()) {
            session.delay_fetch(sent_at.plus_ms(wait_ms.min(MIN_POLL_INTERVAL_MS).into()));
            self.empty_fetches = self.empty_fetches.saturating_add(1);
        }
        for error in std::mem::take(&mut response.errors) {
            self.links.refresh_soon(now);
            let is_transient =
                |code: ErrorCode| code.retriable() && code != ErrorCode::CorruptMessage;
            if !error.code().is_some_and(is_transient) {
                self.report_retry(error);
            }
        }
        // Closing the session releases what a closing consumer has still acquired.
        if self.close_started.is_none() {
            self.deliver(leader, sent_at, response);
        }
        Ok(())
    }

    fn on_session_error(&mut self, error: ClientError) -> Result<(), ClientError> {
        match error.code() {
            Some(ErrorCode::ShareSessionNotFound | ErrorCode::InvalidShareSessionEpoch) => {}
            Some(ErrorCode::UnsupportedVersion) => return Err(ClientError::no_share_groups()),
            Some(ErrorCode::GroupAuthorizationFailed) => return Err(error),
            _ => self.report_retry(error),
        }
        Ok(())
    }

    /// Gives the acquired records to the caller, and queues the acknowledgements of all other acquired offsets.
    fn deliver(&mut self, leader: BrokerId, requested_at: Time, response: SessionResponse) {
        let mut budget = DeliveryBudget {
            records: MAX_HELD_RECORDS.saturating_sub(self.held_count()),
            bytes: MAX_DELIVERED_BYTES,
            value_prefix_bytes: self.value_prefix_bytes,
        };
        let mut records = Vec::new();
        for (partition, data) in response.acquired {
            let ranges = &data.acquired_records;
            for session in self.sessions.values_mut() {
                session
                    .deliveries
                    .supersede(partition, ranges, &mut self.events);
            }
            // A topic that has lost its name was deleted during the fetch.
            let Some(topic) = self
                .links
                .cluster
                .topic_name(partition.0)
                .map(str::to_owned)
            else {
                continue;
            };
            let bytes = data.records.joined();
            let contents = read_acquired(&bytes, ranges, &mut budget);
            if let Some(error) = contents.error {
                let why = format!("cannot read records of {topic}-{}: {error}", partition.1);
                self.report_retry(ClientError::Malformed(why));
            }
            let deliveries = &mut self.sessions.entry(leader).or_default().deliveries;
            deliveries.acknowledge_ranges(partition, &contents.gaps, None);
            deliveries.acknowledge_ranges(
                partition,
                &contents.unread,
                Some(AcknowledgeType::Release),
            );
            for (record, delivery_count) in contents.records {
                self.delivered += 1;
                let delivery = ShareDelivery {
                    id: self.delivered,
                    topic: topic.clone(),
                    topic_id: partition.0,
                    partition: partition.1,
                    offset: record.offset,
                    delivery_count,
                    leader,
                };
                deliveries.hold(delivery.clone());
                records.push(ShareRecord {
                    delivery,
                    record,
                    requested_at,
                    lock_timeout_ms: response.lock_timeout_ms,
                });
            }
        }
        if !records.is_empty() {
            self.wants_records = false;
            self.empty_fetches = 0;
            self.events.push_back(ShareEvent::Records(records));
        }
    }
}
