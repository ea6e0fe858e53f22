//! The steps of the coordinators that need connections, parked requests or the controller.

pub(crate) mod groups;
pub(crate) mod internal_topics;
pub(crate) mod live_resets;
pub(crate) mod share_groups;
pub(crate) mod share_state;
pub(crate) mod transactions;
pub(crate) mod waits;
