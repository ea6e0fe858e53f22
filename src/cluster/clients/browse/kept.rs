//! The searches that a search of another topic has replaced. They have no connections, and can be resumed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use klar_base::ids::Time;
use klar_client::ClientConfig;
use klar_model::{BrowseState, SearchRequest, TopicFormats};

use super::{RecordBrowser, SearchPlan};

const MAX_KEPT_SEARCHES: usize = 8;
const MAX_KEPT_BYTES: usize = 256 * 1024 * 1024;

/// At most one search per topic, oldest first.
#[derive(Default)]
pub struct KeptSearches(VecDeque<KeptSearch>);

struct KeptSearch {
    browser: RecordBrowser,
    was_running: bool,
    bytes: usize,
}

impl KeptSearches {
    /// Call it when a search of `topic` takes the place of another, or of none.
    pub fn on_replaced(&mut self, replaced: Option<RecordBrowser>, topic: &str) {
        self.0.extend(replaced.map(|mut browser| {
            let was_running = browser.state() == BrowseState::Running;
            browser.pause();
            let bytes = browser.row_bytes() + browser.selector.key_bytes();
            KeptSearch {
                browser,
                was_running,
                bytes,
            }
        }));
        self.0
            .retain(|kept| kept.browser.query.topic != topic && kept.bytes <= MAX_KEPT_BYTES);

        while self.0.len() > MAX_KEPT_SEARCHES
            || self.0.iter().map(|kept| kept.bytes).sum::<usize>() > MAX_KEPT_BYTES
        {
            self.0.pop_front();
        }
    }

    /// Takes the search that a plan wants to resume, in the state that it had.
    pub fn take(
        &mut self,
        now: Time,
        plan: &SearchPlan,
        links: &ClientConfig,
    ) -> Option<RecordBrowser> {
        let index = self
            .0
            .iter()
            .position(|kept| kept.browser.is_resumed_by(&plan.request))?;
        let KeptSearch {
            mut browser,
            was_running,
            ..
        } = self.0.remove(index)?;

        browser.reader = plan.reader(links.clone());
        if was_running {
            browser.resume(now);
        }
        Some(browser)
    }

    /// Drops the searches that may have a different result with these formats and the current schemas.
    pub fn renew_decoders(&mut self, formats: &Arc<BTreeMap<String, TopicFormats>>) {
        self.0
            .retain_mut(|kept| kept.browser.renew_decoder(formats).is_none());
    }
}

impl RecordBrowser {
    pub fn is_resumed_by(&self, request: &SearchRequest) -> bool {
        request.resume
            && (&self.query, &self.selector.selection) == (&request.query, &request.selection)
            && self.until_ms == request.until_ms
            && !matches!(self.state(), BrowseState::Failed(_))
    }
}
