//! Makes an injection rule from a traced request.

use klar_inject::{api_by_name, possible_errors, resolve_rule};
use klar_model::{InjectedFault, InjectionRule, RequestEnding, TracedRequest};

/// A rule that makes the client's next request of this kind fail once: as this one did, if that can be injected, and
/// otherwise with the API's most common error or a lost response.
pub fn rule_like(request: &TracedRequest) -> InjectionRule {
    let injected = request.injection.as_ref().map(|hit| hit.fault.clone());
    let errors = request.errors.iter();
    let errors = errors.map(|error| InjectedFault::Error(error.name.clone()));
    let is_closed = matches!(request.ending, RequestEnding::ClosedByBroker { .. });
    let possible = api_by_name(&request.api).map_or_else(|_| Vec::new(), possible_errors);
    let most_common = possible.first();
    let faults = (injected.into_iter().chain(errors))
        .chain(is_closed.then_some(InjectedFault::Disconnect))
        .chain(most_common.map(|possible| InjectedFault::Error(possible.error.name().into())));
    let mut rules = faults.map(|fault| rule_with(fault, request));
    let valid = rules.find(|rule| resolve_rule(rule).is_ok());
    valid.unwrap_or_else(|| rule_with(InjectedFault::DropResponse, request))
}

fn rule_with(fault: InjectedFault, request: &TracedRequest) -> InjectionRule {
    // A name that was shortened or escaped for the row would match no request.
    let literal = |name: &&String| !name.is_empty() && !name.contains(['\\', '…']);
    let failed = (request.partitions.first()).filter(|partition| partition.error.is_some());
    let only_topic = request.topics.first().filter(|_| request.topics.len() == 1);
    let topic = failed.map(|partition| &partition.topic).or(only_topic);
    let mut rule = InjectionRule::new(fault).api(&request.api).times(1);
    rule.selector.client = Some(&request.client_id).filter(literal).cloned();
    let broad = rule.clone();
    rule.selector.topic = topic.filter(literal).cloned();
    rule.selector.group = request.group.as_ref().filter(literal).cloned();
    // The row also lists topics that only the response names, and a rule cannot select by those.
    if resolve_rule(&rule).is_ok() {
        rule
    } else {
        broad
    }
}
