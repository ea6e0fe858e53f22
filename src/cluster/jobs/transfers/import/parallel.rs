//! Prepares the chunks of a file on several threads, and delivers them in the order of the file.
//!
//! The threads pass the parser round in a ring, and each prepares what it has parsed. So a record is freed by the thread
//! that has allocated it, which a thread for each stage would not do.

use std::sync::mpsc::{self, Receiver, Sender, SyncSender};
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
    let selection = &selection;
    let threads = thread::available_parallelism().map_or(1, |cores| cores.get().min(MAX_THREADS));

    let (mut successors, turns): (Vec<Sender<ChunkParser>>, Vec<_>) =
        (0..threads).map(|_| mpsc::channel()).unzip();
    successors[0].send(parser).expect("its receiver is here");
    successors.rotate_left(1);

    thread::scope(|scope| {
        let mut outputs = Vec::with_capacity(threads);
        for (turns, successor) in turns.into_iter().zip(successors) {
            let (sender, receiver) = mpsc::sync_channel(1);
            outputs.push(receiver);
            let work = move || prepare_chunks(&turns, &successor, selection, &sender);
            // A thread that cannot start closes its channels, as one that fails does.
            let thread = thread::Builder::new().name("prepare records".into());
            let _ = thread.spawn_scoped(scope, work);
        }

        // The outputs are dropped before the scope waits for the threads, which ends these.
        for output in outputs.iter().cycle() {
            let Ok(prepared) = output.recv() else {
                break;
            };
            if !deliver(joiner.join(selection, prepared)) {
                break;
            }
        }
    });
}

/// When one thread returns, its successor gets no further turn, and so the whole ring ends.
fn prepare_chunks(
    turns: &Receiver<ChunkParser>,
    successor: &Sender<ChunkParser>,
    selection: &ImportSelection,
    output: &SyncSender<PreparedChunk>,
) {
    for mut parser in turns {
        let parsed = parser.parse_chunk();
        let has_more = !parser.has_ended() && successor.send(parser).is_ok();

        if output.send(selection.prepare_chunk(parsed)).is_err() || !has_more {
            return;
        }
    }
}
