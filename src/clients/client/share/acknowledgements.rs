//! The records that a consumer holds from one leader, and their acknowledgements until a response decides them.
//!
//! Every acknowledgement that the caller queued ends in exactly one [`ShareEvent::Acknowledged`].

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use klar_base::ids::Offset;
use klar_model::AcknowledgeType;
use klar_protocol::ErrorCode;
use klar_protocol::messages::share_fetch::AcquiredRecords;

use super::acquired::range_of;
use super::events::{AcknowledgeOutcome, ShareDelivery, ShareEvent};
use super::membership::TopicIdPartition;
use crate::ClientError;

/// Acknowledgements in the order in which a request lists them, by partition and first offset.
pub(super) type AcknowledgementSet = BTreeMap<(TopicIdPartition, Offset), QueuedAcknowledgement>;

/// The first offset, the last offset and the type's code.
pub(super) type AcknowledgedRange = (Offset, Offset, i8);

pub(super) struct QueuedAcknowledgement {
    last: Offset,
    /// `None` is a gap.
    how: Option<AcknowledgeType>,
    /// `None` for offsets that the caller never got.
    delivery: Option<ShareDelivery>,
}

#[derive(Default)]
pub(super) struct HeldDeliveries {
    /// Each with whether a renewal is under way.
    held: BTreeMap<(TopicIdPartition, Offset), (ShareDelivery, bool)>,
    queued: VecDeque<((TopicIdPartition, Offset), QueuedAcknowledgement)>,
}

fn key_of(delivery: &ShareDelivery) -> (TopicIdPartition, Offset) {
    ((delivery.topic_id, delivery.partition), delivery.offset)
}

impl HeldDeliveries {
    pub fn held_count(&self) -> usize {
        self.held.len()
    }

    pub fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Whether a fetch of these partitions can carry everything that is queued. It cannot renew (KIP-1222), and it
    /// would add any other partition to the session.
    pub fn fit_into_fetch(&self, is_fetched: impl Fn(&TopicIdPartition) -> bool) -> bool {
        let mut queued = self.queued.iter();
        queued.all(|((partition, _), one)| !one.is_renewal() && is_fetched(partition))
    }

    pub fn hold(&mut self, delivery: ShareDelivery) {
        self.held.insert(key_of(&delivery), (delivery, false));
    }

    /// Forgets a delivery. Returns whether it was held.
    pub fn abandon(&mut self, delivery: &ShareDelivery) -> bool {
        self.renewal_flag(delivery).is_some() && self.held.remove(&key_of(delivery)).is_some()
    }

    fn renewal_flag(&mut self, delivery: &ShareDelivery) -> Option<&mut bool> {
        let (held, is_renewing) = self.held.get_mut(&key_of(delivery))?;
        (held.id == delivery.id).then_some(is_renewing)
    }

    /// Queues the caller's acknowledgement, unless the record is not held or is being renewed already.
    pub fn acknowledge(&mut self, delivery: &ShareDelivery, how: AcknowledgeType) -> bool {
        let is_allowed = if how == AcknowledgeType::Renew {
            let flag = self.renewal_flag(delivery);
            flag.is_some_and(|is_renewing| !std::mem::replace(is_renewing, true))
        } else {
            self.abandon(delivery)
        };
        if is_allowed {
            let acknowledgement = QueuedAcknowledgement {
                last: delivery.offset,
                how: Some(how),
                delivery: Some(delivery.clone()),
            };
            self.queued.push_back((key_of(delivery), acknowledgement));
        }
        is_allowed
    }

    /// Queues acknowledgements of offsets that the caller never got; `None` reports them as gaps.
    pub fn acknowledge_ranges(
        &mut self,
        partition: TopicIdPartition,
        ranges: &[(Offset, Offset)],
        how: Option<AcknowledgeType>,
    ) {
        for &(first, last) in ranges {
            let acknowledgement = QueuedAcknowledgement {
                last,
                how,
                delivery: None,
            };
            self.queued.push_back(((partition, first), acknowledgement));
        }
    }

    /// Takes what the next request carries. It may name an offset only once, so what follows a renewal stays queued.
    pub fn take_queued(&mut self) -> AcknowledgementSet {
        let mut taken = AcknowledgementSet::new();
        for (key, acknowledgement) in std::mem::take(&mut self.queued) {
            match taken.entry(key) {
                Entry::Vacant(free) => {
                    free.insert(acknowledgement);
                }
                Entry::Occupied(_) => self.queued.push_back((key, acknowledgement)),
            }
        }
        taken
    }

    /// Reports the outcome of each acknowledgement, which is the same for a whole partition.
    pub fn complete(
        &mut self,
        sent: impl IntoIterator<Item = ((TopicIdPartition, Offset), QueuedAcknowledgement)>,
        outcome_of: impl Fn(&TopicIdPartition) -> AcknowledgeOutcome,
        events: &mut VecDeque<ShareEvent>,
    ) {
        for ((partition, _), acknowledgement) in sent {
            let (Some(delivery), Some(how)) = (acknowledgement.delivery, acknowledgement.how)
            else {
                continue;
            };
            if let Some(is_renewing) = self.renewal_flag(&delivery) {
                *is_renewing = false;
            }
            events.push_back(ShareEvent::Acknowledged {
                delivery,
                how,
                outcome: outcome_of(&partition),
            });
        }
    }

    /// Ends the earlier deliveries of offsets that were acquired again. A broker cannot tell two deliveries to one
    /// member apart, so it would apply a queued acknowledgement to the new one.
    pub fn supersede(
        &mut self,
        partition: TopicIdPartition,
        ranges: &[AcquiredRecords],
        events: &mut VecDeque<ShareEvent>,
    ) {
        let why = "the lock had ended, and the record was delivered again";
        let is_stale = |key: &(TopicIdPartition, Offset)| {
            key.0 == partition && range_of(ranges, key.1).is_some()
        };
        let queued = std::mem::take(&mut self.queued).into_iter();
        let (stale, current): (VecDeque<_>, _) = queued.partition(|(key, _)| is_stale(key));
        self.queued = current;
        let code = ErrorCode::InvalidRecordState.code();
        let refused =
            |_: &_| AcknowledgeOutcome::Refused(ClientError::broker(code, Some(why.into())));
        self.complete(stale, refused, events);
        let held = self
            .held
            .range((partition, Offset::ZERO)..=(partition, Offset(i64::MAX)));
        let stale: Vec<_> = held.map(|(key, _)| *key).filter(is_stale).collect();
        let stale = stale.iter().filter_map(|key| self.held.remove(key));
        report_lost(stale, why, events);
    }

    /// Ends everything that is held or queued, because the session has ended.
    pub fn lose_all(&mut self, error: &ClientError, events: &mut VecDeque<ShareEvent>) {
        let queued = std::mem::take(&mut self.queued);
        let refused = |_: &_| AcknowledgeOutcome::Refused(error.clone());
        self.complete(queued, refused, events);
        let held = std::mem::take(&mut self.held);
        report_lost(held.into_values(), &error.to_string(), events);
    }
}

impl QueuedAcknowledgement {
    pub fn is_renewal(&self) -> bool {
        self.how == Some(AcknowledgeType::Renew)
    }
}

fn report_lost(
    held: impl Iterator<Item = (ShareDelivery, bool)>,
    why: &str,
    events: &mut VecDeque<ShareEvent>,
) {
    let deliveries: Vec<ShareDelivery> = held.map(|(delivery, _)| delivery).collect();
    if !deliveries.is_empty() {
        let why = why.to_owned();
        events.push_back(ShareEvent::Lost { deliveries, why });
    }
}

/// Joins consecutive offsets with the same type.
pub(super) fn ranges_by_partition(
    acknowledgements: &AcknowledgementSet,
) -> BTreeMap<TopicIdPartition, Vec<AcknowledgedRange>> {
    let mut partitions: BTreeMap<_, Vec<AcknowledgedRange>> = BTreeMap::new();
    for (&(partition, first), one) in acknowledgements {
        let code = one
            .how
            .map_or(AcknowledgeType::GAP_CODE, AcknowledgeType::code);
        let ranges = partitions.entry(partition).or_default();
        match ranges.last_mut() {
            Some((_, last, same)) if *last + 1 == first && *same == code => *last = one.last,
            _ => ranges.push((first, one.last, code)),
        }
    }
    partitions
}

/// Classifies a broker's response to an acknowledgement. Any error that can arise while the leader stores the new state
/// leaves the outcome unknown, because the share coordinator may have written it.
pub(super) fn outcome_of(code: i16, message: Option<String>) -> AcknowledgeOutcome {
    use ErrorCode as E;
    match E::from_code(code) {
        Some(E::None) => AcknowledgeOutcome::Confirmed,
        Some(
            E::InvalidRecordState
            | E::InvalidRequest
            | E::ShareSessionNotFound
            | E::InvalidShareSessionEpoch
            | E::TopicAuthorizationFailed
            | E::GroupAuthorizationFailed
            | E::UnsupportedVersion,
        ) => AcknowledgeOutcome::Refused(ClientError::broker(code, message)),
        _ => AcknowledgeOutcome::Unknown(ClientError::broker(code, message)),
    }
}
