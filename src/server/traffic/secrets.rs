//! Finds the credentials and secret settings in a frame, before any of it is stored.
//!
//! Where the bytes cannot be understood and could hold a secret, all of them count as one. Records are users' data and
//! are not searched, apart from those of the metadata log (see `records`).

use std::ops::Range;

use bytes::Bytes;
use klar_model::configs::{ConfigType, broker_config_def};
use klar_protocol::fields::{DecodedField, DecodedValue, FrameDirection};
use klar_protocol::{ApiKey, ErrorCode};

use crate::frame::{MessageFormat, RequestStart};
use crate::tree::{self, FrameTree};

/// Parts of a name that make a setting secret, unless klar knows the setting.
const SECRET_NAME_PARTS: [&str; 9] = [
    "passw",
    "passphrase",
    "secret",
    "jaas",
    "token",
    "key",
    "credential",
    "certificate",
    "user.info",
];
/// The `resource_type` of a broker's settings.
const BROKER_RESOURCE: i64 = 4;
const CORRELATION_ID_BYTES: usize = 4;

/// The bytes of a frame that must not be kept.
#[derive(Debug, Clone, Default)]
pub(crate) struct FrameSecrets {
    /// The contents of fields, without their lengths, so that the frame can still be decoded.
    pub values: Vec<Range<usize>>,
    /// From here on, the frame was not understood.
    pub hidden_from: Option<usize>,
}

impl FrameSecrets {
    pub fn all_from(position: usize) -> FrameSecrets {
        FrameSecrets {
            values: Vec::new(),
            hidden_from: Some(position),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.hidden_from.is_none()
    }

    /// Adds the secrets of a frame that is the content of a field.
    fn add_nested(&mut self, nested: FrameSecrets, content: &Range<usize>) {
        let rest = nested.hidden_from.map(|from| from..content.len());
        let ranges = nested.values.into_iter().chain(rest);
        let moved = ranges.map(|range| content.start + range.start..content.start + range.end);
        self.values.extend(moved.filter(|range| !range.is_empty()));
    }
}

/// The secrets of a request and of its response.
#[derive(Debug, Default)]
pub(crate) struct ExchangeSecrets {
    pub request: FrameSecrets,
    pub response: FrameSecrets,
}

pub(crate) fn find_secrets(
    start: Option<&RequestStart>,
    request: &Bytes,
    response: Option<&Bytes>,
) -> ExchangeSecrets {
    let Some((start, format)) = start.and_then(|start| Some((start, start.format()?))) else {
        return ExchangeSecrets {
            request: FrameSecrets::all_from(start.map_or(0, |start| start.end)),
            response: FrameSecrets::all_from(0),
        };
    };
    if !may_hold_secrets(format.api) {
        return ExchangeSecrets::default();
    }
    let request = ScannedFrame::new(format, FrameDirection::Request, request);
    let response = response.map(|frame| ScannedFrame::new(format, FrameDirection::Response, frame));
    let mut secrets = ExchangeSecrets {
        request: request.secrets(start.end, false),
        response: FrameSecrets::default(),
    };
    if let Some(response) = &response {
        // An error message may quote the value that was refused.
        secrets.response = response.secrets(CORRELATION_ID_BYTES, !secrets.request.is_empty());
    }
    if format.api == ApiKey::Envelope {
        add_forwarded_secrets(&mut secrets, &request, response.as_ref());
    }
    secrets
}

/// Whether the message of this error could repeat a secret of its request.
pub(crate) fn may_quote_secret(api: ApiKey, error: ErrorCode) -> bool {
    use ErrorCode::{InvalidPartitions, InvalidReplicationFactor, InvalidTopicException};
    may_hold_secrets(api)
        && !matches!(
            error,
            InvalidPartitions | InvalidReplicationFactor | InvalidTopicException
        )
}

fn may_hold_secrets(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::SaslAuthenticate
            | ApiKey::AlterUserScramCredentials
            | ApiKey::AlterConfigs
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::DescribeConfigs
            | ApiKey::CreateTopics
            | ApiKey::Envelope
            | ApiKey::FetchSnapshot
    )
}

/// An Envelope holds a whole request, and its response holds that request's response.
fn add_forwarded_secrets(
    secrets: &mut ExchangeSecrets,
    request: &ScannedFrame<'_>,
    response: Option<&ScannedFrame<'_>>,
) {
    let inner_request = request.content("request_data");
    let inner_response = response.and_then(|response| response.content("response_data"));
    let frame = inner_request.as_ref().map(|(_, frame)| frame.clone());
    let frame = frame.unwrap_or_default();
    // No broker nests envelopes. Such a one counts as unreadable, which also bounds the recursion.
    let start =
        RequestStart::read(&frame).filter(|start| start.api_code != ApiKey::Envelope as i16);
    let response_frame = inner_response.as_ref().map(|(_, frame)| frame);
    let inner = find_secrets(start.as_ref(), &frame, response_frame);
    if let Some((content, _)) = &inner_request {
        secrets.request.add_nested(inner.request, content);
    }
    if let Some((content, _)) = &inner_response {
        secrets.response.add_nested(inner.response, content);
    }
}

struct ScannedFrame<'a> {
    bytes: &'a Bytes,
    tree: FrameTree,
    is_flexible: bool,
}

/// What the structs around a field say about it.
#[derive(Clone, Copy)]
struct SecretScope {
    hides_messages: bool,
    is_broker_resource: bool,
    is_secret_setting: bool,
}

impl ScannedFrame<'_> {
    fn new(format: MessageFormat, direction: FrameDirection, bytes: &Bytes) -> ScannedFrame<'_> {
        ScannedFrame {
            bytes,
            tree: FrameTree::new(format, direction, bytes),
            is_flexible: format.is_flexible(),
        }
    }

    fn content(&self, name: &str) -> Option<(Range<usize>, Bytes)> {
        let field = tree::child(self.tree.body()?, name)?;
        let range = tree::content_range(field, self.bytes, self.is_flexible);
        Some((range.clone(), self.bytes.slice(range)))
    }

    fn secrets(&self, header_end: usize, hides_messages: bool) -> FrameSecrets {
        // After a wrong length, a secret can be in any field, so nothing of a malformed body is kept.
        let is_whole = |body: &&DecodedField| {
            self.tree.problem.is_none()
                && (self.tree.is_partial || body.range.end == self.bytes.len())
        };
        let Some(body) = self.tree.body().filter(is_whole) else {
            return FrameSecrets::all_from(header_end);
        };
        let mut secrets = FrameSecrets {
            values: Vec::new(),
            hidden_from: self.tree.is_partial.then(|| last_element_start(body)),
        };
        let scope = SecretScope {
            hides_messages,
            is_broker_resource: false,
            is_secret_setting: false,
        };
        self.collect(body, scope, &mut secrets.values);
        secrets
    }

    fn collect(&self, node: &DecodedField, mut scope: SecretScope, into: &mut Vec<Range<usize>>) {
        scope.is_broker_resource |= tree::int(node, "resource_type") == Some(BROKER_RESOURCE);
        if let (Some(name), Some(_)) = (tree::text(node, "name"), tree::child(node, "value")) {
            scope.is_secret_setting |= tree::is_true(node, "is_sensitive")
                || is_secret_setting(name, scope.is_broker_resource);
        }
        for field in &node.children {
            let content = || tree::content_range(field, self.bytes, self.is_flexible);
            let secret = match (field.name, &field.value) {
                ("value", _) if scope.is_secret_setting => content(),
                ("error_message", _) if scope.hides_messages => content(),
                ("request_data" | "response_data" | "client_host_address", _) => continue,
                ("request_principal", _) => continue,
                ("auth_bytes" | "salt" | "salted_password" | "unaligned_records", _) => content(),
                // The only other bytes in these APIs are unknown tagged fields, whose range has no length.
                (_, DecodedValue::Bytes) => field.range.clone(),
                _ => {
                    self.collect(field, scope, into);
                    continue;
                }
            };
            if !secret.is_empty() {
                into.push(secret);
            }
        }
    }
}

/// Where the innermost element that was being read starts. Its `is_sensitive` may not have been reached.
fn last_element_start(node: &DecodedField) -> usize {
    match node.children.last() {
        Some(last) if !last.children.is_empty() => last_element_start(last),
        _ => node.range.start,
    }
}

/// As in DescribeConfigs, a broker's setting is secret if it is a password or unknown.
fn is_secret_setting(name: &str, is_broker_resource: bool) -> bool {
    if let Some(known) = broker_config_def(name) {
        return known.kind == ConfigType::Password;
    }
    let name = name.to_ascii_lowercase();
    is_broker_resource || SECRET_NAME_PARTS.iter().any(|part| name.contains(part))
}
