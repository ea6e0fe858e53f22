//! A process's system resources: signals, ports, open files, and its terminal.

use std::io::{self, IsTerminal as _};
use std::process::Command;
use std::task::Poll;

use rlimit::Resource;
use socket2::{SockAddr, Socket};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::Hold;

/// How ports are kept here. Where a bound socket keeps others from listening on its port, ours would, too.
pub const HOLD: Hold = if cfg!(target_os = "linux") {
    Hold::Beside
} else {
    Hold::Never
};

/// What asks a program to stop, heard from the moment this is made.
pub struct StopSignals(Vec<(Signal, &'static str)>);

impl StopSignals {
    /// Begins to listen, within a runtime.
    pub fn listen() -> io::Result<StopSignals> {
        Ok(StopSignals(vec![
            (signal(SignalKind::terminate())?, "SIGTERM"),
            (signal(SignalKind::interrupt())?, "Ctrl-C"),
            (signal(SignalKind::hangup())?, "its terminal is gone"),
        ]))
    }

    /// The next one's name.
    pub async fn next(&mut self) -> &'static str {
        std::future::poll_fn(|cx| {
            let heard = self
                .0
                .iter_mut()
                .find_map(|(signal, name)| signal.poll_recv(cx).is_ready().then_some(*name));
            heard.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Binds a socket that is to listen. No other program gets its port, and connections of an earlier socket are not in the
/// way. A port that somebody has is [`io::ErrorKind::AddrInUse`].
pub fn bind(socket: &Socket, address: &SockAddr) -> io::Result<()> {
    socket.set_reuse_address(true)?;
    socket.bind(address)
}

/// How many files this process may have open; `None` where nobody says.
pub fn open_files() -> Option<u64> {
    Resource::NOFILE.get_soft().ok()
}

/// Raises that limit to `wanted`, or as far as it may be. It never falls. Returns what it is now.
pub fn raise_open_files(wanted: u64) -> Option<u64> {
    let (soft, hard) = Resource::NOFILE.get().ok()?;
    let wanted = hard.min(wanted).max(soft);
    match Resource::NOFILE.set(wanted, hard) {
        Ok(()) => Some(wanted),
        Err(_) => Some(soft),
    }
}

/// Gives up a console that opened for this program alone, because somebody clicked on it. True if nobody reads its stderr
/// then.
pub fn leave_own_console() -> bool {
    false
}

/// Has a program begin without a console that would open for it.
pub fn without_console(command: &mut Command) -> &mut Command {
    command
}

/// Whether stderr is read by somebody who sees colours instead of their codes.
pub fn shows_colours() -> bool {
    io::stderr().is_terminal()
}
