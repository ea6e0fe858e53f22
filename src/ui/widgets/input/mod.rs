//! Interprets keys, clicks and dropped files, and guards against accidental input.

pub mod click_guard;
pub mod edit_order;
pub mod enter_key;
pub mod file_drop;
pub mod focus_group;
pub mod key_press;
pub mod line_paste;
pub mod tab_selects;
pub mod type_ahead;
