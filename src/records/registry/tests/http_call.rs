//! A blocking HTTP client that sends exactly what a test gives it. The tests of the cluster and the program use it too.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use klar_testing::TIMEOUT;
use serde_json::{Value, json};

pub fn connect(url: &str) -> TcpStream {
    let stream = TcpStream::connect(url.strip_prefix("http://").unwrap()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
}

/// Sends these bytes, and returns everything that arrives until the server closes the connection.
pub fn exchange(url: &str, request: &str) -> String {
    let mut stream = connect(url);
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

pub fn status_and_body(response: &str) -> (u16, Value) {
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    (
        status,
        serde_json::from_str(body).unwrap_or_else(|_| body.into()),
    )
}

/// `request` is a method and a target, such as `GET /subjects`.
pub fn call(url: &str, request: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let headers = "Host: localhost\r\nContent-Type: application/json\r\nConnection: close";
    let length = body.len();
    let request =
        format!("{request} HTTP/1.1\r\n{headers}\r\nContent-Length: {length}\r\n\r\n{body}");
    status_and_body(&exchange(url, &request))
}

/// A request without a body, which must succeed.
pub fn fetch(url: &str, request: &str) -> Value {
    let (status, body) = call(url, request, &Value::Null);
    assert_eq!(status, 200, "{request}: {body}");
    body
}

/// The body that registers an Avro record of this name.
pub fn record_named(name: &str) -> Value {
    let schema = json!({"type": "record", "name": name, "fields": []});
    json!({"schema": schema.to_string()})
}

/// Registers a record named like its subject, and returns its id.
pub fn register(url: &str, subject: &str) -> i64 {
    let request = format!("POST /subjects/{subject}/versions");
    let (status, body) = call(url, &request, &record_named(subject));
    assert_eq!(status, 200, "{request}: {body}");
    body["id"].as_i64().unwrap()
}
