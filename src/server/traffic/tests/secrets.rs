//! No credential or secret setting is stored or shown.

use bytes::Bytes;
use klar_model::{RequestOrigin, RequestSelection};
use klar_protocol::ApiKey;
use klar_protocol::messages::{
    alter_configs, alter_user_scram_credentials as scram, create_topics, describe_configs,
    envelope, fetch, fetch_snapshot, incremental_alter_configs, sasl_authenticate,
};
use klar_state::quorum::METADATA_TOPIC_ID;
use klar_traffic::{CapturedRequest, TrafficLog};

use crate::captures::{TestConnection, record_batch};
use crate::details::{detail_of, outline};
use crate::pages::{push, select};

const SECRET: &str = "hunter2-hunter2";
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

fn secret() -> Bytes {
    Bytes::from_static(SECRET.as_bytes())
}

fn client() -> TestConnection {
    TestConnection::new("admin", 1)
}

/// Whether the start of the secret is anywhere in the log or in a page, as text or as bytes.
fn is_revealed(captured: &CapturedRequest) -> bool {
    let log = &mut TrafficLog::default();
    let id = push(log, captured);
    let detail = select(log, &RequestSelection::Id(id)).unwrap();
    let everything = format!("{log:?}{detail:?}");
    let bytes = format!("{:?}", &SECRET.as_bytes()[..4]);
    everything.contains(&SECRET[..4]) || everything.contains(bytes.trim_matches(['[', ']']))
}

fn alter(resource_type: i8, names: &[&str], version: i16) -> CapturedRequest {
    use incremental_alter_configs::*;
    let config = |name: &&str| AlterableConfig {
        name: (*name).to_owned(),
        config_operation: 0,
        value: Some(SECRET.into()),
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type,
            resource_name: "1".into(),
            configs: names.iter().map(config).collect(),
        }],
        validate_only: false,
    };
    let response = IncrementalAlterConfigsResponse {
        responses: vec![AlterConfigsResourceResponse {
            error_code: 40,
            error_message: Some(format!("Invalid value {SECRET}")),
            ..Default::default()
        }],
        ..Default::default()
    };
    client().exchange(
        ApiKey::IncrementalAlterConfigs,
        version,
        &request,
        &response,
    )
}

fn forwarded(inner: &CapturedRequest) -> CapturedRequest {
    let request = envelope::EnvelopeRequest {
        request_data: inner.request.clone(),
        ..Default::default()
    };
    let response = envelope::EnvelopeResponse {
        response_data: (inner.response.as_ref())
            .map(|parts| Bytes::from(parts.concat()).slice(4..)),
        error_code: 0,
    };
    client().exchange(ApiKey::Envelope, 0, &request, &response)
}

fn credentials() -> Vec<CapturedRequest> {
    let login = sasl_authenticate::SaslAuthenticateRequest {
        auth_bytes: secret(),
    };
    let challenge = sasl_authenticate::SaslAuthenticateResponse {
        auth_bytes: secret(),
        ..Default::default()
    };
    let upsert = scram::AlterUserScramCredentialsRequest {
        upsertions: vec![scram::ScramCredentialUpsertion {
            salt: secret(),
            salted_password: secret(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let upserted = scram::AlterUserScramCredentialsResponse::default();
    let raw = |start: &[u8]| client().frames([start, SECRET.as_bytes()].concat().into(), None);
    vec![
        client().exchange(ApiKey::SaslAuthenticate, 0, &login, &challenge),
        client().exchange(ApiKey::SaslAuthenticate, 2, &login, &challenge),
        client().exchange(ApiKey::AlterUserScramCredentials, 0, &upsert, &upserted),
        raw(b""),
        raw(b"\0u\0"),
        raw(b"\0Alice\0"),
        // RenewDelegationToken, which klar does not know, and SaslAuthenticate in a future version.
        raw(b"\0\x27\0\x01\0\0\0\x05\0\x01c"),
        raw(b"\0\x24\0\x09\0\0\0\x05\0\x01c\0"),
    ]
}

fn settings() -> Vec<CapturedRequest> {
    let replace = alter_configs::AlterConfigsRequest {
        resources: vec![alter_configs::AlterConfigsResource {
            resource_type: BROKER,
            resource_name: "1".into(),
            configs: vec![alter_configs::AlterableConfig {
                name: "ssl.keystore.key".into(),
                value: Some(SECRET.into()),
            }],
        }],
        validate_only: false,
    };
    let replaced = alter_configs::AlterConfigsResponse::default();
    let create = create_topics::CreateTopicsRequest {
        topics: vec![create_topics::CreatableTopic {
            configs: vec![create_topics::CreatableTopicConfig {
                name: "tiered.Password".into(),
                value: Some(SECRET.into()),
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let created = create_topics::CreateTopicsResponse {
        topics: vec![create_topics::CreatableTopicResult {
            configs: Some(vec![create_topics::CreatableTopicConfigs {
                value: Some(SECRET.into()),
                is_sensitive: true,
                ..Default::default()
            }]),
            ..Default::default()
        }],
        ..Default::default()
    };
    vec![
        client().exchange(ApiKey::AlterConfigs, 2, &replace, &replaced),
        client().exchange(ApiKey::CreateTopics, 7, &create, &created),
        alter(BROKER, &["ssl.key.password"], 0),
        described(1),
    ]
}

fn described(settings: usize) -> CapturedRequest {
    use describe_configs::*;
    let setting = DescribeConfigsResourceResult {
        value: Some(SECRET.into()),
        is_sensitive: true,
        synonyms: vec![DescribeConfigsSynonym {
            value: Some(SECRET.into()),
            ..Default::default()
        }],
        ..Default::default()
    };
    let response = DescribeConfigsResponse {
        results: vec![DescribeConfigsResult {
            configs: vec![setting; settings],
            ..Default::default()
        }],
        ..Default::default()
    };
    client().exchange(
        ApiKey::DescribeConfigs,
        4,
        &DescribeConfigsRequest::default(),
        &response,
    )
}

#[test]
fn secrets_are_hidden_also_inside_an_envelope_and_in_malformed_frames() {
    for whole in credentials().into_iter().chain(settings()) {
        let once = forwarded(&whole);
        for captured in [&whole, &once, &forwarded(&once)] {
            assert!(!is_revealed(captured), "{:?}", detail_of(captured));
        }
        for mut captured in [whole, once] {
            let request = captured.request.clone();
            for length in 0..request.len() {
                captured.request = request.slice(..length);
                assert!(!is_revealed(&captured), "{:?}", detail_of(&captured));
            }
            captured.request = [&request, SECRET.as_bytes()].concat().into();
            assert!(!is_revealed(&captured), "{:?}", detail_of(&captured));
        }
    }
}

#[test]
fn a_setting_is_secret_by_its_type_or_if_it_is_unknown_by_its_name() {
    let table = [
        (BROKER, "sasl.jaas.config", true),
        (BROKER, "listener.name.a.plain.sasl.jaas.config", true),
        (BROKER, "my.plugin.setting", true),
        (BROKER, "ssl.keystore.type", false),
        (BROKER, "log.retention.ms", false),
        (TOPIC, "retention.ms", false),
        (TOPIC, "retention.mss", false),
        (TOPIC, "s3.secret", true),
        (TOPIC, "api.TOKEN", true),
        (TOPIC, "private.key", true),
    ];
    for (resource_type, name, is_secret) in table {
        let captured = alter(resource_type, &[name], 1);
        assert_eq!(is_revealed(&captured), !is_secret, "{name}");
        assert_eq!(is_revealed(&forwarded(&captured)), !is_secret, "{name}");
        let fields = outline(&detail_of(&captured).request);
        assert!(
            fields.contains(name) && fields.contains("validate_only"),
            "{fields}"
        );
        assert_eq!(fields.contains("value hidden"), is_secret, "{fields}");
    }
}

#[test]
fn secrets_are_hidden_in_frames_with_too_many_fields() {
    assert!(!is_revealed(&alter(BROKER, &["x"; 3_000], 1)));
    let captured = described(1_000);
    assert!(!is_revealed(&captured));
    assert!(outline(detail_of(&captured).response.as_ref().unwrap()).contains("value hidden"));
}

#[test]
fn records_of_the_metadata_log_are_hidden_and_other_records_are_not() {
    let mut broker = client();
    broker.origin = RequestOrigin::Broker;
    for repeats in [1, 1_000] {
        let batch = record_batch(0, 1, SECRET.repeat(repeats).as_bytes(), None);
        assert!(is_revealed(&broker.fetch(0, Ok(vec![batch.clone()]))));
        let response = fetch::FetchResponse {
            responses: vec![fetch::FetchableTopicResponse {
                topic: "__cluster_metadata".into(),
                topic_id: METADATA_TOPIC_ID,
                partitions: vec![fetch::PartitionData {
                    records: Some(batch.clone().into()),
                    ..Default::default()
                }],
            }],
            ..Default::default()
        };
        for version in [12, 17] {
            let request = fetch::FetchRequest::default();
            let captured = broker.exchange(ApiKey::Fetch, version, &request, &response);
            assert!(!is_revealed(&captured));
            assert_eq!(detail_of(&captured).summary.records, 1);
        }
        let response = fetch_snapshot::FetchSnapshotResponse {
            topics: vec![fetch_snapshot::TopicSnapshotResult {
                partitions: vec![fetch_snapshot::PartitionSnapshotResult {
                    unaligned_records: batch.into(),
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let request = fetch_snapshot::FetchSnapshotRequest::default();
        assert!(!is_revealed(&broker.exchange(
            ApiKey::FetchSnapshot,
            1,
            &request,
            &response
        )));
    }
}

/// Frames of every API that can hold a secret, as seeds for the property test.
pub fn frames_with_secrets() -> Vec<CapturedRequest> {
    let mut frames = credentials();
    frames.extend(settings());
    frames.push(forwarded(&alter(BROKER, &["x"], 1)));
    frames
}
