//! Describes share groups (KIP-932): the state of each record, and what each member does.

mod members;
mod records;

pub use self::members::{MemberCondition, ShareMemberRow, counts_text, share_members};
pub use self::records::{RecordLock, RecordPhase, SharedRecord, seconds_text};
