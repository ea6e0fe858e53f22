//! Tests of share groups in the window: the diagram, the page around it, and klar's own share consumers.

mod diagram;
pub mod fake;
