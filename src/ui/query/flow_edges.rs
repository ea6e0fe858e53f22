//! The figure that is shown for a read or a write.

use klar_base::ids::Time;
use klar_diagnosis::flow::FlowEdge;

use crate::format;

/// The lag of a group, or else the rate, or else when the last record passed. Empty if none is known.
pub fn edge_text(edge: &FlowEdge, now: Time) -> String {
    match (edge.lag, edge.rate, edge.last_active) {
        (Some(lag), ..) => format!("lag {}", format::signed(lag)),
        (_, Some(rate), _) if rate > 0.0 => format::rate(rate),
        (_, _, Some(then)) => format::ago(now, then),
        _ => String::new(),
    }
}
