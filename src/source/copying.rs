//! Copies between two clusters, for the window. A copy belongs to neither cluster, so it is not part of a picture.

pub use crate::cluster::copying::{CopyEnd, CopyOrder, Copying, unfinished_copies};
