//! The owners of sockets on Linux: the socket tables have a connection's inode, and a process's descriptors link to it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};

use super::procfs::{parse_row, process_dir, process_ids, socket_inode};
use super::sock_diag::client_inode;
use super::{MAX_ANCESTORS, ProcessDetails, SocketEnds};

/// A class path can be long, and the main class comes after it.
const MAX_COMMAND_LINE_BYTES: u64 = 256 * 1024;

pub fn connections_by_process(
    connections: BTreeMap<SocketEnds, usize>,
) -> BTreeMap<u32, Vec<usize>> {
    let mut wanted = socket_inodes(connections);
    let mut owned: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
    let process_ids = if wanted.is_empty() {
        Vec::new()
    } else {
        process_ids()
    };

    // A new connection usually belongs to a new process.
    for id in process_ids.into_iter().rev() {
        let descriptors = fs::read_dir(process_dir(id).join("fd"));
        for descriptor in descriptors.into_iter().flatten().flatten() {
            let path = descriptor.path();
            if let Some(inode) = socket_inode(&path)
                && let Some(index) = wanted.remove(&inode)
            {
                let owner = first_owner(id, &descriptor.file_name(), inode);
                owned.entry(owner).or_default().push(index);
            }
        }
        if wanted.is_empty() {
            break;
        }
    }
    owned
}

/// Maps the inode of each client socket to its connection's index.
fn socket_inodes(mut wanted: BTreeMap<SocketEnds, usize>) -> BTreeMap<u64, usize> {
    let mut inodes = BTreeMap::new();
    wanted.retain(|ends, index| {
        let inode = client_inode(*ends);
        inodes.extend(inode.zip(Some(*index)));
        inode.is_none()
    });

    // A table can skip a row if sockets close while it is read, so what is missing gets a second reading.
    for table in ["/proc/net/tcp", "/proc/net/tcp6"].repeat(2) {
        if wanted.is_empty() {
            break;
        }
        let rows = fs::File::open(table).map(|file| BufReader::new(file).lines());
        for row in rows.into_iter().flatten().map_while(Result::ok) {
            if let Some((ends, inode)) = parse_row(&row)
                && let Some(index) = wanted.remove(&ends)
            {
                inodes.insert(inode, index);
            }
            if wanted.is_empty() {
                break;
            }
        }
    }
    // A closed socket stays in the table without an inode.
    inodes.remove(&0);
    inodes
}

/// A forked child has the sockets of its parent, which is the one that uses them.
fn first_owner(mut id: u32, descriptor: &std::ffi::OsStr, inode: u64) -> u32 {
    let has_socket =
        |id: &u32| socket_inode(&process_dir(*id).join("fd").join(descriptor)) == Some(inode);
    for _ in 0..MAX_ANCESTORS {
        match parent_id(id).filter(has_socket) {
            Some(parent) => id = parent,
            None => break,
        }
    }
    id
}

pub fn parent_id(id: u32) -> Option<u32> {
    stat_field(id, 1)?.try_into().ok()
}

/// In clock ticks since the machine started.
pub fn process_start(id: u32) -> Option<u64> {
    stat_field(id, 19)
}

pub fn boot_id() -> Option<String> {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned()).filter(|id| !id.is_empty())
}

/// A number in a process's `stat`, where its state has index 0.
fn stat_field(id: u32, index: usize) -> Option<u64> {
    let stat = fs::read_to_string(process_dir(id).join("stat")).ok()?;
    // The name before the state may contain spaces and parentheses.
    let (_, fields) = stat.rsplit_once(')')?;
    fields.split_ascii_whitespace().nth(index)?.parse().ok()
}

/// Whether `/proc` has each process. A zombie does not count.
pub fn are_listed(ids: [u32; 2]) -> [bool; 2] {
    ids.map(|id| !is_missing(id))
}

fn is_missing(id: u32) -> bool {
    match fs::read_to_string(process_dir(id).join("status")) {
        // A main thread that ends before the others is a zombie too.
        Ok(status) => status.contains("\nState:\tZ") && status.contains("\nThreads:\t1\n"),
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    }
}

pub fn process_details(id: u32) -> Option<ProcessDetails> {
    let dir = process_dir(id);
    let mut line = Vec::new();
    let file = fs::File::open(dir.join("cmdline")).ok()?;
    file.take(MAX_COMMAND_LINE_BYTES)
        .read_to_end(&mut line)
        .ok()?;
    let line = String::from_utf8_lossy(&line);

    Some(ProcessDetails {
        executable: fs::read_link(dir.join("exe")).ok()?,
        arguments: line
            .split_terminator('\0')
            .skip(1)
            .map(str::to_owned)
            .collect(),
        working_dir: fs::read_link(dir.join("cwd")).unwrap_or_default(),
    })
}
