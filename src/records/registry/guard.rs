//! Keeps web pages out. An unsecured cluster's registry has no login, and a page in the user's browser can send requests to it.
//!
//! A browser marks a page's requests with `Origin` or `Sec-Fetch-Site`, and these are refused. It marks none if the page
//! has pointed its own name at this machine (DNS rebinding), so `Host` must be a name that no public site can have. A
//! body must be declared as JSON, which a form cannot do and a script may do only after a CORS preflight.

use std::net::IpAddr;

use hyper::Method;
use hyper::header::{CONTENT_TYPE, HOST, ORIGIN};
use hyper::http::request::Parts;

use crate::rest::RestError;

pub const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const JSON_MEDIA_TYPES: [&str; 3] = [
    MEDIA_TYPE,
    "application/vnd.schemaregistry+json",
    "application/json",
];
/// The top-level domains of container networks. None of them exists in the public DNS.
const PRIVATE_DOMAINS: [&str; 3] = ["internal", "local", "svc"];

/// The names under which the registry may be called, besides IP addresses, `localhost` and `host.*.internal`.
#[derive(Debug, Clone, Default)]
pub struct AllowedHosts {
    /// The hosts that the brokers advertise.
    pub advertised: Vec<String>,
    /// Containers or other machines can connect. This allows names without a dot, as containers have, and private domains.
    pub beyond_loopback: bool,
}

impl AllowedHosts {
    fn allows(&self, authority: &str) -> bool {
        let host = match authority.strip_prefix('[') {
            Some(bracketed) => bracketed.split(']').next(),
            None => authority.split(':').next(),
        };
        let host = host.unwrap_or_default().to_ascii_lowercase();
        let domain = host.rsplit('.').next().unwrap_or_default();
        // Containers reach loopback as host.docker.internal, host.containers.internal and the like. `.local` does not
        // qualify, because any machine on the network can answer for it.
        let is_container_host = host.starts_with("host.") && domain == "internal";

        host.parse::<IpAddr>().is_ok()
            || is_container_host
            || domain == "localhost"
            || (self.advertised.iter()).any(|name| name.eq_ignore_ascii_case(&host))
            || self.beyond_loopback && (domain == host || PRIVATE_DOMAINS.contains(&domain))
    }

    /// Checks a request before its body is read.
    pub(crate) fn check(&self, request: &Parts) -> Result<(), RestError> {
        let headers = &request.headers;
        // `none` is an address that the user typed. Node's fetch sends only `Sec-Fetch-Mode`.
        let mut sites = headers.get_all("sec-fetch-site").iter();
        if headers.contains_key(ORIGIN) || sites.any(|site| site != "none") {
            let message = "The registry does not serve web pages. Type its address into the address bar, or call it from a server.";
            return Err(RestError::new(RestError::FORBIDDEN, message));
        }
        for host in headers.get_all(HOST) {
            let host = String::from_utf8_lossy(host.as_bytes());
            if !self.allows(&host) {
                let message = format!(
                    "The registry does not answer to the name {host}. Use localhost or an IP address, or start klar with that name in --advertise."
                );
                return Err(RestError::new(RestError::FORBIDDEN, message));
            }
        }
        let declared = headers.get(CONTENT_TYPE).and_then(|one| one.to_str().ok());
        let declared = declared.and_then(|one| one.split(';').next());
        let declared = declared.unwrap_or_default().trim().to_ascii_lowercase();
        let has_body = request.method == Method::POST || request.method == Method::PUT;
        if has_body && !JSON_MEDIA_TYPES.contains(&declared.as_str()) {
            let message =
                format!("Send the body with Content-Type: {MEDIA_TYPE} or application/json.");
            return Err(RestError::new(RestError::NOT_JSON, message));
        }
        Ok(())
    }
}
