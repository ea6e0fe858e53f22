//! What a recording keeps of the traced requests. All of them would fill its memory within seconds.

use std::sync::Arc;

use klar_model::{ClusterSnapshot, TrafficPage, TrafficSnapshot};

/// The most traced requests in a recorded snapshot: about as many as the Traffic view shows without scrolling.
pub const MAX_RECORDED_REQUESTS: usize = 30;

/// Removes the selected request's frames, and all but the newest watched requests.
pub(super) fn keep_newest_requests(snapshot: &mut ClusterSnapshot) {
    let traffic = snapshot.traffic.as_mut();
    let watched = traffic.filter(|traffic| traffic.view.is_some());
    if let Some((query, page)) = watched.and_then(|traffic| Arc::make_mut(traffic).view.as_mut()) {
        let left_out = page.requests.len().saturating_sub(MAX_RECORDED_REQUESTS);
        query.selected = None;
        *page = Arc::new(TrafficPage {
            requests: page.requests[left_out..].to_vec(),
            has_more: page.has_more || left_out > 0,
            selected: None,
            ..**page
        });
    }
}

/// The traffic as a snapshot in a file has it, which is only the findings. If `before` has the same findings, they are shared.
pub(super) fn only_findings(
    traffic: Option<&TrafficSnapshot>,
    before: Option<&TrafficSnapshot>,
) -> Option<Arc<TrafficSnapshot>> {
    let traffic = traffic?;
    let same = before.filter(|before| before.findings == traffic.findings);
    Some(Arc::new(TrafficSnapshot {
        findings: Arc::clone(&same.unwrap_or(traffic).findings),
        view: None,
    }))
}
