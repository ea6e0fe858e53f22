//! A small simulation of the quorum: virtual time, a network that delays, loses and cuts, and disks that lose what was
//! not synced. `network` is the simulated cluster, `faults` injects faults, `invariants` checks each run, `seeds` runs
//! many, `plants` checks that planted bugs are found, and `elections` has the named cases.

mod decisions;
mod disk;
mod elections;
mod faults;
mod invariants;
mod network;
mod plants;
mod seeds;
