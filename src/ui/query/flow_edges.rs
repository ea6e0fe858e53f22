//! The figure that is shown for a read or a write.

use klar_base::ids::Time;
use klar_diagnosis::flow::{FlowDirection, FlowEdge, MIN_SHOWN_RATE};

use crate::format;

/// The lag of a group, or else the rate, or else when the last record passed. Empty if none is known.
///
/// A write shows its share of `topic_rate`, so that the arrows into a topic add up to the rate that other views show.
pub fn edge_text(edge: &FlowEdge, topic_rate: f64, now: Time) -> String {
    let rate = match edge.direction {
        FlowDirection::Read => edge.rate.unwrap_or(0.0),
        FlowDirection::Write => edge.write_share * topic_rate,
    };
    match (edge.lag, edge.last_active) {
        (Some(lag), _) => format!("lag {}", format::signed(lag)),
        _ if rate >= MIN_SHOWN_RATE => format::rate(rate),
        (_, Some(then)) => format::ago(now, then),
        _ => String::new(),
    }
}
