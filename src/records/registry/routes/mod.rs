//! The routes of the REST API, as a function from a request to a response and the records that it needs.
//!
//! A handler cannot change the state. `schemas` and `subjects` read, `register` adds versions, `delete` removes them,
//! and `settings` has config and mode.

mod context;
mod delete;
mod register;
pub(crate) mod schema_use;
mod schemas;
mod settings;
mod subjects;
mod submitted;

use klar_model::SchemaType;
use percent_encoding::percent_decode_str;
use serde_json::json;

use self::context::{RouteContext, RouteResult, without_context};
use crate::history::SchemaHistory;
use crate::parse_cache::ParseCache;
use crate::records::{EncodedRecord, RegistryRecord};
use crate::rest::{RestError, RestRequest, RestResponse};
use crate::state::RegistryState;

type RouteHandler = fn(&mut RouteContext<'_>) -> RouteResult;

/// The method, path and handler of every route. `*` stands for a parameter.
#[rustfmt::skip]
const ROUTES: &[(&str, &str, RouteHandler)] = &[
    ("GET", "", |_| Ok(json!({}).into())),
    ("GET", "contexts", |_| Ok(json!(["."]).into())),
    ("GET", "v1/metadata/id", cluster_ids),
    ("GET", "schemas", schemas::list),
    ("GET", "schemas/types", |_| Ok(json!(SchemaType::ALL).into())),
    ("GET", "schemas/ids/*", schemas::by_id),
    ("GET", "schemas/ids/*/schema", schemas::text_by_id),
    ("GET", "schemas/ids/*/subjects", schemas::subjects_of_id),
    ("GET", "schemas/ids/*/versions", schemas::versions_of_id),
    ("GET", "schemas/guids/*", schemas::by_guid),
    ("GET", "schemas/guids/*/ids", schemas::ids_of_guid),
    ("GET", "subjects", subjects::list),
    ("POST", "subjects/*", register::look_up),
    ("DELETE", "subjects/*", delete::subject),
    ("GET", "subjects/*/metadata", subjects::latest_with_metadata),
    ("GET", "subjects/*/versions", subjects::list_versions),
    ("POST", "subjects/*/versions", register::register),
    ("GET", "subjects/*/versions/*", subjects::version),
    ("DELETE", "subjects/*/versions/*", delete::version),
    ("GET", "subjects/*/versions/*/schema", subjects::version_text),
    ("GET", "subjects/*/versions/*/referencedby", subjects::referenced_by),
    ("POST", "compatibility/subjects/*/versions", register::test_against_subject),
    ("POST", "compatibility/subjects/*/versions/*", register::test_against_version),
    ("GET", "config", settings::get_config),
    ("PUT", "config", settings::put_config),
    ("DELETE", "config", settings::delete_config),
    ("GET", "config/*", settings::get_config),
    ("PUT", "config/*", settings::put_config),
    ("DELETE", "config/*", settings::delete_config),
    ("GET", "mode", settings::get_mode),
    ("PUT", "mode", settings::put_mode),
    ("DELETE", "mode", settings::delete_mode),
    ("GET", "mode/*", settings::get_mode),
    ("PUT", "mode/*", settings::put_mode),
    ("DELETE", "mode/*", settings::delete_mode),
];

/// The beginnings of the routes by which a deserializer reads a retired schema and its references.
const HISTORY_ROUTES: [&str; 3] = ["schemas/ids/*", "schemas/guids/*", "subjects/*/versions/*"];

/// Apicurio serves Confluent's API below this path, so Quarkus applications have it in their URL.
const APICURIO_PREFIX: [&str; 3] = ["apis", "ccompat", "v7"];

/// The segments of the longest route, with Apicurio's prefix and `/contexts/:.:` before it.
const MAX_PATH_SEGMENTS: usize = 10;

fn cluster_ids(context: &mut RouteContext<'_>) -> RouteResult {
    let clusters =
        json!({"kafka-cluster": context.cluster_id, "schema-registry-cluster": "schema-registry"});
    Ok(json!({"id": "", "scope": {"path": [], "clusters": clusters}}).into())
}

/// A schema registry as a state machine.
#[derive(Debug, Default)]
pub struct SchemaRegistry {
    state: RegistryState,
    history: SchemaHistory,
    cache: ParseCache,
    /// The id of the Kafka cluster that stores the records.
    cluster_id: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryDecision {
    /// It may be sent once the records are stored and applied.
    pub response: RestResponse,
    /// If only the first few get stored, the state is still valid, and repeating the request completes the change.
    pub records: Vec<EncodedRecord>,
}

impl SchemaRegistry {
    /// An empty registry for the Kafka cluster with this id.
    pub fn new(cluster_id: &str) -> SchemaRegistry {
        SchemaRegistry {
            cluster_id: cluster_id.to_owned(),
            ..SchemaRegistry::default()
        }
    }

    /// Continues the history of an earlier registry.
    pub fn with_history(self, history: SchemaHistory) -> SchemaRegistry {
        SchemaRegistry { history, ..self }
    }

    /// The history for the registry that follows this one.
    pub fn history(&self) -> SchemaHistory {
        // In a compacted log, a schema can come before its references, and could not be remembered then.
        let mut history = self.history.clone();
        for id in self.state.schemas.keys() {
            history.remember(&self.state, *id);
        }
        history
    }

    /// An empty registry for a new log, in which all ids so far are retired.
    pub fn for_new_log(&self) -> SchemaRegistry {
        let mut registry = self.emptied();
        registry.history.retire_all();
        registry
    }

    /// An empty registry for reading the same log again.
    pub fn emptied(&self) -> SchemaRegistry {
        SchemaRegistry::new(&self.cluster_id).with_history(self.history())
    }

    /// The highest id so far, even if its schema is deleted.
    pub fn max_id(&self) -> i32 {
        self.state.max_id
    }

    pub fn state(&self) -> &RegistryState {
        &self.state
    }

    /// Applies a record of `_schemas`. One that klar does not understand is skipped.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>) {
        let record = RegistryRecord::decode(key, value);
        let stored = match &record {
            Some(RegistryRecord::Schema(subject, number, Some(value))) => {
                Some((subject.clone(), *number, value.id))
            }
            _ => None,
        };

        if record.is_some_and(|record| self.state.apply(record)) {
            self.cache = ParseCache::default();
        }
        if let Some((subject, number, id)) = stored
            && self.state.version(&subject, number).is_some()
        {
            self.history.remember(&self.state, id);
            let guid = &self.state.schemas[&id].guid;
            self.history.versions.remember(subject, number, id, guid);
        }
    }

    /// Decides a request without changing the state. The decision holds until the next record is applied.
    pub fn decide(&mut self, request: &RestRequest) -> RegistryDecision {
        let (response, records) = match self.run_handler(request) {
            Ok(done) => done,
            Err(error) if request.application.is_none() => (error.plain().into(), Vec::new()),
            Err(error) => (error.into(), Vec::new()),
        };
        let records = records.into_iter().map(RegistryRecord::encode).collect();
        RegistryDecision { response, records }
    }

    fn run_handler(
        &mut self,
        request: &RestRequest,
    ) -> Result<(RestResponse, Vec<RegistryRecord>), RestError> {
        let target = request.target.as_str();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let (pattern, handler, mut parameters) = find_route(&request.method, path)?;
        if pattern.contains("subjects/*")
            && let Some(target) = self.state.alias_target(without_context(&parameters[0]))
        {
            parameters[0] = target.to_owned();
        }

        let mut context = RouteContext {
            state: &self.state,
            history: &self.history,
            reads_history: false,
            cache: &mut self.cache,
            cluster_id: &self.cluster_id,
            parameters: &parameters,
            query,
            body: &request.body,
            records: Vec::new(),
        };
        let error = match handler(&mut context) {
            Ok(response) => return Ok((response, context.records)),
            Err(error) => error,
        };

        let may_be_retired = matches!(&*request.method, "GET" | "HEAD")
            && HISTORY_ROUTES
                .iter()
                .any(|route| pattern.starts_with(route));
        if !may_be_retired {
            return Err(error);
        }
        let response = handler(&mut RouteContext {
            state: &self.history.state,
            reads_history: true,
            cache: &mut ParseCache::default(),
            ..context
        });
        Ok((response.or(Err(error))?, Vec::new()))
    }
}

/// Returns a route's pattern, its handler and its decoded parameters.
fn find_route(
    method: &str,
    path: &str,
) -> Result<(&'static str, RouteHandler, Vec<String>), RestError> {
    // Clients join their base URL and a path with one slash or with two.
    let segments = path.split('/').filter(|segment| !segment.is_empty());
    let mut segments: Vec<&str> = segments.take(MAX_PATH_SEGMENTS + 1).collect();
    if segments.starts_with(&APICURIO_PREFIX) {
        segments.drain(..APICURIO_PREFIX.len());
    }
    // A base URL may end with a context. Only the default one exists.
    if let ["contexts", name, _, ..] = segments[..]
        && percent_decode_str(name)
            .decode_utf8_lossy()
            .trim_matches(':')
            == "."
    {
        segments.drain(..2);
    }
    let mut routes = ROUTES.iter().filter(|(_, pattern, _)| {
        let pattern = pattern.split_terminator('/');
        pattern.clone().count() == segments.len()
            && (pattern.zip(&segments)).all(|(wanted, given)| wanted == "*" || wanted == *given)
    });
    let allowed: Vec<&str> = routes.clone().map(|(method, ..)| *method).collect();
    let wanted = if method == "HEAD" { "GET" } else { method };
    let Some((_, pattern, handler)) = routes.find(|(method, ..)| *method == wanted) else {
        return Err(match allowed.join(" and ").as_str() {
            "" => RestError::new(RestError::NO_ROUTE, format!("There is no route {path}.")),
            allowed => {
                let message = format!("{path} takes {allowed}, not {method}.");
                RestError::new(RestError::WRONG_METHOD, message)
            }
        });
    };
    let parameters = pattern.split('/').zip(segments);
    let parameters = parameters.filter(|(wanted, _)| *wanted == "*");
    let decoded = parameters.map(|(_, given)| percent_decode_str(given).decode_utf8());
    let decoded: Result<Vec<_>, _> = decoded.map(|text| text.map(String::from)).collect();
    let not_text = |_| RestError::new(RestError::BAD_REQUEST, "The path is not UTF-8.");
    Ok((pattern, *handler, decoded.map_err(not_text)?))
}
