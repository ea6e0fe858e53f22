//! `klar ctl stream`: connects standard input and output to the cluster, for a window that attaches through this command.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klar_source::attached::protocol::{StreamGreeting, StreamRequest};

use crate::cli::control_client::{connect_and_send, next_line, send_to_any_version};
use crate::cli::error::CtlError;

const CHUNK_BYTES: usize = 8 * 1024;

/// Runs until standard input ends, or the cluster stops or becomes unresponsive.
pub fn run(dir: &Path) -> Result<(), CtlError> {
    let mut stdout = io::stdout().lock();
    if stdout.is_terminal() {
        let why = "the stream is binary and cannot go to a terminal; run it through `klar attach -- COMMAND`, without -t";
        return Err(CtlError::Usage(why.into()));
    }
    let mut print = |bytes: &[u8]| {
        let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
        written.map_err(CtlError::Output)
    };
    // The window may be another program than this one, so it checks the format in the greeting itself.
    let mut snapshots = send_to_any_version(dir, &StreamRequest::Stream)?;
    let greeting = next_line(&mut snapshots)?;
    let viewer = match serde_json::from_str(&greeting).map_err(CtlError::InvalidResponse)? {
        StreamGreeting::Attached { viewer, .. } => viewer,
        StreamGreeting::Failed(failure) => {
            print(greeting.as_bytes())?;
            return Err(CtlError::Failed(failure));
        }
    };
    let mut input = connect_and_send(dir, &StreamRequest::StreamInput { viewer })?;
    print(greeting.as_bytes())?;
    let lacks_input = Arc::new(AtomicBool::new(false));
    let is_empty = Arc::clone(&lacks_input);
    std::thread::spawn(move || {
        let (mut chunk, mut has_read) = ([0; CHUNK_BYTES], false);
        while let Ok(length @ 1..) = io::stdin().read(&mut chunk) {
            has_read = true;
            if input.write_all(&chunk[..length]).is_err() {
                break;
            }
        }
        // Dropping `input` then makes the cluster end the stream.
        is_empty.store(!has_read, Ordering::Release);
    });
    loop {
        let chunk = match snapshots.fill_buf() {
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                return Err(CtlError::NoResponse(error));
            }
            Ok([]) | Err(_) => break,
            Ok(chunk) => chunk,
        };
        let length = chunk.len();
        print(chunk)?;
        snapshots.consume(length);
    }
    if lacks_input.load(Ordering::Acquire) {
        let why = "the stream needs its standard input; pass -i to `docker exec` or `kubectl exec`";
        return Err(CtlError::Usage(why.into()));
    }
    Ok(())
}
