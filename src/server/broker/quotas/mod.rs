//! Enforces `producer_byte_rate`, `consumer_byte_rate` and `request_percentage` with Kafka's throttling (KIP-219).
//!
//! A request is charged when it is finished, whichever path its response took. If that exceeds a quota, the response leaves at
//! once with `throttle_time_ms`, and the connection is muted: its next request is parked until that time has passed. Only
//! Fetch and ShareFetch need their handlers' help: only records count, and a throttled Fetch returns none. Each broker measures
//! its own rates, and keeps no state for a connection while the cluster has no quota.
//!
//! The broker has no clock inside a request, so the time of a request is modelled from its size.

mod precedence;
mod rate;
pub(crate) mod reports;

use std::collections::BTreeMap;

use bytes::Bytes;
use klar_base::ids::{ConnectionId, Offset, Time};
use klar_inject::with_throttle_time;
use klar_model::EventKind;
use klar_protocol::ApiKey;
use klar_state::metadata::ClientMetadata;
use precedence::{AppliedQuota, QuotaType, RateKey, find_quota};
use rate::{QuotaWindow, SampledRate};
use reports::QuotaReports;

use crate::effect::BrokerEffect;
use crate::node::BrokerNode;
use crate::principal::KafkaPrincipal;
use crate::request::{ApiRoute, RequestContext};

/// The time that every request counts towards `request_percentage`.
const REQUEST_BASE_COST_NS: f64 = 100_000.0;
/// The time that each byte of a request and of its response adds.
const REQUEST_BYTE_COST_NS: f64 = 1.0;
/// A `request_percentage` of 1 allows this much time in each second.
const NS_PER_PERCENT: f64 = 10_000_000.0;
/// The most rates that a broker measures. A further one replaces the one that was unused for longest.
const MAX_RATES: usize = 10_000;

/// The rates of clients, and the connections to which a quota may apply.
#[derive(Debug)]
pub(crate) struct QuotaEnforcer {
    rates: QuotaRates,
    connections: BTreeMap<ConnectionId, MeteredConnection>,
    pub reports: QuotaReports,
}

#[derive(Debug)]
struct QuotaRates {
    window: QuotaWindow,
    by_key: BTreeMap<RateKey, SampledRate>,
    is_limit_reached: bool,
    is_limit_reported: bool,
}

#[derive(Debug)]
struct MeteredConnection {
    principal: KafkaPrincipal,
    client_id: String,
    /// The end of the metadata in which `quotas` were looked up.
    applied: Offset,
    /// Indexed by [`QuotaType`].
    quotas: [Option<AppliedQuota>; 3],
    request: Option<MeteredRequest>,
    muted_until: Time,
}

/// A request that is not finished yet.
#[derive(Debug, Clone, Copy)]
struct MeteredRequest {
    api: ApiKey,
    version: i16,
    bytes: usize,
    /// Set for a fetch, which is charged before its response is built.
    throttle_time_ms: Option<i32>,
}

impl QuotaEnforcer {
    /// `number` returns a broker configuration's value.
    pub fn new(number: impl Fn(&'static str) -> i64) -> QuotaEnforcer {
        let window = QuotaWindow {
            samples: number("quota.window.num"),
            sample_ms: number("quota.window.size.seconds") * 1_000,
        };
        QuotaEnforcer {
            rates: QuotaRates {
                window,
                by_key: BTreeMap::new(),
                is_limit_reached: false,
                is_limit_reported: false,
            },
            connections: BTreeMap::new(),
            reports: QuotaReports::default(),
        }
    }

    /// The end of a connection's throttle time, unless it has passed.
    pub fn muted_until(&self, now: Time, id: ConnectionId) -> Option<Time> {
        let until = self.connections.get(&id)?.muted_until;
        (until > now).then_some(until)
    }

    /// Notes a request of `bytes` bytes, so that it is charged when it is finished. `clients` is the metadata up to `applied`.
    pub fn begin_request(
        &mut self,
        (clients, applied): (&ClientMetadata, Offset),
        context: &RequestContext,
        client_id: &str,
        bytes: usize,
    ) {
        if is_exempt(context) {
            return;
        }
        let principal = &context.principal;
        let look_up = || {
            let user = principal.type_and_name().1;
            let quota_types = [QuotaType::Produce, QuotaType::Fetch, QuotaType::Request];
            MeteredConnection {
                principal: principal.clone(),
                client_id: client_id.to_owned(),
                applied,
                quotas: quota_types.map(|one| find_quota(clients, one, user, client_id)),
                request: None,
                muted_until: context.now,
            }
        };
        let entry = self.connections.entry(context.connection);
        let known = entry.or_insert_with(look_up);
        if (known.applied, &known.principal, &*known.client_id) != (applied, principal, client_id) {
            *known = look_up();
        }
        known.request = Some(MeteredRequest {
            api: context.api,
            version: context.version,
            bytes,
            throttle_time_ms: None,
        });
    }

    /// Exempts a connection's current request, because it is part of replication.
    pub fn exempt_request(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.request = None;
        }
    }

    /// The most that a connection's fetch may ask for. More would be throttled however long the consumer waits.
    pub fn max_fetch_bytes(&self, id: ConnectionId) -> Option<usize> {
        let connection = self.connections.get(&id)?;
        connection.request?;
        let applied = connection.quotas[QuotaType::Fetch as usize].as_ref()?;
        let window_s = self.rates.window.shortest_ms() as f64 / 1_000.0;
        Some((applied.quota.value * window_s) as usize)
    }

    /// Charges a fetch that has found `record_bytes`. Returns whether it is throttled: its records then do not count, and must
    /// not be sent.
    pub fn charge_fetch(&mut self, now: Time, id: ConnectionId, record_bytes: usize) -> bool {
        let is_throttled = self.charge_delivered_records(now, id, record_bytes);
        if is_throttled
            && let Some(connection) = self.connections.get(&id)
            && let Some(applied) = &connection.quotas[QuotaType::Fetch as usize]
        {
            self.rates.charge(now, applied, -(record_bytes as f64));
        }
        is_throttled
    }

    /// Charges a fetch whose records are sent in any case, as those that a share fetch has locked. Returns whether it is
    /// throttled.
    pub fn charge_delivered_records(
        &mut self,
        now: Time,
        id: ConnectionId,
        record_bytes: usize,
    ) -> bool {
        let Some(connection) = self.connections.get_mut(&id) else {
            return false;
        };
        let Some(request) = connection.request else {
            return false;
        };
        let charges = [
            (QuotaType::Fetch, Some(record_bytes as f64)),
            (QuotaType::Request, Some(request.percent(record_bytes))),
        ];
        let throttle_time_ms = connection.charge(now, charges, &mut self.rates, &mut self.reports);
        connection.request = Some(MeteredRequest {
            throttle_time_ms: Some(throttle_time_ms),
            ..request
        });
        throttle_time_ms > 0
    }

    /// Charges the requests that the pending effects finish, and writes throttle times into their responses. Call it at the end
    /// of every input.
    pub fn throttle_responses(&mut self, node: &mut BrokerNode, now: Time) {
        if self.connections.is_empty() {
            return;
        }
        for effect in &mut node.effects {
            match effect {
                BrokerEffect::Reply { to, parts } => self.charge_request(now, *to, Some(parts)),
                BrokerEffect::NoReply { to } => self.charge_request(now, *to, None),
                _ => {}
            }
        }
        if self.rates.is_limit_reached && !self.rates.is_limit_reported {
            self.rates.is_limit_reported = true;
            node.emit_event(EventKind::LimitReached {
                what: "clients whose rates are measured for quotas".to_owned(),
                limit: MAX_RATES as u64,
            });
        }
    }

    fn charge_request(&mut self, now: Time, id: ConnectionId, response: Option<&mut Vec<Bytes>>) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let Some(request) = connection.request.take() else {
            return;
        };
        let throttle_time_ms = request.throttle_time_ms.unwrap_or_else(|| {
            let produced = (request.api == ApiKey::Produce).then_some(request.bytes as f64);
            // As in Kafka, a produce with acks=0 is exempt from the request quota.
            let parts = response.as_deref();
            let percent = parts.map(|parts| request.percent(parts.iter().map(Bytes::len).sum()));
            let charges = [
                (QuotaType::Produce, produced),
                (QuotaType::Request, percent),
            ];
            connection.charge(now, charges, &mut self.rates, &mut self.reports)
        });
        if throttle_time_ms > 0
            && let Some(parts) = response
            && let Some(frame) =
                with_throttle_time(request.api, request.version, parts, throttle_time_ms)
        {
            *parts = vec![frame];
        }
    }

    pub fn forget_connection(&mut self, id: ConnectionId) {
        self.connections.remove(&id);
    }

    /// Drops the state that no longer affects any request.
    pub fn expire_idle_state(&mut self, now: Time) {
        let window = self.rates.window;
        let rates = &mut self.rates.by_key;
        rates.retain(|_, rate| !rate.is_expired(window, now.as_ms()));
        self.connections
            .retain(|_, connection| connection.request.is_some() || connection.muted_until > now);
    }
}

impl MeteredConnection {
    /// Records the amounts, and mutes the connection for the longest of their throttle times, which it returns.
    fn charge(
        &mut self,
        now: Time,
        charges: [(QuotaType, Option<f64>); 2],
        rates: &mut QuotaRates,
        reports: &mut QuotaReports,
    ) -> i32 {
        let throttles = charges.into_iter().filter_map(|(quota_type, amount)| {
            let applied = self.quotas[quota_type as usize].as_ref()?;
            let limit_ms = match quota_type {
                // Kafka limits this one, so that one slow request cannot lock a client out for long (KIP-124).
                QuotaType::Request => rates.window.sample_ms,
                QuotaType::Produce | QuotaType::Fetch => i64::MAX,
            };
            Some((rates.charge(now, applied, amount?).min(limit_ms), applied))
        });
        let longest = throttles.max_by_key(|(ms, _)| *ms);
        let Some((ms, applied)) = longest.filter(|(ms, _)| *ms > 0) else {
            return 0;
        };
        let ms = i32::try_from(ms).unwrap_or(i32::MAX);
        let client = (&self.principal, self.client_id.as_str());
        reports.record_throttle(now, client, &applied.quota, ms.unsigned_abs().into());
        self.muted_until = now.plus_ms(ms.into());
        ms
    }
}

impl MeteredRequest {
    /// Its modelled time, in percent of a second.
    fn percent(self, response_bytes: usize) -> f64 {
        let bytes = (self.bytes + response_bytes) as f64;
        (REQUEST_BASE_COST_NS + bytes * REQUEST_BYTE_COST_NS) / NS_PER_PERCENT
    }
}

impl QuotaRates {
    /// Records an amount, and returns the throttle time that the rate then calls for.
    fn charge(&mut self, now: Time, applied: &AppliedQuota, amount: f64) -> i64 {
        let (window, now_ms) = (self.window, now.as_ms());
        let record = |rate: &mut SampledRate| {
            rate.record(window, now_ms, amount);
            rate.throttle_time_ms(window, now_ms, applied.quota.value)
        };
        if let Some(rate) = self.by_key.get_mut(&applied.rate_key) {
            return record(rate);
        }
        if self.by_key.len() >= MAX_RATES {
            self.is_limit_reached = true;
            let rates = self.by_key.iter();
            let stalest = rates.min_by_key(|(_, rate)| rate.last_recorded_ms());
            if let Some(key) = stalest.map(|(key, _)| key.clone()) {
                self.by_key.remove(&key);
            }
        }
        record(self.by_key.entry(applied.rate_key.clone()).or_default())
    }
}

/// Kafka never throttles logins or the requests with which brokers run the cluster.
fn is_exempt(context: &RequestContext) -> bool {
    context.principal == KafkaPrincipal::Internal
        || context.route == ApiRoute::PeersOnly
        || matches!(
            context.api,
            ApiKey::SaslHandshake | ApiKey::SaslAuthenticate | ApiKey::WriteTxnMarkers
        )
}
