//! Fault injection: which requests a rule hits, and what their clients get instead. *Pure.*
//!
//! The runtime passes each request to [`ArmedRules::check`] and executes the [`FaultAction`]. Nothing here uses sockets,
//! clocks or threads; the only shared state is each rule's counters, which are atomic, so that `times` and `nth` hold across
//! brokers.
//!
//! No API has its own response builder. A row of `error_table` names the arrays of a request and its response, and
//! `split` moves entries from one to the other by the field tables of `klar-protocol`. `message`, `resources` and `split`
//! know nothing of rules, and `partial` offers them to the broker's authorizer. Only a ShareFetch keeps its failed
//! entries, because of its session (`share_fetch`).

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod armed;
mod error_spec;
mod error_table;
mod matching;
mod message;
mod names;
mod partial;
mod presets;
mod resolve;
mod resources;
mod share_fetch;
mod split;
mod throttle_time;

pub use armed::{ArmedRule, ArmedRules, FaultAction, IncomingRequest};
pub use error_spec::{ApiErrors, ErrorGroup, ErrorLevel, PossibleError, RequestCondition};
pub use error_table::{API_ERRORS, possible_errors, selectable_apis};
pub use message::{MessageStruct, MessageValue};
pub use names::api_by_name;
pub use partial::{FailedEntries, PartialRequest};
pub use presets::{InjectionPreset, presets};
pub use resolve::resolve_rule;
pub use resources::{
    EntryScope, KEY_TYPE_GROUP, KEY_TYPE_TRANSACTION, RequestResources, TopicNameLookup,
    is_partition_field,
};
pub use split::{ErrorResponseBuilder, MessageEntry};
pub use throttle_time::{throttle_time_ms, with_throttle_time};
