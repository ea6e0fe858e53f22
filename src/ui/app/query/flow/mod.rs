//! What the Flow view draws: the visible part of the graph of applications and topics, its layout, and the path of a
//! followed key. The graph itself comes from `klar_diagnosis::flow`.

pub mod diagram;
pub mod edge_text;
pub mod followed;
pub mod layout;
pub mod path;
