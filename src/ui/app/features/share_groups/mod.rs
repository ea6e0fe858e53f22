//! A share group's page and inspector.

pub mod inspector;
pub mod page;
