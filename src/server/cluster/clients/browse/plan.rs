//! What a search reads, and whether it decodes records.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_model::{BrowseQuery, TopicFormats};

use super::matcher::SearchMode;
use super::topic_queue::TopicQueue;

pub struct SearchPlan {
    pub query: BrowseQuery,
    pub(super) mode: SearchMode,
    pub(super) formats: Arc<BTreeMap<String, TopicFormats>>,
    /// `None` searches only the query's topic.
    pub all_topics: Option<Box<TopicQueue>>,
}

impl SearchPlan {
    pub fn in_raw_bytes(query: BrowseQuery) -> SearchPlan {
        SearchPlan {
            query,
            mode: SearchMode::RawBytes,
            formats: Arc::default(),
            all_topics: None,
        }
    }

    pub fn decoded(
        query: BrowseQuery,
        formats: &Arc<BTreeMap<String, TopicFormats>>,
        all_topics: Option<TopicQueue>,
    ) -> SearchPlan {
        SearchPlan {
            query,
            mode: SearchMode::Decoded,
            formats: Arc::clone(formats),
            all_topics: all_topics.map(Box::new),
        }
    }
}
