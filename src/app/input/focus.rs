//! The keyboard focus, where it decides what the arrow keys do.

use egui::{Context, Id, Memory};
use klar_base::ids::BrokerId;
use klar_inspect::ClusterSnapshot;

/// The tiles on a broker's card.
pub fn tiles(broker: BrokerId) -> Id {
    Id::unique(("heatmap of broker", broker.0))
}

/// Whether the tiles of some broker have the keyboard: arrows move from tile to tile.
pub fn is_on_tiles(ctx: &Context, picture: &ClusterSnapshot) -> bool {
    let focused = ctx.memory(Memory::focused);
    let mut brokers = picture.brokers.iter();
    focused.is_some_and(|focused| brokers.any(|broker| tiles(broker.id) == focused))
}
