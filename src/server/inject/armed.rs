//! Rules with their counters, and the check that every request passes while one is armed.
//!
//! A request is compared by its API key first, then by its header. Its body is decoded only if a rule needs it, and only
//! once. A frame that cannot be decoded that far is no match, so the broker deals with it as usual.

use std::cell::LazyCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use klar_base::ids::{BrokerId, Time};
use klar_model::{
    Failure, InjectedFault, InjectionHit, InjectionRule, InjectionSnapshot, RequestOrigin,
};
use klar_protocol::ApiKey;

use crate::error_spec::{ApiErrors, ErrorLevel};
use crate::matching::{ErrorMatch, ResourceMatcher};
use crate::message::RequestFrame;
use crate::resolve::{CheckedFault, CheckedRule, check_rule};
use crate::resources::TopicNameLookup;
use crate::split::{ErrorResponseBuilder, end_fetch_session};

/// A request as it arrives at a broker.
pub struct IncomingRequest<'a> {
    pub now: Time,
    pub broker: BrokerId,
    pub origin: RequestOrigin,
    /// The frame without its length prefix.
    pub frame: &'a Bytes,
    pub topic_names: TopicNameLookup<'a>,
}

/// What the runtime does with a request that was hit.
#[derive(Debug)]
pub enum FaultAction {
    /// Waits, then handles the request as usual.
    Delay { delay_ms: u64 },
    /// Closes the connection.
    Disconnect,
    /// Handles the request, then closes the connection.
    DropResponse,
    /// Handles the request, then waits until the client closes the connection.
    WithholdResponse,
    /// Passes `remaining_request` to the broker, if there is one, and responds with [`ErrorResponseBuilder::build`].
    Fail {
        /// A frame without its length prefix: the whole request, or the part that the error does not concern.
        remaining_request: Option<Bytes>,
        response: ErrorResponseBuilder,
    },
}

/// A checked rule with its counters. All brokers share it.
#[derive(Debug)]
pub struct ArmedRule {
    id: u64,
    checked: CheckedRule,
    added_at: Time,
    seed: u64,
    matches: AtomicU64,
    hits: AtomicU64,
}

impl ArmedRule {
    /// `seed` decides which matches a rule with a probability hits.
    ///
    /// # Errors
    /// As [`resolve_rule`](crate::resolve_rule).
    pub fn new(id: u64, rule: &InjectionRule, now: Time, seed: u64) -> Result<ArmedRule, Failure> {
        Ok(ArmedRule {
            id,
            checked: check_rule(rule)?,
            added_at: now,
            seed,
            matches: AtomicU64::new(0),
            hits: AtomicU64::new(0),
        })
    }

    pub fn snapshot(&self, now: Time) -> InjectionSnapshot {
        let mut snapshot =
            InjectionSnapshot::new(self.id, self.checked.rule.clone(), self.added_at);
        snapshot.preset = self.checked.preset.map(str::to_owned);
        // A hit is counted after its match, so this order never shows more hits than matches.
        snapshot.hits = self.hits.load(Ordering::Acquire);
        snapshot.matches = self.matches.load(Ordering::Relaxed);
        snapshot.is_armed = self.is_armed(snapshot.hits, now);
        snapshot
    }

    /// When the rule's time is over, if it has a duration.
    pub fn expires_at(&self) -> Option<Time> {
        let duration_ms = self.checked.rule.schedule.duration_ms?;
        Some(self.added_at.plus_us(duration_ms.saturating_mul(1_000)))
    }

    fn is_armed(&self, hits: u64, now: Time) -> bool {
        let max_hits = self.checked.rule.schedule.max_hits();
        max_hits.is_none_or(|max| hits < max) && self.expires_at().is_none_or(|end| now < end)
    }

    /// The API's row, if the rule is armed for this API on this broker.
    fn selected_api(&self, request: &IncomingRequest<'_>) -> Option<&'static ApiErrors> {
        let key = i16::from_be_bytes(*request.frame.first_chunk()?);
        let mut apis = self.checked.apis.iter();
        let row = apis.find(|row| row.api as i16 == key)?;
        let selector = &self.checked.rule.selector;
        let is_selected = selector.broker.is_none_or(|id| id == request.broker)
            && (selector.client.is_some() || !request.origin.is_internal())
            && self.is_armed(self.hits.load(Ordering::Relaxed), request.now);
        is_selected.then_some(*row)
    }

    fn selects_client(&self, frame: &RequestFrame<'_>) -> bool {
        let client_id = frame.header.client_id.as_deref().unwrap_or_default();
        let selected = self.checked.rule.selector.client.as_deref();
        selected.is_none_or(|selected| selected == client_id)
    }

    /// Whether the rule can match a Fetch only by the partitions that it names.
    fn needs_named_partitions(&self, fetch: &ApiErrors) -> bool {
        let selector = &self.checked.rule.selector;
        match self.checked.fault {
            // The top-level errors of a Fetch are those of its session.
            CheckedFault::Error(error) => {
                let group = fetch.group_of(error);
                group.is_some_and(|group| group.level != ErrorLevel::Top)
            }
            _ => selector.topic.is_some() || selector.partition.is_some(),
        }
    }

    /// Counts a match, and returns whether it is a hit.
    fn count_match(&self) -> bool {
        let schedule = &self.checked.rule.schedule;
        let number = self.matches.fetch_add(1, Ordering::Relaxed) + 1;
        let Some(since_first) = number.checked_sub(schedule.nth.unwrap_or(1)) else {
            return false;
        };
        let max_hits = schedule.max_hits().unwrap_or(u64::MAX);
        // The number of the match decides, so that a later match on another thread cannot take its hit.
        let is_due = match schedule.probability {
            Some(probability) => unit_hash(self.seed, number) < probability,
            None => since_first < max_hits,
        };
        let count_hit = |hits: u64| (hits < max_hits).then(|| hits + 1);
        is_due
            && (self.hits)
                .try_update(Ordering::Release, Ordering::Relaxed, count_hit)
                .is_ok()
    }

    fn hit(&self, fault: InjectedFault, is_work_done: bool) -> InjectionHit {
        InjectionHit {
            rule: self.id,
            fault,
            is_work_done,
        }
    }
}

/// A number from 0 up to but not including 1: the output of SplitMix64 at this position.
fn unit_hash(seed: u64, position: u64) -> f64 {
    let mut bits = seed.wrapping_add(position.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    ((bits ^ (bits >> 31)) >> 11) as f64 / (1_u64 << 53) as f64
}

/// The rules of a cluster, oldest first.
#[derive(Debug, Clone, Default)]
pub struct ArmedRules(pub Vec<Arc<ArmedRule>>);

impl ArmedRules {
    /// The frame that the broker should get instead of a Fetch with a session, if an armed rule depends on its partitions.
    ///
    /// An incremental Fetch names only the partitions that changed, so an idle consumer would never match. Without a
    /// session, each of its requests names all of them. This is no hit, and [`FaultAction::Fail`] does not need it.
    pub fn without_fetch_session(&self, request: &IncomingRequest<'_>) -> Option<Bytes> {
        let frame = LazyCell::new(|| RequestFrame::parse(request.frame));
        self.0.iter().find(|armed| {
            let row = armed.selected_api(request);
            row.is_some_and(|row| row.api == ApiKey::Fetch && armed.needs_named_partitions(row))
                && (frame.as_ref()).is_some_and(|frame| armed.selects_client(frame))
        })?;
        let frame = frame.as_ref()?;
        let mut body = frame.decode_body()?;
        let epoch = body.int("session_epoch").filter(|epoch| *epoch >= 0)?;
        // An incremental request must not wait for a part of its partitions while the others have records.
        end_fetch_session(&mut body, epoch > 0);
        frame.with_body(&body)
    }

    /// Counts a match for every rule that selects the request, up to the first rule that hits it.
    pub fn check(&self, request: &IncomingRequest<'_>) -> Option<(InjectionHit, FaultAction)> {
        let frame = LazyCell::new(|| RequestFrame::parse(request.frame));
        let body = LazyCell::new(|| frame.as_ref()?.decode_body());
        self.0.iter().find_map(|armed| {
            let row = armed.selected_api(request)?;
            let frame = frame.as_ref().filter(|frame| armed.selects_client(frame))?;
            let rule = &armed.checked.rule;
            let mut matcher = ResourceMatcher::new(&rule.selector, request.topic_names);
            let action = match armed.checked.fault {
                CheckedFault::Error(error) => {
                    let (body, version) = (body.as_ref()?, frame.header.api_version);
                    let found = ErrorMatch::find(row, error, version, body, &mut matcher)?;
                    let (remaining_request, response) =
                        armed.count_match().then(|| found.split(frame, body))??;
                    let fault = InjectedFault::Error(found.error.name().to_owned());
                    let action = FaultAction::Fail {
                        remaining_request,
                        response,
                    };
                    return Some((armed.hit(fault, found.is_work_done), action));
                }
                CheckedFault::Delay(delay_ms) => FaultAction::Delay { delay_ms },
                CheckedFault::Disconnect => FaultAction::Disconnect,
                CheckedFault::DropResponse => FaultAction::DropResponse,
                CheckedFault::NoResponse => FaultAction::WithholdResponse,
            };
            let is_match = matcher.selects_everything()
                || !matcher.selected_owners(row.api, body.as_ref()?).is_empty();
            let is_work_done = !matches!(action, FaultAction::Disconnect);
            (is_match && armed.count_match())
                .then(|| (armed.hit(rule.fault.clone(), is_work_done), action))
        })
    }
}
