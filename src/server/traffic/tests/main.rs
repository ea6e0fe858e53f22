//! Tests of `klar-traffic`.

#![allow(clippy::unwrap_used)]

pub mod captures;
mod details;
mod explanations;
mod filters;
mod findings;
#[allow(dead_code)]
#[path = "../findings/kinds.rs"]
mod kinds;
mod pages;
mod properties;
mod secrets;
mod share_groups;
mod summaries;
