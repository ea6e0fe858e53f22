//! A process's system resources: signals, ports, open files, and its console.

use std::io::{self, IsTerminal as _};
use std::os::windows::io::{AsRawHandle as _, AsRawSocket as _};
use std::os::windows::process::CommandExt as _;
use std::process::Command;
use std::ptr::null_mut;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{SockAddr, Socket};
use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};
use windows_sys::Win32::Foundation::FILETIME;
use windows_sys::Win32::Networking::WinSock::{
    SIO_TCP_INITIAL_RTO, SO_EXCLUSIVEADDRUSE, SOL_SOCKET, TCP_INITIAL_RTO_NO_SYN_RETRANSMISSIONS,
    TCP_INITIAL_RTO_PARAMETERS, WSAEACCES, WSAIoctl, setsockopt,
};
use windows_sys::Win32::System::Console::{
    ENABLE_VIRTUAL_TERMINAL_PROCESSING, FreeConsole, GetConsoleMode, GetConsoleProcessList,
    GetStdHandle, STD_ERROR_HANDLE, STD_INPUT_HANDLE, STD_OUTPUT_HANDLE, SetConsoleMode,
    SetStdHandle,
};
use windows_sys::Win32::System::Threading::{CREATE_NO_WINDOW, GetCurrentThread, GetThreadTimes};

use crate::PortReservation;

/// Two sockets can share a port only if any other program may bind it too.
pub const PORT_RESERVATION: PortReservation = PortReservation::WhileClosed;

/// Windows counts in timer ticks of about 16 ms, so only the sum of many short spans is right.
pub fn thread_cpu_time() -> Duration {
    let mut times = [FILETIME::default(); 4];
    let [created, exited, kernel, user] = &mut times;
    // SAFETY: the handle is always valid, and the pointers are to four distinct values that outlive the call.
    unsafe { GetThreadTimes(GetCurrentThread(), created, exited, kernel, user) };

    let hundreds_of_ns =
        |time: &FILETIME| u64::from(time.dwHighDateTime) << 32 | u64::from(time.dwLowDateTime);
    Duration::from_nanos((hundreds_of_ns(kernel) + hundreds_of_ns(user)) * 100)
}

/// Polls for one kind of console event.
type ConsoleEventPoll = Box<dyn FnMut(&mut Context<'_>) -> Poll<Option<()>> + Send>;

/// After a close or shutdown event, Windows ends the program within seconds. It sends no shutdown event to a program that
/// has loaded user32, as every build with the window has.
pub struct StopSignals(Vec<(ConsoleEventPoll, &'static str)>);

impl StopSignals {
    pub fn listen() -> io::Result<StopSignals> {
        let (mut c, mut pause) = (ctrl_c()?, ctrl_break()?);
        let (mut close, mut shutdown) = (ctrl_close()?, ctrl_shutdown()?);
        Ok(StopSignals(vec![
            (Box::new(move |cx| c.poll_recv(cx)), "Ctrl-C"),
            (Box::new(move |cx| pause.poll_recv(cx)), "Ctrl-Break"),
            (
                Box::new(move |cx| close.poll_recv(cx)),
                "its console was closed",
            ),
            (
                Box::new(move |cx| shutdown.poll_recv(cx)),
                "Windows is shutting down",
            ),
        ]))
    }

    pub async fn next(&mut self) -> &'static str {
        std::future::poll_fn(|cx| {
            let heard = self
                .0
                .iter_mut()
                .find_map(|(heard, name)| heard(cx).is_ready().then_some(*name));
            heard.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Windows ends every process of a console that is closed, so this leaves the console. Ctrl-C no longer arrives.
pub fn outlive_terminal() {
    free_console();
}

/// `FreeConsole` closes the console's handles, but leaves their numbers as the standard handles. Windows reuses those
/// numbers, so the log could go into any file (microsoft/terminal#18909). Rust drops what is written to a null handle.
fn free_console() {
    for stream in [STD_INPUT_HANDLE, STD_OUTPUT_HANDLE, STD_ERROR_HANDLE] {
        let mut mode = 0;
        // SAFETY: any handle may be asked for its mode, and the mode outlives the call.
        let is_console = unsafe { GetConsoleMode(GetStdHandle(stream), &mut mode) } != 0;
        // A file or pipe stays open. The klar that has started this one reads its errors from there.
        if is_console {
            // SAFETY: null stands for a missing stream.
            unsafe { SetStdHandle(stream, null_mut()) };
        }
    }

    // SAFETY: no standard handle refers to the console any more.
    unsafe { FreeConsole() };
}

/// Without the option, another program could listen on the same port, too.
pub fn bind(socket: &Socket, address: &SockAddr) -> io::Result<()> {
    let alone = 1_i32.to_ne_bytes();
    // SAFETY: the socket is open, and the option's value outlives the call.
    let set = unsafe {
        let socket = socket.as_raw_socket() as usize;
        setsockopt(socket, SOL_SOCKET, SO_EXCLUSIVEADDRUSE, alone.as_ptr(), 4)
    };
    if set != 0 {
        return Err(io::Error::last_os_error());
    }
    match socket.bind(address) {
        // Another program holds the port exclusively, or Windows has reserved its range for virtual machines.
        Err(error) if error.raw_os_error() == Some(WSAEACCES) => {
            Err(io::ErrorKind::AddrInUse.into())
        }
        bound => bound,
    }
}

/// Windows repeats a refused connection attempt for two seconds. A version that rejects this option keeps doing so.
pub fn disable_connect_retries(socket: &Socket) {
    const UNSPECIFIED_RTT: u16 = u16::MAX;
    let parameters = TCP_INITIAL_RTO_PARAMETERS {
        Rtt: UNSPECIFIED_RTT,
        // The constant is -2, declared wider than its field.
        MaxSynRetransmissions: TCP_INITIAL_RTO_NO_SYN_RETRANSMISSIONS as u8,
    };
    let mut returned_bytes = 0;
    // SAFETY: the socket is open, the input has the stated size, and the call is not overlapped, so it keeps no pointer.
    unsafe {
        WSAIoctl(
            socket.as_raw_socket() as usize,
            SIO_TCP_INITIAL_RTO,
            (&raw const parameters).cast(),
            size_of_val(&parameters) as u32,
            null_mut(),
            0,
            &mut returned_bytes,
            null_mut(),
            None,
        )
    };
}

/// There is no limit that sockets and files share.
pub fn open_files() -> Option<u64> {
    None
}

pub fn keep_freed_buffers() {}

pub fn exit_immediately(status: i32) -> ! {
    std::process::exit(status)
}

pub fn raise_open_files(wanted: u64) -> Option<u64> {
    Some(wanted)
}

/// A program started by a click is alone on its console; one started from a shell shares it.
pub fn leave_own_console() -> bool {
    let stderr = io::stderr();
    let is_redirected = !stderr.as_raw_handle().is_null() && !stderr.is_terminal();
    let mut processes = [0; 2];
    // SAFETY: there is room for as many numbers as the length argument says.
    let sharing = unsafe { GetConsoleProcessList(processes.as_mut_ptr(), 2) };
    if sharing == 1 {
        free_console();
    }
    sharing < 2 && !is_redirected
}

pub fn without_console(command: &mut Command) -> &mut Command {
    command.creation_flags(CREATE_NO_WINDOW)
}

/// A console shows colours once they are enabled. A terminal that is not a real console, such as Git's, needs no
/// enabling.
pub fn shows_colours() -> bool {
    let stderr = io::stderr();
    let mut mode = 0;
    // SAFETY: the handle is this process's stderr, and the mode outlives the calls.
    stderr.is_terminal()
        && unsafe {
            let console = stderr.as_raw_handle();
            GetConsoleMode(console, &mut mode) == 0
                || SetConsoleMode(console, mode | ENABLE_VIRTUAL_TERMINAL_PROCESSING) != 0
        }
}
