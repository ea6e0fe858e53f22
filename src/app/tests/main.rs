//! The window on made-up pictures: every view in both themes, driven through its accessible names.
//!
//! `make pictures` (`KLAR_PICTURES`) writes what they look like to `target/pictures/`; a plain test run draws no pixels
//! but those of `looks`.

#![allow(clippy::unwrap_used)]

mod broker_page;
mod cleaner;
mod cluster;
mod clusters;
mod colour_blind;
mod commands;
mod consumers;
mod copying;
mod cost;
mod doctor;
mod exactly_once;
mod fault_cards;
#[allow(dead_code)] // each view's tests use another part of it
mod fixture;
mod groups;
mod heatmap;
mod idle;
mod keyboards;
mod keys;
mod legible;
mod lessons;
mod looks;
mod moves;
mod nothing;
mod numbers;
mod open_forms;
mod pace;
mod panels;
mod past;
mod pictures;
mod presenter;
mod raster;
mod records;
mod released;
mod remote;
mod rig;
mod shell;
mod speed;
mod stalled;
mod start;
mod steady;
mod story;
mod three_brokers;
mod timeline;
mod topics;
mod transactions;
mod words;
