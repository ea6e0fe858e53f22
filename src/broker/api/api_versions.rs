//! ApiVersions (18): which APIs and versions this broker answers, and the cluster's features.
//!
//! The response header is always version 0, because a client reads it before it knows anything (KIP-511).
//! An unknown version is answered in version 0 with UNSUPPORTED_VERSION and the versions of ApiVersions itself.
//!
//! Differs from Apache Kafka: it advertises the feature levels that clients choose by, although klar does not answer
//! requests for share groups and streams groups.

use super::answered_apis;
use crate::request::{Answer, Answered, Asked};
use crate::state::Broker;
use klar_wire::apis::{self, Api};
use klar_wire::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use klar_wire::{ErrorCode, Reader};

/// First version that names the client's library.
const NAMES_SOFTWARE: i16 = 3;
/// Of a client that does not say which broker it expects.
const NO_NODE: i32 = -1;

pub(crate) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = ApiVersionsRequest::decode(reader, asked.version)?;
    let mut response = body(broker, asked.version);
    let cluster = request.cluster_id.as_ref();
    let is_meant = cluster.is_none_or(|cluster| *cluster == broker.node.config.cluster_id)
        && (request.node_id == NO_NODE || request.node_id == broker.node.config.id.0);
    if !is_meant {
        // The client's addresses are outdated: somebody else listens on them (KIP-1242).
        response = ApiVersionsResponse {
            error_code: asked.code(ErrorCode::RebootstrapRequired),
            ..ApiVersionsResponse::default()
        };
    } else if asked.version >= NAMES_SOFTWARE {
        let (name, version) = (
            &request.client_software_name,
            &request.client_software_version,
        );
        if !is_software_name(name) || !is_software_name(version) {
            response = ApiVersionsResponse {
                error_code: asked.code(ErrorCode::InvalidRequest),
                ..ApiVersionsResponse::default()
            };
        } else if let Some(connection) = broker.connections.get_mut(asked.connection) {
            connection.set_software(name, version);
        }
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// Answers a version this broker does not know.
pub(crate) fn answer_unknown_version(broker: &mut Broker, asked: &Asked) -> Answered {
    let response = body(broker, asked.version);
    let version = apis::api_versions_answer_version(asked.version);
    let parts = asked.reply(|writer| response.encode(writer, version))?;
    Ok(Answer::Reply(parts))
}

fn body(broker: &Broker, version: i16) -> ApiVersionsResponse {
    let answered = |api: &Api| answered_apis().any(|key| key == api.key);
    let epoch = broker.control.metadata_log.log().log_end().0;
    apis::api_versions(version, answered, epoch)
}

/// Kafka's rule: letters, digits, dots and dashes, not at either end.
fn is_software_name(name: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '-';
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    name.chars().all(inner) && edge(name.chars().next()) && edge(name.chars().next_back())
}

#[cfg(test)]
mod tests {
    use super::is_software_name;

    #[test]
    fn software_names_follow_kafkas_rule() {
        for good in ["librdkafka", "2.3.0", "apache-kafka-java", "a"] {
            assert!(is_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a.", "a b", "a_b", "ä"] {
            assert!(!is_software_name(bad), "{bad}");
        }
    }
}
