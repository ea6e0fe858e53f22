//! The state machines that brokers replicate through logs. *Pure.*
//!
//! They decide and return records and responses. The broker appends the records, and sends the responses once the records are
//! committed. Replaying the records rebuilds the state. Nothing here has a log or a connection, or waits.
//!
//! - `metadata`: the metadata image and the controller's decisions. The image's own records (`image_records`), which make up a
//!   metadata snapshot, rebuild it, too. Heartbeat times are soft state that a new controller starts afresh.
//! - `quorum`: KRaft, which decides who is controller and which metadata is committed. A member whose log ends before the
//!   leader's log start fetches a metadata snapshot, whose contents the quorum does not interpret.
//! - `group`: consumer groups. A partition has one owner per generation, and a commit from any other generation is rejected. In
//!   the consumer protocol (KIP-848), a member keeps a partition until it confirms the revocation, whatever the target
//!   assignment says, and rebalances in progress are stored, too.
//! - `share_partition`: a share group's records in one partition, with their locks, as the partition's leader keeps them.
//! - `share_state`: the share coordinator, which stores each share group's progress in a partition. Stored progress is never
//!   undone, except by a higher state epoch. The members of share groups are in `group`.
//! - `txn`: the transaction coordinator. A transaction has one outcome, and is aborted when it times out. A transactional id
//!   expires only when it has no open transaction. The partitions' side of transactions is in `klar-storage`.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod group;
pub mod metadata;
pub mod quorum;
pub mod share_partition;
pub mod share_state;
pub mod txn;
