//! What a client's box says while the client talks to a broker that cannot serve it.

use std::time::Duration;

use klar_diagnosis::faults::whole_seconds;
use klar_diagnosis::{StrandedCause, StrandedClient, StrandedRoute};
use klar_model::DEFAULT_REQUEST_TIMEOUT_MS;
use klar_query::format;

use crate::context::ViewContext;

const COUNTDOWN_REFRESH: Duration = Duration::from_millis(250);

/// The worst of a client's routes and, among equals, the one whose wait ends first.
pub fn most_urgent(routes: &[StrandedRoute]) -> Option<&StrandedRoute> {
    let urgency = |route: &&StrandedRoute| (route.cause, route.wait.map(|(_, until)| until));
    routes.iter().min_by_key(urgency)
}

/// The lines of the box, each in several wordings, the longest first.
pub fn lines(view: &ViewContext<'_>, route: &StrandedRoute) -> Vec<Vec<String>> {
    let (verb, short_verb, then) = match route.cause {
        StrandedCause::LosesWrites => ("still writes to", "writes to", "looks again"),
        StrandedCause::ReadsNothingNew => ("still asks", "asks", "looks again"),
        // What another client does when its request has timed out is unknown.
        _ if matches!(route.client, StrandedClient::Connection(_)) => {
            ("waits for", "waits for", "times out")
        }
        _ => ("waits for", "waits for", "gives up"),
    };
    let broker = route.broker;
    let mut lines = vec![vec![
        format!("{verb} broker {broker}"),
        format!("{short_verb} broker {broker}"),
        format!("{short_verb} {broker}"),
    ]];

    if let Some((_, until)) = route.wait {
        if view.present.is_none() && !view.snapshot.pace.paused {
            view.ctx.request_repaint_after(COUNTDOWN_REFRESH);
        }
        let left = whole_seconds(until.since_us(view.now));
        lines.push(vec![format!("{then} in {left}"), format!("{left} left")]);
    }
    lines
}

/// The route in sentences, for the tooltip and accessibility.
pub fn describe(view: &ViewContext<'_>, route: &StrandedRoute) -> String {
    let lines = lines(view, route);
    let phrases: Vec<&str> = lines.iter().map(|line| line[0].as_str()).collect();
    let mut sentences = vec![format!("It {}", phrases.join(" and "))];

    let broker = route.broker;
    if view.snapshot.is_cut_off_from_clients(broker) {
        sentences.push(format!("Its requests do not reach broker {broker}"));
    } else if route.is_replaced {
        sentences.push(format!(
            "Broker {broker} was replaced as the leader, but does not know it"
        ));
    }
    if let Some(ms) = route.short_timeout_ms {
        let [own, default] = [ms, DEFAULT_REQUEST_TIMEOUT_MS].map(format::signed);
        sentences.push(format!(
            "Its request.timeout.ms is {own}, and Kafka's default is {default}"
        ));
    }
    sentences.join(". ")
}
