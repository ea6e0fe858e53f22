//! Writes to stderr on a separate thread, so that a blocked terminal or a full pipe stops no other thread.
//!
//! Lines keep their order. Those that find the queue full are dropped, and their number is reported in their place.
//! Until [`start`] is called, every thread writes for itself.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, ErrorKind, Write};
use std::panic::PanicHookInfo;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use klar_model::amounts::pluralize;

const MAX_QUEUED_LOG_BYTES: u64 = 4 << 20;
/// Errors and panics still fit when the log has filled the queue.
const MAX_QUEUED_BYTES: u64 = MAX_QUEUED_LOG_BYTES + (1 << 20);
/// An output that accepts nothing for this long counts as blocked.
pub const BLOCKED_OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a panic waits for its message, because the process may abort next.
const PANIC_FLUSH_TIMEOUT: Duration = Duration::from_millis(100);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The delay before another write to a full output that does not block.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

static STDERR: OnceLock<OutputQueue> = OnceLock::new();

/// Queues logs, messages and panics from now on. Call [`flush`] before the process exits.
///
/// # Errors
/// The system cannot spawn another thread.
pub fn start() -> io::Result<()> {
    if STDERR.set(OutputQueue::start(io::stderr())?).is_ok() {
        std::panic::set_hook(Box::new(report_panic));
    }
    Ok(())
}

/// Writes a message that is no part of the log.
pub fn write_message(text: &str) {
    write_within(text.as_bytes(), MAX_QUEUED_BYTES);
}

/// Waits until everything queued so far is written, unless stderr is blocked.
pub fn flush() {
    if let Some(queue) = STDERR.get() {
        queue.flush(BLOCKED_OUTPUT_TIMEOUT, Duration::MAX);
    }
}

/// Calls [`flush`] when it is dropped, also during a panic.
pub struct FlushOnDrop;

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        flush();
    }
}

/// The log's output. Each write is kept or dropped as a whole, and never fails.
pub struct StderrLogWriter;

impl Write for StderrLogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        write_within(bytes, MAX_QUEUED_LOG_BYTES);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write_within(text: &[u8], limit_bytes: u64) {
    match STDERR.get() {
        Some(queue) => queue.push(text, limit_bytes),
        None => write_fully(&mut io::stderr().lock(), text),
    }
}

/// The standard hook would write on the panicking thread, which could then not report its crash.
fn report_panic(panic: &PanicHookInfo<'_>) {
    let current = thread::current();
    let name = current.name().unwrap_or("<unnamed>");
    let backtrace = Backtrace::capture();
    let details = match backtrace.status() {
        BacktraceStatus::Captured => backtrace.to_string(),
        _ => "Set RUST_BACKTRACE=1 for a backtrace.\n".to_owned(),
    };

    write_message(&format!("thread '{name}' {panic}\n{details}"));
    if let Some(queue) = STDERR.get() {
        queue.flush(PANIC_FLUSH_TIMEOUT, PANIC_FLUSH_TIMEOUT);
    }
}

enum QueuedOutput {
    Text(Vec<u8>),
    /// Marks where lines began to be dropped.
    Gap,
}

impl QueuedOutput {
    /// Never 0, so that a flush waits for every entry.
    fn size_bytes(&self) -> u64 {
        match self {
            QueuedOutput::Text(text) => text.len() as u64 + 1,
            QueuedOutput::Gap => 1,
        }
    }
}

#[derive(Default)]
struct OutputCounters {
    accepted_bytes: AtomicU64,
    written_bytes: AtomicU64,
    unreported_drops: AtomicU64,
}

struct OutputQueue {
    entries: mpsc::Sender<QueuedOutput>,
    counters: Arc<OutputCounters>,
}

impl OutputQueue {
    fn start(output: impl Write + Send + 'static) -> io::Result<OutputQueue> {
        let (entries, queued) = mpsc::channel();
        let counters = Arc::new(OutputCounters::default());
        let shared = Arc::clone(&counters);
        thread::Builder::new()
            .name("stderr".into())
            .spawn(move || write_entries(output, queued, &shared))?;
        Ok(OutputQueue { entries, counters })
    }

    fn push(&self, text: &[u8], limit_bytes: u64) {
        let accepted = self.counters.accepted_bytes.load(SeqCst);
        let written = self.counters.written_bytes.load(SeqCst);
        if accepted.saturating_sub(written) < limit_bytes {
            return self.send(QueuedOutput::Text(text.to_vec()));
        }

        let lines = text.iter().filter(|byte| **byte == b'\n').count().max(1) as u64;
        if self.counters.unreported_drops.fetch_add(lines, SeqCst) == 0 {
            self.send(QueuedOutput::Gap);
        }
    }

    fn send(&self, entry: QueuedOutput) {
        self.counters
            .accepted_bytes
            .fetch_add(entry.size_bytes(), SeqCst);
        // The thread runs as long as this sender exists.
        let _ = self.entries.send(entry);
    }

    /// Gives up after `stall_timeout` without progress, or after `timeout` in all.
    fn flush(&self, stall_timeout: Duration, timeout: Duration) {
        let target = self.counters.accepted_bytes.load(SeqCst);
        let started = Instant::now();
        let mut last_progress = started;
        let mut written = self.counters.written_bytes.load(SeqCst);

        while written < target
            && last_progress.elapsed() < stall_timeout
            && started.elapsed() < timeout
        {
            thread::sleep(POLL_INTERVAL);
            let latest = self.counters.written_bytes.load(SeqCst);
            if latest > written {
                written = latest;
                last_progress = Instant::now();
            }
        }
    }
}

fn write_entries(
    mut output: impl Write,
    queued: mpsc::Receiver<QueuedOutput>,
    counters: &OutputCounters,
) {
    for entry in queued {
        match &entry {
            QueuedOutput::Text(text) => write_fully(&mut output, text),
            QueuedOutput::Gap => {
                let lines = pluralize(counters.unreported_drops.swap(0, SeqCst), "log line");
                let notice =
                    format!("klar: dropped {lines}, because stderr was blocked or too slow.\n");
                write_fully(&mut output, notice.as_bytes());
            }
        }
        counters.written_bytes.fetch_add(entry.size_bytes(), SeqCst);
    }
}

/// A failed write is ignored, since there is nowhere left to report it.
fn write_fully(output: &mut impl Write, mut text: &[u8]) {
    while !text.is_empty() {
        match output.write(text).map_err(|error| error.kind()) {
            Ok(length @ 1..) => text = &text[length..],
            // Another process may have made a shared terminal or pipe non-blocking.
            Err(ErrorKind::WouldBlock | ErrorKind::Interrupted) => thread::sleep(RETRY_INTERVAL),
            Ok(0) | Err(_) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Accepts nothing until the sender of `blocked` is dropped.
    struct BlockedOutput {
        blocked: mpsc::Receiver<()>,
        written: mpsc::Sender<String>,
    }

    impl Write for BlockedOutput {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let _ = self.blocked.recv();
            let _ = self
                .written
                .send(String::from_utf8_lossy(bytes).into_owned());
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_blocked_output_delays_nobody_and_its_dropped_lines_are_counted() {
        let (block, blocked) = mpsc::channel();
        let (written, output) = mpsc::channel();
        let queue = OutputQueue::start(BlockedOutput { blocked, written }).unwrap();

        for text in ["one\n", "two\n", "three\n", "four\nfive\n"] {
            queue.push(text.as_bytes(), 8);
        }
        queue.push(b"an error\n", 100);
        queue.flush(POLL_INTERVAL, Duration::MAX);
        assert_eq!(output.try_iter().count(), 0);

        drop(block);
        queue.flush(Duration::MAX, Duration::MAX);
        assert_eq!(
            output.try_iter().collect::<String>(),
            "one\ntwo\nklar: dropped 3 log lines, because stderr was blocked or too slow.\nan error\n"
        );

        queue.push(b"longer than the limit\n", 8);
        queue.push(b"dropped\n", 0);
        queue.flush(Duration::MAX, Duration::MAX);
        assert_eq!(
            output.try_iter().collect::<String>(),
            "longer than the limit\nklar: dropped 1 log line, because stderr was blocked or too slow.\n"
        );
    }

    #[test]
    fn a_closed_output_holds_up_no_flush() {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        let queue = OutputQueue::start(writer).unwrap();

        queue.push(b"one\n", 100);
        queue.push(b"two\n", 100);
        queue.flush(Duration::MAX, Duration::MAX);
    }
}
