//! Ctrl-C and SIGTERM for a verb that has something to print before it ends.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klar_cluster::Signals;

/// Whether somebody asked this program to end, from now on. Whoever asks twice ends it at once.
pub(super) fn listen() -> std::io::Result<Arc<AtomicBool>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut signals = {
        let _entered = runtime.enter();
        Signals::listen()?
    };
    let asked = Arc::new(AtomicBool::new(false));
    let told = Arc::clone(&asked);
    std::thread::spawn(move || {
        runtime.block_on(async {
            signals.next().await;
            told.store(true, Ordering::Relaxed);
            signals.next_request().await;
            std::process::exit(130);
        });
    });
    Ok(asked)
}
