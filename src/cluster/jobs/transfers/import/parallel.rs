//! Prepares the chunks of a file on several threads, and delivers them in the order of the file.
//!
//! The threads take turns at the parser, and each prepares what it has parsed. So a record is freed by the thread that has
//! allocated it, which a thread for each stage would not do.

use std::sync::Mutex;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;

use klar_files::import::{ChunkParser, ChunkReader, ImportSelection, PreparedChunk, RecordChunk};

/// Only one thread parses at a time, so further ones would mostly wait.
const MAX_THREADS: usize = 4;

/// Reads until `deliver` returns false, or the file has ended. If a thread fails, the last chunk is never delivered.
pub(super) fn read_in_parallel(reader: ChunkReader, mut deliver: impl FnMut(RecordChunk) -> bool) {
    let ChunkReader {
        parser,
        selection,
        mut joiner,
    } = reader;
    let parser = &Mutex::new(parser);
    let selection = &selection;
    let threads = thread::available_parallelism().map_or(1, |cores| cores.get().min(MAX_THREADS));

    thread::scope(|scope| {
        let (queue, in_order) = mpsc::sync_channel(threads);
        for _ in 0..threads {
            let queue = queue.clone();
            let thread = thread::Builder::new().name("prepare records".into());
            // The others do the work of a thread that cannot start.
            let _ = thread.spawn_scoped(scope, move || prepare_chunks(parser, selection, &queue));
        }
        drop(queue);

        // Leaving the loop drops the queue, which ends the threads.
        for pending in in_order {
            let Ok(prepared) = pending.recv() else {
                break;
            };
            if !deliver(joiner.join(selection, prepared)) {
                break;
            }
        }
    });
}

fn prepare_chunks(
    parser: &Mutex<ChunkParser>,
    selection: &ImportSelection,
    queue: &SyncSender<Receiver<PreparedChunk>>,
) {
    loop {
        // After a panic, the parser may have lost records.
        let Ok(mut turn) = parser.lock() else {
            return;
        };

        // The chunk takes its place in the queue during this turn, so that the queue has the order of the file.
        let (done, pending) = mpsc::channel();
        if turn.has_ended() || queue.send(pending).is_err() {
            return;
        }
        let parsed = turn.parse_chunk();
        drop(turn);

        if done.send(selection.prepare_chunk(parsed)).is_err() {
            return;
        }
    }
}
