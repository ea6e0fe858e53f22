//! Terms about the protocol's requests.

use klar_model::TracedRequest;

use super::{ExampleContext, GlossaryEntry};
use crate::requests::duration_text;

/// The selected request, or else the newest listed one.
fn traced<'a>(context: &ExampleContext<'a>) -> Option<&'a TracedRequest> {
    let (_, page) = context.snapshot.traffic.as_ref()?.view.as_ref()?;
    let selected = page.selected.as_ref().map(|detail| &detail.summary);
    Some(selected.or(page.requests.last())?)
}

pub const ENTRIES: &[GlossaryEntry] = &[
    GlossaryEntry {
        term: "request",
        aliases: &["API version", "protocol message"],
        labels: &["request"],
        definition: [
            "A message from a client to a broker, named after its API, such as Produce or Fetch.",
            "Each API has numbered versions, and a client uses the newest one that both sides know.",
        ],
        example: |context| {
            let mut connections = context.snapshot.connections.iter();
            let used = connections.find(|one| !one.last_api.is_empty())?;
            Some(format!("{} last sent {}", used.client_id, used.last_api))
        },
    },
    GlossaryEntry {
        term: "correlation id",
        aliases: &["correlation_id"],
        labels: &["Correlation id"],
        definition: [
            "A number that the client gives each request, and that the broker repeats in the response.",
            "Clients print it in their logs, so it finds the request that a log line is about.",
        ],
        example: |context| {
            let TracedRequest {
                api,
                correlation_id,
                ..
            } = traced(context)?;
            Some(format!(
                "the {api} request has the correlation id {correlation_id}"
            ))
        },
    },
    GlossaryEntry {
        term: "request stages",
        aliases: &["request latency", "purgatory"],
        labels: &["stages", "took", "Took"],
        definition: [
            "Where a request spent its time in the broker: being read, in its handler, waiting, and \
             having its response written.",
            "A long wait is normal for a Fetch, which the broker holds until there are records or \
             fetch.max.wait.ms has passed.",
        ],
        example: |context| {
            let TracedRequest { api, stages, .. } = traced(context)?;
            let (total, wait) = (
                duration_text(stages.total_us()),
                duration_text(stages.wait_us),
            );
            Some(format!(
                "the {api} request took {total}, of which it waited {wait}"
            ))
        },
    },
];
