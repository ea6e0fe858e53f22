//! Requests, responses and errors of the REST API, as plain values.

use std::fmt::Display;
use std::net::SocketAddr;

use bytes::Bytes;
use serde_json::{Value, json};

/// The `User-Agent` of klar's own client. It grants nothing.
pub(crate) const OWN_USER_AGENT: &str = "klar";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestRequest {
    pub method: String,
    /// The path and the query, still percent-encoded.
    pub target: String,
    pub body: Bytes,
    /// The client's and the registry's end of the connection, unless the client is klar.
    pub application: Option<(SocketAddr, SocketAddr)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestResponse {
    pub status: u16,
    /// JSON, except for the text of a Protobuf schema.
    pub body: String,
    /// An error's message as klar shows it, without the notation that is meant for programs.
    pub plain_message: Option<String>,
}

impl RestResponse {
    pub(crate) fn ok(body: String) -> RestResponse {
        RestResponse {
            status: 200,
            body,
            plain_message: None,
        }
    }
}

impl From<Value> for RestResponse {
    fn from(body: Value) -> RestResponse {
        RestResponse::ok(body.to_string())
    }
}

/// An error with Confluent's code. The first three digits of the code are the HTTP status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestError {
    code: u32,
    message: String,
    /// The message without Confluent's notation, if it has any.
    plain_message: Option<String>,
}

/// The most characters of a message. It may quote a part of the request.
const MAX_MESSAGE_CHARS: usize = 8 * 1024;

impl RestError {
    pub(crate) const BAD_REQUEST: u32 = 400;
    pub const UNAUTHORIZED: u32 = 401;
    pub(crate) const FORBIDDEN: u32 = 403;
    pub(crate) const NO_ROUTE: u32 = 404;
    pub(crate) const WRONG_METHOD: u32 = 405;
    pub(crate) const SLOW_BODY: u32 = 408;
    pub(crate) const BODY_TOO_LARGE: u32 = 413;
    pub(crate) const NOT_JSON: u32 = 415;
    pub(crate) const INVALID_SETTING: u32 = 422;
    pub const INTERNAL: u32 = 500;
    pub const BUSY: u32 = 503;
    pub(crate) const SUBJECT_NOT_FOUND: u32 = 40401;
    pub(crate) const VERSION_NOT_FOUND: u32 = 40402;
    pub(crate) const SCHEMA_NOT_FOUND: u32 = 40403;
    pub(crate) const SUBJECT_SOFT_DELETED: u32 = 40404;
    pub(crate) const SUBJECT_NOT_SOFT_DELETED: u32 = 40405;
    pub(crate) const VERSION_SOFT_DELETED: u32 = 40406;
    pub(crate) const VERSION_NOT_SOFT_DELETED: u32 = 40407;
    pub(crate) const NO_SUBJECT_CONFIG: u32 = 40408;
    pub(crate) const NO_SUBJECT_MODE: u32 = 40409;
    pub(crate) const INCOMPATIBLE: u32 = 40901;
    pub(crate) const INVALID_SCHEMA: u32 = 42201;
    pub(crate) const INVALID_VERSION: u32 = 42202;
    pub(crate) const INVALID_LEVEL: u32 = 42203;
    pub(crate) const INVALID_MODE: u32 = 42204;
    pub(crate) const NOT_PERMITTED: u32 = 42205;
    pub(crate) const STILL_REFERENCED: u32 = 42206;
    pub(crate) const INVALID_SUBJECT: u32 = 42208;
    pub(crate) const SCHEMA_TOO_LARGE: u32 = 42209;
    pub(crate) const INVALID_RULE_SET: u32 = 42210;
    pub const STORE_FAILED: u32 = 50001;
    pub const STORE_TIMED_OUT: u32 = 50002;

    pub fn new(code: u32, message: impl Display) -> RestError {
        let mut message = message.to_string();
        if let Some((end, _)) = message.char_indices().nth(MAX_MESSAGE_CHARS) {
            message.replace_range(end.., "…");
        }
        RestError {
            code,
            message,
            plain_message: None,
        }
    }

    /// The same error with another message for applications. klar itself still shows the present one.
    pub(crate) fn for_applications(self, message: impl Display) -> RestError {
        RestError {
            plain_message: Some(self.message),
            ..RestError::new(self.code, message)
        }
    }

    /// The error as klar's own client gets it.
    pub(crate) fn plain(self) -> RestError {
        RestError {
            code: self.code,
            message: self.plain_message.unwrap_or(self.message),
            plain_message: None,
        }
    }

    pub(crate) fn code(&self) -> u32 {
        self.code
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }
}

impl From<RestError> for RestResponse {
    fn from(error: RestError) -> RestResponse {
        let RestError {
            code,
            message,
            plain_message,
        } = error;
        let status = if code > 999 { code / 100 } else { code };
        RestResponse {
            status: u16::try_from(status).unwrap_or(500),
            body: json!({"error_code": code, "message": message}).to_string(),
            plain_message: plain_message.or(Some(message)),
        }
    }
}
