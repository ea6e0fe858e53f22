//! Tests of the window on fake snapshots: every view in both themes, driven through its accessible names.
//!
//! `make pictures` (`KLAR_PICTURES`) writes screenshots to `target/pictures/`; a plain test run renders no pixels
//! except those of `looks`.

#![allow(clippy::unwrap_used)]

mod applications;
mod attachment;
mod broker_page;
mod check_status;
mod cleaner;
mod click_guard;
mod cluster;
mod cluster_health;
mod clusters;
mod colour_blind;
mod commands;
mod config_units;
mod consumers;
mod copying;
mod course;
mod doctor;
mod empty_states;
mod enter_key;
mod exactly_once;
mod failover_demo;
mod failover_story;
mod fault_cards;
mod featured_topic;
#[allow(dead_code)] // each view's tests use another part of it
mod fixture;
mod flow;
mod glossary;
mod group_health;
mod groups;
mod harness;
mod heatmap;
mod idle;
mod images;
mod incidents;
mod injections;
mod invalid_fields;
mod keyboards;
mod keys;
mod legibility;
mod lesson_leftovers;
mod lessons;
mod looks;
mod names;
mod numbers;
mod open_forms;
mod operations;
mod panels;
mod pinned_source;
mod presenter;
mod problems;
mod quiet_shell;
mod raster;
mod reassignments;
mod record_browser;
mod record_colours;
mod records;
mod released;
mod remote;
mod replay;
mod resend;
mod schemas;
mod screenshots;
mod security;
mod share_groups;
mod shell;
mod shop;
mod single_replicas;
mod speed;
mod stage;
mod stalled;
mod start;
mod three_brokers;
mod time_controls;
mod timeline;
mod topics;
mod traffic;
mod traffic_panels;
mod transactions;
mod typing;
mod whole_labels;
mod whole_log;
