//! A broker's authorizer: its settings, and its record of what clients were denied and allowed.
//!
//! The ACLs are metadata, and `authorization/` checks requests against them. The record is kept in memory only.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_model::{
    AccessDenial, AclAction, AuthorizerSettings, EventKind, MAX_DENIALS, PrincipalUsage, one_line,
};
use klar_state::metadata::decide::MAX_ACL_FIELD_BYTES;
use klar_state::metadata::{ClientAccess, MetadataImage};

use crate::event_rate::EventRateLimiter;
use crate::node::BrokerNode;
use crate::principal::KafkaPrincipal;
use crate::request::RequestContext;

/// How many principals have their allowed actions recorded.
const MAX_PRINCIPALS_WITH_USAGE: usize = 128;
/// How many allowed actions are recorded for one principal.
pub(crate) const MAX_ACTIONS_PER_PRINCIPAL: usize = 2_000;

#[derive(Debug, Default)]
pub(crate) struct BrokerAuthorizer {
    /// `None` while it is off.
    pub settings: Option<AuthorizerSettings>,
    pub configured_super_users: Vec<String>,
    /// The newest first.
    pub denials: Arc<Vec<AccessDenial>>,
    pub usage: Arc<BTreeMap<String, PrincipalUsage>>,
    denial_events: EventRateLimiter,
    has_reported_principal_limit: bool,
}

impl BrokerAuthorizer {
    pub fn new(settings: Option<AuthorizerSettings>) -> BrokerAuthorizer {
        BrokerAuthorizer {
            configured_super_users: settings
                .iter()
                .flat_map(|settings| settings.super_users.clone())
                .collect(),
            settings,
            ..BrokerAuthorizer::default()
        }
    }

    /// What the sender of a request may do; `None` if ACLs do not apply to it.
    pub fn access_of(
        &self,
        image: &MetadataImage,
        context: &RequestContext,
    ) -> Option<ClientAccess> {
        let settings = self.settings.as_ref()?;
        (context.principal != KafkaPrincipal::Internal).then(|| {
            let principal = context.principal.to_string();
            ClientAccess::new(settings, image.acls(), principal, context.client_address)
        })
    }

    /// Records an action that a principal needed and was allowed.
    pub fn record_usage(&mut self, node: &mut BrokerNode, principal: &str, action: AclAction) {
        let known = self.usage.get(principal);
        if known.is_none() && self.usage.len() >= MAX_PRINCIPALS_WITH_USAGE {
            if !std::mem::replace(&mut self.has_reported_principal_limit, true) {
                node.emit_event(EventKind::LimitReached {
                    what: "principals for which ACLs can be suggested".to_owned(),
                    limit: MAX_PRINCIPALS_WITH_USAGE as u64,
                });
            }
            return;
        }
        let fits = action.resource_name.len() <= MAX_ACL_FIELD_BYTES
            && known.is_none_or(|usage| usage.actions.len() < MAX_ACTIONS_PER_PRINCIPAL);
        if known.is_some_and(|usage| usage.actions.contains(&action) || usage.is_truncated && !fits)
        {
            return;
        }
        let usage = Arc::make_mut(&mut self.usage).entry(principal.to_owned());
        let usage = usage.or_default();
        if fits {
            usage.actions.insert(action);
        } else {
            usage.is_truncated = true;
        }
    }

    /// Counts a denial, and emits an event if it is not among the recent ones.
    pub fn record_denial(&mut self, node: &mut BrokerNode, mut denial: AccessDenial) {
        let name = &mut denial.action.resource_name;
        let mut ends = (0..=MAX_ACL_FIELD_BYTES).rev();
        if name.len() > MAX_ACL_FIELD_BYTES {
            *name = name[..ends.find(|end| name.is_char_boundary(*end)).unwrap_or(0)].to_owned();
        }
        let denials = Arc::make_mut(&mut self.denials);
        let is_same = |known: &AccessDenial| {
            known.action == denial.action && known.principal == denial.principal
        };
        if let Some(position) = denials.iter().position(is_same) {
            denial.count += denials.remove(position).count;
        } else if self.denial_events.admit(denial.time, "").is_some() {
            node.emit_event(EventKind::AccessDenied {
                principal: one_line(&denial.principal).into_owned(),
                action: AclAction {
                    resource_name: one_line(&denial.action.resource_name).into_owned(),
                    ..denial.action
                },
                cause: denial.cause.clone(),
            });
        }
        denials.truncate(MAX_DENIALS - 1);
        denials.insert(0, denial);
    }
}
