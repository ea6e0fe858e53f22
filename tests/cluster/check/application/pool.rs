//! A consumer with a pool of workers, each of which has its own connection.

use std::collections::BTreeSet;
use std::sync::mpsc;

use super::*;

/// One fewer than the input, so that the last record is never the first write, which `slow-partition` holds.
const WORKERS: usize = KEYS.len() - 1;
/// A late first commit in the run without faults makes klar wait this long for one, so a busy machine changes nothing.
const FIRST_COMMIT_DELAY: Duration = Duration::from_secs(5);

pub fn consume(behaviour: ProgramBehaviour, start: u32) {
    let mut member = GroupMembership::join(GROUP, start);
    let input = member.fetch();
    let mut unfinished: BTreeSet<i64> = input.iter().map(|record| record.next - 1).collect();
    let outputs = KEYS.map(|_| connect_to_leader("invoices"));
    let mut jobs = outputs.into_iter().zip(input);

    let (sender, finished) = mpsc::channel();
    let start_worker = |(mut output, record): (Client, InputRecord)| {
        let sender = sender.clone();
        std::thread::spawn(move || {
            write(&mut output, &record.key, behaviour);
            sender.send(record.next).unwrap();
        });
    };
    jobs.by_ref().take(WORKERS).for_each(start_worker);
    if start == 1 {
        std::thread::sleep(FIRST_COMMIT_DELAY);
    }

    let mut highest = 0;
    while !unfinished.is_empty() {
        let next = finished.recv().unwrap();
        unfinished.remove(&(next - 1));
        highest = next.max(highest);
        let lowest_unfinished = (unfinished.first().copied())
            .filter(|_| behaviour == ProgramBehaviour::CommitsLowestUnfinished);
        member.commit(lowest_unfinished.unwrap_or(highest)).unwrap();
        jobs.by_ref().take(1).for_each(start_worker);
    }
}
