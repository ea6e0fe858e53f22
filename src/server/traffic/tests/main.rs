//! Tests of `klar-traffic`.

#![allow(clippy::unwrap_used)]

pub mod captures;
mod details;
mod explanations;
mod filters;
mod findings;
mod pages;
mod properties;
mod secrets;
mod share_groups;
mod summaries;
