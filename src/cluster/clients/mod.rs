//! klar's own clients. What is public here works with any cluster, and serves copies and the command-line tools.

pub use crate::admin::connection::{AdminConnection, CallTimeout};
pub use crate::admin::groups::group_failure;
pub use crate::driver::ClientDriver;
pub use crate::transfers::decoding::{
    RangeFilter, SchemaFinder, TopicDecoder, filter_failure, record_input,
};
pub use crate::transfers::reading::{PartitionSpans, TopicRangeReader, find_spans, span_length};
