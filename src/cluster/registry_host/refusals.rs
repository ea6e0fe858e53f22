//! Records which requests of applications the registry refuses.
//!
//! The registry's thread reports each refusal and the first success after it. The cluster's thread, which has the clock,
//! keeps the list.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Instant;

use klar_base::ids::Time;
use klar_model::{ClientProcess, RefusalKind, RegistryRefusal};
use klar_registry::{RestRequest, RestResponse, schema_use};

use crate::client_processes::{THROTTLE_FACTOR, processes_of};

/// A further refusal replaces the one that was seen longest ago.
const MAX_REGISTRY_REFUSALS: usize = 64;

#[derive(Default)]
pub struct RefusalWatcher {
    /// The hosts and resources whose last request was refused.
    refused: VecDeque<(String, String)>,
    next_lookup: Option<Instant>,
}

impl RefusalWatcher {
    /// What to report, without its times. Call it before the response is sent, while the connection is still open.
    pub fn observe(
        &mut self,
        request: &RestRequest,
        response: &RestResponse,
    ) -> Option<RegistryRefusal> {
        let ends = request
            .application
            .filter(|_| response.status != 200 || !self.refused.is_empty())?;
        let mut report = schema_use(request, response)?;
        report.host = ends.0.ip().to_canonical().to_string();

        let key = (report.host.clone(), report.resource.clone());
        let was_refused = self.refused.contains(&key);
        self.refused.retain(|known| *known != key);
        if report.has_succeeded_since {
            return was_refused.then_some(report);
        }

        self.refused.push_front(key);
        self.refused.truncate(MAX_REGISTRY_REFUSALS);
        report.process = self.find_process(ends);
        Some(report)
    }

    fn find_process(&mut self, ends: (SocketAddr, SocketAddr)) -> Option<ClientProcess> {
        let began = Instant::now();
        if self.next_lookup.is_some_and(|next| began < next) {
            return None;
        }

        let found = processes_of(&[ends]).pop();
        self.next_lookup = Some(Instant::now() + began.elapsed() * THROTTLE_FACTOR);
        found.map(|(process, _)| process)
    }
}

/// Keeps one entry for each host and resource.
pub fn record(list: &mut Vec<RegistryRefusal>, now: Time, mut report: RegistryRefusal) {
    let position = list
        .iter()
        .position(|known| known.host == report.host && known.resource == report.resource);
    let earlier = position.map(|position| list.remove(position));
    if report.has_succeeded_since {
        let earlier = earlier.filter(|earlier| earlier.refusal.kind != RefusalKind::NotRegistered);
        list.extend(earlier.map(|earlier| RegistryRefusal {
            has_succeeded_since: true,
            ..earlier
        }));
        return;
    }

    (report.refusal.first, report.refusal.last) = (now, now);
    if let Some(earlier) = earlier {
        report.process = report.process.or(earlier.process.clone());
        let is_recent = now.since_us(earlier.refusal.last) <= earlier.refusal.kind.max_pause_us();
        if earlier.refusal.is_like(&report.refusal) {
            report.refusal.continue_from(&earlier.refusal);
        } else if is_recent && earlier.refusal.kind < report.refusal.kind {
            // A client may look its schema up before each attempt to register it.
            report = earlier;
        }
    }

    if list.len() == MAX_REGISTRY_REFUSALS {
        list.remove(0);
    }
    list.push(report);
}

#[cfg(test)]
mod tests {
    use klar_registry::RestError;

    use super::*;

    /// The errors that are left after these requests, with their counts.
    fn recorded(requests: &[(&str, &str, u32)]) -> Vec<(String, u64)> {
        let (mut watcher, mut list) = (RefusalWatcher::default(), Vec::new());
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        for &(method, target, code) in requests {
            let request = RestRequest {
                method: method.into(),
                target: target.into(),
                body: Default::default(),
                application: Some((address, address)),
            };
            if let Some(report) = watcher.observe(&request, &RestError::new(code, "Why.").into()) {
                record(&mut list, Time(1), report);
            }
        }
        list.retain(|entry| !entry.has_succeeded_since);
        list.into_iter()
            .map(|entry| (entry.refusal.error, entry.refusal.count))
            .collect()
    }

    #[test]
    fn a_refusal_stays_until_the_subject_is_used_with_success() {
        let lookup = ("POST", "/subjects/a-value?deleted=false", 40401);
        let register = |code| ("POST", "/subjects/a-value/versions", code);

        assert_eq!(recorded(&[lookup]), [("error 40401".into(), 1)]);
        assert_eq!(recorded(&[register(401)]), [("error 401".into(), 1)]);
        assert_eq!(recorded(&[lookup, register(200)]), []);
        assert_eq!(
            recorded(&[lookup, register(40901), lookup, register(40901)]),
            [("error 40901".into(), 2)]
        );
        assert_eq!(recorded(&[register(40901), register(200)]), []);
        assert_eq!(recorded(&[("GET", "/config/a-value", 40408)]), []);
    }
}
