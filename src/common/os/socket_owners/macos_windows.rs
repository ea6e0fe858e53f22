//! The owners of sockets on macOS and Windows, from the crates `listeners` and `sysinfo`.
//!
//! `listeners` reports only a socket's local address. If unrelated processes use the same one, neither is its owner.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;

use listeners::{Protocol, SocketState};
use sysinfo::{Pid, Process, ProcessRefreshKind, ProcessesToUpdate, System, UpdateKind};

use super::{ProcessDetails, SocketEnds, canonical};

pub fn connections_by_process(
    connections: BTreeMap<SocketEnds, usize>,
) -> BTreeMap<u32, Vec<usize>> {
    let mut holders: BTreeMap<SocketAddr, BTreeSet<u32>> = BTreeMap::new();
    for entry in listeners::get_all().unwrap_or_default() {
        let is_open = matches!(
            entry.state,
            SocketState::Established | SocketState::CloseWait
        );
        if entry.protocol == Protocol::TCP && is_open {
            let address = canonical(entry.socket);
            holders
                .entry(address)
                .or_default()
                .insert(entry.process.pid);
        }
    }

    let mut owned: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
    for ((client, _), index) in connections {
        if let Some(owner) = holders.get(&client).and_then(first_owner) {
            owned.entry(owner).or_default().push(index);
        }
    }
    owned
}

/// A forked child has the sockets of its parent, which is the one that uses them.
fn first_owner(holders: &BTreeSet<u32>) -> Option<u32> {
    let has_inherited =
        |id| holders.len() > 1 && parent_id(id).is_some_and(|parent| holders.contains(&parent));
    let mut owners = holders.iter().copied().filter(|id| !has_inherited(*id));
    owners.next().filter(|_| owners.next().is_none())
}

pub fn parent_id(id: u32) -> Option<u32> {
    read_process(id, ProcessRefreshKind::nothing(), Process::parent).map(Pid::as_u32)
}

/// In seconds since 1970. `sysinfo` gives 0 for a process that it may not read.
pub fn process_start(id: u32) -> Option<u64> {
    read_process(id, ProcessRefreshKind::nothing(), |process| {
        Some(process.start_time()).filter(|seconds| *seconds > 0)
    })
}

pub fn boot_id() -> Option<String> {
    // Windows derives the time from its uptime, so the last second varies.
    let tens_of_seconds = System::boot_time().ok()? / 10;
    (tens_of_seconds > 0).then(|| tens_of_seconds.to_string())
}

/// Whether one listing has each process. A zombie does not count, and a listing that fails has none.
pub fn are_listed(ids: [u32; 2]) -> [bool; 2] {
    let Ok(mut system) = System::new() else {
        return [false; 2];
    };
    let (ids, fields) = (ids.map(Pid::from_u32), ProcessRefreshKind::nothing());
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&ids), false, fields);

    let is_alive = |process: &Process| process.status() != sysinfo::ProcessStatus::Zombie;
    ids.map(|id| system.process(id).is_some_and(is_alive))
}

pub fn process_details(id: u32) -> Option<ProcessDetails> {
    let fields = ProcessRefreshKind::nothing()
        .with_exe(UpdateKind::Always)
        .with_cmd(UpdateKind::Always)
        .with_cwd(UpdateKind::Always);

    read_process(id, fields, |process| {
        // A process whose command line cannot be read still joins its connections.
        let arguments = process.cmd().iter().skip(1);
        Some(ProcessDetails {
            executable: process.exe()?.to_owned(),
            arguments: arguments
                .map(|argument| argument.to_string_lossy().into_owned())
                .collect(),
            working_dir: process.cwd().map(Path::to_owned).unwrap_or_default(),
        })
    })
}

fn read_process<T>(
    id: u32,
    fields: ProcessRefreshKind,
    read: fn(&Process) -> Option<T>,
) -> Option<T> {
    let (mut system, id) = (System::new().ok()?, Pid::from_u32(id));
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[id]), false, fields);
    read(system.process(id)?)
}
