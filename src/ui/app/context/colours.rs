//! Gives the records in view their colours.

use super::ViewContext;

impl ViewContext<'_> {
    /// Call once per frame, before the views are drawn.
    pub fn observe_colours(&mut self) {
        let flow = self.state.colours_by_producer().then(|| self.flow());
        self.state.observe_colours(self.snapshot, flow.as_deref());
    }
}
