//! Tests of `klar-registry` through its public functions.

#![allow(clippy::unwrap_used)]

mod confluent;
mod fixture;
mod http_call;
mod properties;
mod retired_ids;
mod routes;
mod server;
mod stored_records;
