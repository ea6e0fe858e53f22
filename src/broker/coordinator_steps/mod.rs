//! The steps of the group and transaction coordinators that need connections, parked requests or the controller.

pub(crate) mod groups;
pub(crate) mod internal_topics;
pub(crate) mod transactions;
pub(crate) mod waits;
