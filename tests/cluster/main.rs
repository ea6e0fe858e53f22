//! The program as a user runs it: real processes, real sockets, real files.

#![allow(clippy::unwrap_used)]

mod brokers;
mod client;
mod compose;
mod consumers;
mod copying;
mod crowds;
mod ctl;
mod doctor;
mod groups;
mod large_records;
mod listeners;
mod live;
mod openings;
mod pace;
mod plug;
mod program;
mod released;
mod remote;
mod serve;
mod sim;
mod start_files;
mod transactions;
mod transfers;
