//! Merges the brokers' users, ACLs and quotas, and what they have allowed, denied and throttled.
//!
//! Metadata comes from the broker that has applied the most of it. Denials, throttles and usage are combined over all
//! brokers and all their runs. A list that has not changed keeps its allocation, and so does the whole.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_model::{
    AccessDenial, MAX_DENIALS, MAX_THROTTLED_CLIENTS, PrincipalUsage, SecuritySnapshot,
    ThrottledClient,
};

use super::merge_topics::most_advanced;
use crate::brokers::member::BrokerView;

/// The most principals in the merged usage. Those of earlier runs are dropped first.
const MAX_MERGED_PRINCIPALS: usize = 10_000;
/// The most actions in the merged usage. Beyond it, a principal's usage is marked as truncated.
const MAX_MERGED_ACTIONS: usize = 200_000;

#[derive(Debug, Default)]
pub struct MergedSecurity {
    /// The denials, throttles and usage of the runs that have ended.
    past: Arc<SecuritySnapshot>,
    /// The last snapshot of each broker's last ended run. It is part of `past`, but the broker's view still has it.
    ended: BTreeMap<BrokerId, Arc<SecuritySnapshot>>,
    /// What `merged` was combined from.
    sources: Vec<Arc<SecuritySnapshot>>,
    merged: Arc<SecuritySnapshot>,
}

impl MergedSecurity {
    /// Keeps what a broker has recorded, because its next run starts with nothing.
    pub fn on_broker_stopped(&mut self, broker: BrokerId, views: &[BrokerView<'_>]) {
        let view = views.iter().find(|view| view.id == broker);
        let Some(last) = view.and_then(|view| self.current_run(view)) else {
            return;
        };
        let sources = [Arc::clone(&last), Arc::clone(&self.past)];
        self.past = Arc::new(SecuritySnapshot {
            denials: Arc::new(combine_denials(&sources)),
            throttled: Arc::new(combine_throttled(&sources)),
            usage: Arc::new(combine_usage(&sources)),
            ..SecuritySnapshot::default()
        });
        self.ended.insert(broker, last);
    }

    fn current_run(&self, view: &BrokerView<'_>) -> Option<Arc<SecuritySnapshot>> {
        let security = &view.snapshot?.security;
        let ended = self.ended.get(&view.id);
        let has_ended = ended.is_some_and(|ended| Arc::ptr_eq(ended, security));
        (!has_ended).then(|| Arc::clone(security))
    }

    pub fn merge(&mut self, views: &[BrokerView<'_>]) -> Arc<SecuritySnapshot> {
        let Some((_, newest)) = most_advanced(views) else {
            return Arc::clone(&self.merged);
        };
        let running = views.iter().filter_map(|view| self.current_run(view));
        let sources: Vec<_> = running.chain([Arc::clone(&self.past)]).collect();
        let (metadata, before) = (&newest.security, &self.merged);
        // Usage is large and rarely changes, while a denied client may change the denials in every snapshot.
        let usages = sources.iter().map(|source| &source.usage);
        let usage = if usages.eq(self.sources.iter().map(|source| &source.usage)) {
            Arc::clone(&before.usage)
        } else {
            reuse(&before.usage, Arc::new(combine_usage(&sources)))
        };
        let merged = SecuritySnapshot {
            authorizer: metadata.authorizer.clone(),
            acls: reuse(&before.acls, Arc::clone(&metadata.acls)),
            users: reuse(&before.users, Arc::clone(&metadata.users)),
            quotas: reuse(&before.quotas, Arc::clone(&metadata.quotas)),
            denials: reuse(&before.denials, Arc::new(combine_denials(&sources))),
            throttled: reuse(&before.throttled, Arc::new(combine_throttled(&sources))),
            usage,
            acls_error: None,
            users_error: None,
            quotas_error: None,
        };
        self.merged = reuse(before, Arc::new(merged));
        self.sources = sources;
        Arc::clone(&self.merged)
    }
}

fn reuse<T: PartialEq>(before: &Arc<T>, now: Arc<T>) -> Arc<T> {
    if Arc::ptr_eq(before, &now) || *before == now {
        Arc::clone(before)
    } else {
        now
    }
}

fn combine_denials(sources: &[Arc<SecuritySnapshot>]) -> Vec<AccessDenial> {
    let mut all: Vec<&AccessDenial> = sources.iter().flat_map(|s| s.denials.iter()).collect();
    all.sort_by_key(|denial| Reverse(denial.time));
    let mut combined = BTreeMap::new();
    for denial in all {
        combined
            .entry((&denial.principal, &denial.action))
            .and_modify(|newest: &mut AccessDenial| newest.count += denial.count)
            .or_insert_with(|| denial.clone());
    }
    let mut denials: Vec<AccessDenial> = combined.into_values().collect();
    denials.sort_by_key(|denial| Reverse(denial.time));
    denials.truncate(MAX_DENIALS);
    denials
}

fn combine_throttled(sources: &[Arc<SecuritySnapshot>]) -> Vec<ThrottledClient> {
    let mut all: Vec<&ThrottledClient> = sources.iter().flat_map(|s| s.throttled.iter()).collect();
    all.sort_by_key(|client| Reverse(client.time));
    let mut combined = BTreeMap::new();
    for client in all {
        let quota = (&client.quota.entity, &client.quota.key);
        combined
            .entry((&client.principal, &client.client_id, quota))
            .and_modify(|newest: &mut ThrottledClient| newest.total_ms += client.total_ms)
            .or_insert_with(|| client.clone());
    }
    let mut clients: Vec<ThrottledClient> = combined.into_values().collect();
    clients.sort_by_key(|client| Reverse(client.time));
    clients.truncate(MAX_THROTTLED_CLIENTS);
    clients
}

fn combine_usage(sources: &[Arc<SecuritySnapshot>]) -> BTreeMap<String, PrincipalUsage> {
    let mut combined: BTreeMap<String, PrincipalUsage> = BTreeMap::new();
    let mut actions = 0;
    for (principal, usage) in sources.iter().flat_map(|source| source.usage.iter()) {
        if combined.len() == MAX_MERGED_PRINCIPALS && !combined.contains_key(principal) {
            continue;
        }
        let known = combined.entry(principal.clone()).or_default();
        known.is_truncated |= usage.is_truncated;
        for action in &usage.actions {
            if actions < MAX_MERGED_ACTIONS {
                actions += usize::from(known.actions.insert(action.clone()));
            } else {
                known.is_truncated |= !known.actions.contains(action);
            }
        }
    }
    combined
}
