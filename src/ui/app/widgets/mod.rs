//! The small parts every view is made of, so that they look and read alike everywhere.
//!
//! Each takes its colours and sizes from the theme and gives its control an accessible name.

mod button;
mod cell_paint;
mod drop_down;
mod elision;
pub mod field_row;
pub mod filter_box;
pub mod glossary_label;
mod inline_code;
mod key_legend;
pub mod lane;
mod lane_bars;
pub mod lane_cards;
pub mod lane_cells;
pub mod lane_flags;
mod lane_gaps;
mod lane_groups;
pub mod lane_lost;
mod lane_markers;
pub mod lane_paint;
mod lane_parts;
mod lane_shapes;
pub mod lane_transactions;
pub mod lane_viewport;
mod list;
mod properties;
pub mod record_card;
pub mod record_grid;
mod scrolling_rows;
pub mod share_diagram;
pub mod stage_bar;
mod table;
mod text;

pub use button::*;
pub use cell_paint::paint_cell_text;
pub use drop_down::{config_field, drop_down, selected_name};
pub use elision::*;
pub use glossary_label::{glossary_card, muted_term, small_term, term_cell, term_heading};
pub use inline_code::*;
pub use key_legend::*;
pub use list::*;
pub use properties::*;
pub use scrolling_rows::ScrollingRows;
pub use table::*;
pub use text::*;
