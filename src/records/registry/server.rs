//! Serves HTTP/1.1 with hyper: accepts connections, guards and limits each request, and passes it to a handler.
//!
//! It sends no CORS headers. A client that stalls, whether before a request, within one or while it reads the response,
//! loses its connection. So does one whose login fails, and its body is never read into memory.

use std::cell::Cell;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::{Body as _, Incoming};
use hyper::header::{
    ACCEPT, CONNECTION, CONTENT_TYPE, HeaderValue, USER_AGENT, WWW_AUTHENTICATE,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::guard::{AllowedHosts, MEDIA_TYPE};
use crate::https::{ConnectionStanding, HttpStream, HttpsPolicy};
use crate::rest::{OWN_USER_AGENT, RestError, RestRequest, RestResponse};

/// It leaves room for the largest schema with its quotes escaped.
const MAX_BODY_BYTES: usize = 2 * 1024 * 1024;
/// The most bytes of the request line and the headers. hyper refuses more with status 431.
const MAX_HEAD_BYTES: usize = 32 * 1024;
/// How many connections over the limit get a response that says so. Further ones are closed at once.
const MAX_REFUSED_CONNECTIONS: usize = 32;
/// How long a refused client has to send its request, and any client to notice that its connection has ended.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a client of a secured registry has for the TLS handshake, and again for the headers of its first request.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failure to accept, such as running out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy)]
pub struct HttpLimits {
    pub max_connections: usize,
    /// The time from a connection's start or its last response until the next request's headers are complete.
    pub idle_timeout: Duration,
    pub body_timeout: Duration,
}

impl Default for HttpLimits {
    fn default() -> HttpLimits {
        HttpLimits {
            max_connections: 128,
            idle_timeout: Duration::from_secs(30),
            body_timeout: Duration::from_secs(10),
        }
    }
}

/// Gets each request that failed to log in, without its body. Such a request never reaches the handler.
pub type UnauthorizedObserver = Box<dyn Fn(&RestRequest, &RestResponse)>;

struct HttpServer<H> {
    admits: Box<dyn Fn(IpAddr, IpAddr) -> bool>,
    hosts: AllowedHosts,
    limits: HttpLimits,
    https: Option<HttpsPolicy>,
    connections: Semaphore,
    refused_connections: Semaphore,
    handler: H,
    on_unauthorized: UnauthorizedObserver,
}

/// Serves requests until the future is dropped, which closes all connections. Use it inside a local runtime.
///
/// `admits` gets the peer's and the local address of each connection. If it returns `false`, the connection is closed.
pub async fn serve_http(
    listeners: Vec<TcpListener>,
    admits: impl Fn(IpAddr, IpAddr) -> bool + 'static,
    hosts: AllowedHosts,
    limits: HttpLimits,
    https: Option<HttpsPolicy>,
    handler: impl AsyncFn(RestRequest) -> RestResponse + 'static,
    on_unauthorized: UnauthorizedObserver,
) -> Infallible {
    let server = Rc::new(HttpServer {
        admits: Box::new(admits),
        hosts,
        limits,
        https,
        connections: Semaphore::new(limits.max_connections),
        refused_connections: Semaphore::new(MAX_REFUSED_CONNECTIONS),
        handler,
        on_unauthorized,
    });
    let mut acceptors = JoinSet::new();
    for listener in listeners {
        acceptors.spawn_local(Rc::clone(&server).accept(listener));
    }
    std::future::pending().await
}

impl<H: AsyncFn(RestRequest) -> RestResponse + 'static> HttpServer<H> {
    async fn accept(self: Rc<Self>, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    let server = Rc::clone(&self);
                    connections.spawn_local(async move { server.serve_connection(stream).await });
                }
                Err(error) => {
                    tracing::debug!("the schema registry cannot accept: {error}");
                    sleep(ACCEPT_BACKOFF).await;
                }
            }
            while connections.try_join_next().is_some() {}
        }
    }

    async fn serve_connection(&self, socket: TcpStream) {
        let ends = socket.peer_addr().ok().zip(socket.local_addr().ok());
        if !ends.is_some_and(|(peer, local)| (self.admits)(peer.ip(), local.ip())) {
            return;
        }

        let permit = self.connections.try_acquire();
        let is_admitted = permit.is_ok();
        let Ok(_permit) = permit.or_else(|_| self.refused_connections.try_acquire()) else {
            return;
        };
        // Without it the connection works, only more slowly.
        let _ = socket.set_nodelay(true);
        let idle_timeout = if is_admitted {
            self.limits.idle_timeout
        } else {
            CLOSE_TIMEOUT
        };
        let (mut stream, standing, first_timeout): (Box<dyn HttpStream>, _, _) = match &self.https {
            None => (Box::new(socket), ConnectionStanding::Admitted, idle_timeout),
            Some(https) => {
                let limit = idle_timeout.min(LOGIN_TIMEOUT);
                let Ok(Ok((stream, standing))) = timeout(limit, https.accept(socket)).await else {
                    return;
                };
                (stream, standing, limit)
            }
        };
        let standing = if is_admitted {
            standing
        } else {
            ConnectionStanding::OverLimit
        };
        // It is `None` while a request is handled.
        let deadline = &Cell::new(Some(Instant::now() + first_timeout));
        let service = service_fn(move |request| async move {
            deadline.set(None);
            let response = self.respond(request, standing, ends).await;
            deadline.set(Some(Instant::now() + idle_timeout));
            Ok::<_, Infallible>(response)
        });
        let stalled = async {
            while deadline.get().is_none_or(|at| at > Instant::now()) {
                sleep_until(deadline.get().unwrap_or(Instant::now() + idle_timeout)).await;
            }
        };
        let connection = http1::Builder::new()
            .max_buf_size(MAX_HEAD_BYTES)
            .half_close(true)
            .keep_alive(is_admitted)
            .serve_connection(TokioIo::new(&mut stream), service);
        tokio::select! {
            _ = connection => {}
            () = stalled => return,
        }
        // Closing with unread input resets the connection, and the client would lose the refusal that it was sent.
        let _ = timeout(
            CLOSE_TIMEOUT,
            tokio::io::copy(&mut stream, &mut tokio::io::sink()),
        )
        .await;
    }

    async fn respond(
        &self,
        request: Request<Incoming>,
        standing: ConnectionStanding,
        ends: Option<(SocketAddr, SocketAddr)>,
    ) -> Response<Full<Bytes>> {
        let accepted = request
            .headers()
            .get(ACCEPT)
            .and_then(|one| one.to_str().ok());
        let accepted = accepted.unwrap_or_default();
        // A browser displays plain JSON, but would download an unknown type.
        let is_plain = !accepted.contains("schemaregistry")
            && (accepted.contains("text/html") || accepted.contains("application/json"));
        let (head, body) = request.into_parts();
        let admission = self.admit(&head, standing).await;
        let is_turned_away = admission.is_err() && standing != ConnectionStanding::Admitted;
        let RestResponse { status, body, .. } = match admission {
            Ok(()) => match self.read_request(head, body, ends).await {
                Ok(request) => (self.handler)(request).await,
                Err(error) => error.into(),
            },
            Err(error) => {
                let response: RestResponse = error.into();
                if u32::from(response.status) == RestError::UNAUTHORIZED {
                    (self.on_unauthorized)(&rest_request(&head, Bytes::new(), ends), &response);
                }
                response
            }
        };

        let mut response = Response::new(Full::from(body));
        *response.status_mut() =
            StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let media_type = if is_plain {
            "application/json"
        } else {
            MEDIA_TYPE
        };
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
        // Browsers that mark no request still must not load a response as a script or an image.
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        let same_origin = HeaderValue::from_static("same-origin");
        headers.insert("cross-origin-resource-policy", same_origin);
        if u32::from(status) == RestError::UNAUTHORIZED {
            headers.insert(
                WWW_AUTHENTICATE,
                HeaderValue::from_static("Basic realm=\"klar\", charset=\"UTF-8\""),
            );
        }
        if is_turned_away {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    /// Checks a request before its body is read.
    async fn admit(&self, head: &Parts, standing: ConnectionStanding) -> Result<(), RestError> {
        match (standing, &self.https) {
            (ConnectionStanding::OverLimit, _) => {
                let limit = self.limits.max_connections;
                let message = format!("The registry serves at most {limit} connections at a time.");
                Err(RestError::new(RestError::BUSY, message))
            }
            (ConnectionStanding::Unencrypted, _) => {
                let message = "The cluster is secured, so its registry serves only HTTPS. Begin the address with https://.";
                Err(RestError::new(RestError::BAD_REQUEST, message))
            }
            (ConnectionStanding::Anonymous, Some(https)) => {
                self.hosts.check(head)?;
                https.check_login(&head.headers).await
            }
            (ConnectionStanding::Admitted, _) | (_, None) => self.hosts.check(head),
        }
    }

    async fn read_request(
        &self,
        head: Parts,
        body: Incoming,
        ends: Option<(SocketAddr, SocketAddr)>,
    ) -> Result<RestRequest, RestError> {
        let too_large = || {
            let message = format!("A request body has at most {} KiB.", MAX_BODY_BYTES / 1024);
            RestError::new(RestError::BODY_TOO_LARGE, message)
        };
        if body.size_hint().lower() > MAX_BODY_BYTES as u64 {
            return Err(too_large());
        }
        let body = Limited::new(body, MAX_BODY_BYTES).collect();
        let body = match timeout(self.limits.body_timeout, body).await {
            Ok(Ok(body)) => body.to_bytes(),
            Ok(Err(error)) if error.is::<LengthLimitError>() => return Err(too_large()),
            Ok(Err(error)) => return Err(RestError::new(RestError::BAD_REQUEST, error)),
            Err(_) => {
                let message = format!(
                    "The body did not arrive within {:?}.",
                    self.limits.body_timeout
                );
                return Err(RestError::new(RestError::SLOW_BODY, message));
            }
        };
        Ok(rest_request(&head, body, ends))
    }
}

fn rest_request(head: &Parts, body: Bytes, ends: Option<(SocketAddr, SocketAddr)>) -> RestRequest {
    let target = head.uri.path_and_query().map(ToString::to_string);
    let is_own = head
        .headers
        .get(USER_AGENT)
        .is_some_and(|agent| agent == OWN_USER_AGENT);
    RestRequest {
        method: head.method.to_string(),
        target: target.unwrap_or_default(),
        body,
        application: ends.filter(|_| !is_own),
    }
}
