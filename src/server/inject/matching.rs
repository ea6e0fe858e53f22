//! Whether a rule selects the body of a request, and which of its entries an error then fails.

use std::collections::BTreeSet;

use klar_model::RequestSelector;
use klar_protocol::{ApiKey, ErrorCode};

use crate::error_spec::{ApiErrors, ErrorLevel};
use crate::message::{MessageStruct, RequestFrame};
use crate::resources::{EntryScope, TopicNameLookup, TopicResolver};
use crate::share_fetch::fail_share_partitions;
use crate::split::{EntryPath, SplitRequest, message_entries, overwrite_results, reject_entries};

/// The part of a selector that concerns the body of a request.
pub(crate) struct ResourceMatcher<'a> {
    selector: &'a RequestSelector,
    topics: TopicResolver<'a>,
}

impl<'a> ResourceMatcher<'a> {
    pub fn new(selector: &'a RequestSelector, lookup: TopicNameLookup<'a>) -> ResourceMatcher<'a> {
        ResourceMatcher {
            selector,
            topics: TopicResolver::new(lookup),
        }
    }

    pub fn selects_everything(&self) -> bool {
        let selector = self.selector;
        let names = [&selector.topic, &selector.group, &selector.transactional_id];
        selector.partition.is_none() && names.iter().all(|name| name.is_none())
    }

    fn selects(&mut self, scope: &EntryScope<'_>) -> bool {
        let selector = self.selector;
        let agrees =
            |wanted: &Option<String>, named| wanted.is_none() || wanted.as_deref() == named;
        (selector.partition.is_none() || selector.partition == scope.partition)
            && agrees(&selector.group, scope.group)
            && agrees(&selector.transactional_id, scope.transactional_id)
            && (selector.topic.is_none() || selector.topic.as_deref() == self.topics.name(scope))
    }

    /// The groups and transactions of all that is selected. It is empty if nothing is.
    pub fn selected_owners<'b>(
        &mut self,
        api: ApiKey,
        body: &'b MessageStruct,
    ) -> BTreeSet<(Option<&'b str>, Option<&'b str>)> {
        let mut owners = BTreeSet::new();
        EntryScope::new(api).visit_all(body, &mut |scope| {
            if self.selects(&scope) {
                owners.insert(scope.owner());
            }
        });
        owners
    }
}

/// How an error applies to one request.
pub(crate) struct ErrorMatch {
    /// The error as this version of the API spells it.
    pub error: ErrorCode,
    pub is_work_done: bool,
    level: ErrorLevel,
    path: EntryPath,
    /// The error of each entry, in wire order.
    entry_errors: Vec<Option<ErrorCode>>,
}

impl ErrorMatch {
    /// Returns `None` if the error fits nothing that is selected.
    pub fn find(
        row: &ApiErrors,
        error: ErrorCode,
        version: i16,
        body: &MessageStruct,
        matcher: &mut ResourceMatcher<'_>,
    ) -> Option<ErrorMatch> {
        let group = row.group_of(error)?;
        let error = group.error_in_version(error, version)?;
        let owners = matcher.selected_owners(row.api, body);
        if owners.is_empty() {
            return None;
        }
        let path = row.entry_path(group.level, version);
        let entries = message_entries(row.api, body, &path.request);
        let entry_errors = entries.iter().map(|entry| {
            let has_selected_owner = owners.contains(&entry.scope.owner());
            let is_selected = match group.level {
                _ if path.request.is_empty() => true,
                ErrorLevel::Top | ErrorLevel::Group | ErrorLevel::EveryEntry => has_selected_owner,
                ErrorLevel::Entry
                | ErrorLevel::AtomicEntry
                | ErrorLevel::ListedPartitions
                | ErrorLevel::Acknowledgements
                | ErrorLevel::Acquisition => matcher.selects(&entry.scope),
            };
            if is_selected && group.condition.holds(body, entry) {
                return Some(error);
            }
            let is_abandoned = group.level == ErrorLevel::AtomicEntry && has_selected_owner;
            is_abandoned.then_some(ErrorCode::OperationNotAttempted)
        });
        let entry_errors: Vec<_> = entry_errors.collect();
        entry_errors.contains(&Some(error)).then_some(ErrorMatch {
            error,
            is_work_done: group.is_work_done,
            level: group.level,
            path,
            entry_errors,
        })
    }

    pub fn split(&self, request: &RequestFrame<'_>, body: &MessageStruct) -> Option<SplitRequest> {
        if request.header.api_key == ApiKey::ShareFetch && self.level != ErrorLevel::Top {
            let errors = &self.entry_errors;
            return fail_share_partitions(request, body.clone(), &self.path, self.level, errors);
        }
        if !self.is_work_done && self.level != ErrorLevel::ListedPartitions {
            return reject_entries(request, body.clone(), &self.path, &self.entry_errors);
        }
        let entries = message_entries(request.header.api_key, body, &self.path.request);
        let entries = entries.iter().zip(&self.entry_errors);
        let scopes = entries.filter_map(|(entry, error)| error.map(|_| entry.scope));
        Some(overwrite_results(request, &self.path, self.error, scopes))
    }
}
