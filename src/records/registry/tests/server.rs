//! The HTTP server's guards and limits, on a loopback socket.

use std::cell::RefCell;
use std::io::{Read as _, Write as _};
use std::time::Duration;

use klar_registry::{AllowedHosts, HttpLimits, RestRequest, serve_http};
use serde_json::json;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::oneshot;

use crate::fixture::LoggedRegistry;
use crate::http_call::{connect, exchange, fetch, register, status_and_body};

/// Returns the server's address. It stops when the sender is dropped.
fn serve(hosts: AllowedHosts, limits: HttpLimits) -> (String, oneshot::Sender<()>) {
    serve_registry(LoggedRegistry::default(), hosts, limits)
}

pub fn serve_registry(
    registry: LoggedRegistry,
    hosts: AllowedHosts,
    limits: HttpLimits,
) -> (String, oneshot::Sender<()>) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (stop, stopped) = oneshot::channel();
    std::thread::spawn(move || {
        let registry = RefCell::new(registry);
        let handler = async move |RestRequest {
                                      method,
                                      target,
                                      body,
                                      ..
                                  }| {
            registry
                .borrow_mut()
                .send(&format!("{method} {target}"), &body)
        };
        let mut runtime = Builder::new_current_thread();
        let runtime = runtime.enable_all().build_local(LocalOptions::default());
        runtime.unwrap().block_on(async {
            let listeners = vec![tokio::net::TcpListener::from_std(listener).unwrap()];
            tokio::select! {
                never = serve_http(listeners, |_, _| true, hosts, limits, None, handler, Box::new(|_, _| {})) => match never {},
                _ = stopped => {}
            }
        });
    });
    (url, stop)
}

fn get(url: &str, headers: &str) -> String {
    exchange(
        url,
        &format!("GET /subjects HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n"),
    )
}

#[test]
fn programs_and_the_address_bar_are_served_but_web_pages_are_not() {
    let (url, _stop) = serve(AllowedHosts::default(), HttpLimits::default());
    for (headers, status) in [
        ("Sec-Fetch-Mode: cors\r\nUser-Agent: node", 200),
        ("Sec-Fetch-Site: none\r\nSec-Fetch-Mode: navigate", 200),
        ("Sec-Fetch-Site: cross-site", 403),
        ("Sec-Fetch-Site: same-site", 403),
        ("Sec-Fetch-Site: same-origin", 403),
        ("Origin: http://localhost:3000", 403),
        ("Origin: null", 403),
    ] {
        let response = get(&url, &format!("Host: localhost:8081\r\n{headers}"));
        assert_eq!(status_and_body(&response).0, status, "{headers}");
        assert!(!response.contains("access-control") && response.contains("nosniff"));
    }
    let preflight =
        "OPTIONS /config HTTP/1.1\r\nOrigin: http://page.example\r\nConnection: close\r\n\r\n";
    assert_eq!(status_and_body(&exchange(&url, preflight)).0, 403);
    assert!(get(&url, "Accept: text/html,*/*").contains("content-type: application/json\r\n"));
    assert!(
        get(&url, "Accept: */*")
            .contains("content-type: application/vnd.schemaregistry.v1+json\r\n")
    );
    for (content_type, status) in [
        ("Content-Type: text/plain", 415),
        ("Content-Type: text/plain; application/json", 415),
        ("Content-Type: application/x-www-form-urlencoded", 415),
        ("Accept: */*", 415),
        ("Content-Type: Application/JSON; charset=utf-8", 200),
        ("Content-Type: application/vnd.schemaregistry.v1+json", 200),
    ] {
        let request = format!(
            "PUT /config HTTP/1.1\r\n{content_type}\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{{}}"
        );
        assert_eq!(
            status_and_body(&exchange(&url, &request)).0,
            status,
            "{content_type}"
        );
    }
}

#[test]
fn only_names_that_no_web_site_can_have_are_accepted() {
    let [(local, _stop_local), (open, _stop_open)] = [false, true].map(|beyond_loopback| {
        let advertised = vec!["Kafka.corp.example".to_owned()];
        serve(
            AllowedHosts {
                advertised,
                beyond_loopback,
            },
            HttpLimits::default(),
        )
    });
    for (host, statuses) in [
        ("127.0.0.1:8081", [200, 200]),
        ("[::1]:8081", [200, 200]),
        ("LOCALHOST", [200, 200]),
        ("kafka.corp.example:8081", [200, 200]),
        ("schema-registry:8081", [403, 200]),
        ("host.docker.internal:8081", [200, 200]),
        ("host.containers.internal", [200, 200]),
        ("wiki.corp.internal", [403, 200]),
        ("host.docker.local", [403, 200]),
        ("host.docker.internal.page.example", [403, 403]),
        ("klar.test.svc.cluster.local", [403, 200]),
        ("page.example:8081", [403, 403]),
        ("page.example.", [403, 403]),
        ("localhost.page.example", [403, 403]),
        ("127.0.0.1.page.example", [403, 403]),
    ] {
        let status = |url: &String| status_and_body(&get(url, &format!("Host: {host}"))).0;
        assert_eq!([&local, &open].map(status), statuses, "{host}");
    }
}

#[test]
fn what_is_too_large_is_refused_with_a_response() {
    let (url, _stop) = serve(AllowedHosts::default(), HttpLimits::default());
    let post = |rest: &str| {
        let head =
            "POST /subjects/a HTTP/1.1\r\nContent-Type: application/json\r\nConnection: close";
        status_and_body(&exchange(&url, &format!("{head}\r\n{rest}")))
    };
    let refusal = json!({"error_code": 413, "message": "A request body has at most 2048 KiB."});
    assert_eq!(
        post("Content-Length: 99999999999\r\n\r\n"),
        (413, refusal.clone())
    );
    let over = " ".repeat(0x20_0001);
    assert_eq!(
        post(&format!(
            "Transfer-Encoding: chunked\r\n\r\n300000\r\n{over}"
        )),
        (413, refusal)
    );
    assert_eq!(
        post(&format!("Cookie: {}\r\n\r\n", "a".repeat(70_000))).0,
        431
    );
    assert_eq!(register(&url, "a"), 1);
    assert_eq!(fetch(&url, "GET /subjects"), json!(["a"]));
}

#[test]
fn a_client_that_stalls_is_disconnected() {
    let short = Duration::from_millis(50);
    let limits = HttpLimits {
        idle_timeout: short,
        ..HttpLimits::default()
    };
    let (url, _stop) = serve(AllowedHosts::default(), limits);
    for sent in [
        "",
        "GET /subjects HTTP/1.1\r\nHost",
        "GET /subjects HTTP/1.1\r\n\r\n",
    ] {
        let mut stream = connect(&url);
        // On a busy machine the connection is closed, or reset, before this.
        let _ = stream.write_all(sent.as_bytes());
        if let Err(error) = stream.read_to_end(&mut Vec::new()) {
            assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
        }
    }
    let limits = HttpLimits {
        body_timeout: short,
        ..HttpLimits::default()
    };
    let (url, _stop) = serve(AllowedHosts::default(), limits);
    let half =
        "PUT /config HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{";
    assert_eq!(status_and_body(&exchange(&url, half)).0, 408);
}

#[test]
fn a_connection_over_the_limit_is_told_so() {
    let limits = HttpLimits {
        max_connections: 1,
        ..HttpLimits::default()
    };
    let (url, _stop) = serve(AllowedHosts::default(), limits);
    let mut first = connect(&url);
    first.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
    first.read_exact(&mut [0]).unwrap();
    let (status, body) = status_and_body(&get(&url, "Host: localhost"));
    assert_eq!((status, &body["error_code"]), (503, &json!(503)));
}
