//! How the window reaches clusters that klar does not run, without depending on the crate that connects to them.

use std::io;
use std::path::Path;

use klar_access::Access;
use klar_inspect::UnfinishedCopy;

use crate::Source;
use crate::copying::{CopyOrder, Copying};

/// Which cluster to open.
#[derive(Debug, Clone)]
pub struct Remote {
    /// What the user calls it.
    pub name: String,
    /// It is production, and shown in red.
    pub marked: bool,
    pub access: Access,
}

/// The functions that connect to other clusters. The program passes them to the window when it opens it.
#[derive(Debug, Clone, Copy)]
pub struct RemoteBackend {
    /// Opens a cluster and returns at once. Its snapshots report how connecting goes.
    pub open: fn(Remote) -> io::Result<Box<dyn Source>>,
    /// Begins to plan a copy. The callback runs on another thread whenever the copy's state changes.
    pub plan_copy: fn(CopyOrder, Box<dyn Fn() + Send>) -> Copying,
    /// Lists the interrupted copies whose journals are in this data directory.
    pub unfinished_copies: fn(&Path) -> Vec<UnfinishedCopy>,
}
