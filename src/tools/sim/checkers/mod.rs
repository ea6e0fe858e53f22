//! The checks of a run. docs/internals/invariants.md says which file checks which invariant.
//!
//! `invariants`, `isr_invariants`, `txn_invariants`, `late_commits` and `delivery_checker` judge the brokers while they run.
//! `progress` decides when a run may end. `log_checker`, `txn_checker` and `share_checker` judge the clients' history
//! at the end.

pub(crate) mod catch_up;
pub(crate) mod delivery_checker;
pub(crate) mod fetch_sniffer;
pub(crate) mod invariants;
pub(crate) mod isr_invariants;
pub(crate) mod late_commits;
pub(crate) mod leader_terms;
pub(crate) mod log_checker;
pub(crate) mod outsiders;
pub(crate) mod progress;
pub(crate) mod share_checker;
pub(crate) mod txn_checker;
pub(crate) mod txn_invariants;
