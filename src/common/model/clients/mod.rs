//! Groups, share groups and transactions, and klar's own consumers.

pub(crate) mod consumers;
pub(crate) mod groups;
pub(crate) mod share_consumers;
pub(crate) mod share_groups;
pub(crate) mod transactions;
