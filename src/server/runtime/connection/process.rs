//! Finds an application's process before its connection gets a response.
//!
//! The system knows a socket's owner only while the socket is open, and a tool such as kcat is done within milliseconds.
//! A client that waits for its first response cannot be.

use std::rc::Rc;
use std::time::Duration;

use klar_model::ConnectionOwner;
use tokio::task::spawn_local;
use tokio::time::timeout;

use super::ClientConnection;
use crate::intercept::ConnectedClient;

/// A lookup takes about a millisecond on an idle Linux, but much longer on a busy one, and on systems that list all processes
/// for it. A later result applies only to later requests, so a short connection ends without a process, and one program
/// looks like two. Containers of Docker Desktop also need the result before their first Metadata response.
const MAX_LOOKUP_WAIT: Duration = Duration::from_millis(500);

impl ClientConnection<'_> {
    pub(super) async fn find_process(&self, client: &ConnectedClient) {
        let local = self.stream.local_addr().ok();
        let lookup = local.and_then(|local| self.driver.interceptor.announce(client, local));
        let Some(mut lookup) = lookup else {
            return;
        };

        let id = client.connection;
        let driver = Rc::clone(self.driver);
        let client_process = Rc::clone(&client.process);
        let on_found = move |owner: ConnectionOwner| {
            if let Some(process) = owner.process() {
                client_process.get_or_init(|| process);
            }
            // Driving fails only after a crash, when it no longer matters.
            let _ = driver.drive(|broker, _| broker.on_owner_found(id, &owner));
        };

        match timeout(MAX_LOOKUP_WAIT, &mut lookup).await {
            Ok(Ok(owner)) => on_found(owner),
            Ok(Err(_)) => {}
            Err(_) => {
                spawn_local(async move {
                    if let Ok(owner) = lookup.await {
                        on_found(owner);
                    }
                });
            }
        }
    }
}
