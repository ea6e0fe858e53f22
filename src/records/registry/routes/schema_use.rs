//! Tells the requests without which a serializer or deserializer cannot work from those that only look around.

use klar_model::{RefusalKind, RegistryRefusal, RequestRefusal, one_line};
use serde_json::Value;

use super::context::without_context;
use super::find_route;
use crate::rest::{RestRequest, RestResponse};

const MAX_TEXT_CHARS: usize = 512;

/// The outcome of a request that registers or fetches a schema, without its client and its times.
pub fn schema_use(request: &RestRequest, response: &RestResponse) -> Option<RegistryRefusal> {
    let shown = |text: &str| -> String { one_line(text).chars().take(MAX_TEXT_CHARS).collect() };
    let (pattern, _, parameters) =
        find_route(&request.method, request.target.split('?').next()?).ok()?;
    let name = shown(without_context(parameters.first()?));
    let noun = match (&*request.method, pattern) {
        ("POST", "subjects/*" | "subjects/*/versions") => "subject",
        // Consoles ask whether a topic's keys have a schema.
        ("GET", "subjects/*/versions/*") if !name.ends_with("-key") => "subject",
        ("GET", "schemas/ids/*" | "schemas/ids/*/schema" | "schemas/guids/*") => "schema",
        _ => return None,
    };
    let mut outcome = RegistryRefusal {
        resource: format!("{noun} {name}"),
        has_succeeded_since: response.status == 200,
        ..RegistryRefusal::default()
    };
    if outcome.has_succeeded_since {
        return Some(outcome);
    }

    let error: Value = serde_json::from_str(&response.body).ok()?;
    let topic = name.strip_suffix("-value").or(name.strip_suffix("-key"));
    outcome.refusal = RequestRefusal {
        api: "registry".to_owned(),
        topic: topic.map(str::to_owned),
        error: format!("error {}", error["error_code"]),
        explanation: shown(response.plain_message.as_deref()?),
        kind: match response.status {
            404 => RefusalKind::NotRegistered,
            500.. => RefusalKind::Retriable,
            _ => RefusalKind::Final,
        },
        count: 1,
        ..RequestRefusal::default()
    };
    Some(outcome)
}
