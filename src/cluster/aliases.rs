//! Earlier names of public methods. They stay, hidden from the documentation, so that programs written against a release
//! keep compiling. klar's own code does not use them.

use std::io;

use klar_os::LocalAcceptor;
use tokio::sync::mpsc;

use crate::*;

#[doc(hidden)]
impl control::ControlServer {
    pub async fn converse(
        &self,
        acceptor: io::Result<LocalAcceptor>,
        requests: mpsc::Sender<ClusterRequest>,
    ) {
        self.serve(acceptor, requests).await
    }
}
