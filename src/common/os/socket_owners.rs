//! Finds the processes on this machine that own the client ends of TCP connections.
//!
//! Linux reports them through `/proc`, for the processes of the same user in the same network namespace. Other systems report
//! none. One call reads the socket tables and each process's descriptors at most once, however many connections it
//! looks for. That takes milliseconds, so it must not run on a thread that serves requests.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use crate::program_names::{ProcessCommand, ProgramName, is_proxy};

/// A class path can be long, and the main class comes after it.
const MAX_COMMAND_LINE_BYTES: u64 = 256 * 1024;
/// How far a socket is followed from a child to the ancestor from which it was inherited.
const MAX_ANCESTORS: usize = 8;

/// A TCP connection's client address and server address.
pub type SocketEnds = (SocketAddr, SocketAddr);

/// A process, and the connections that it owns as indexes into those that were asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SocketOwner {
    pub process_id: u32,
    pub program: ProgramName,
    pub connections: Vec<usize>,
}

/// The owners of these connections, as far as the system reports them. Proxies are left out, because they act for others.
pub fn socket_owners(connections: &[SocketEnds]) -> Vec<SocketOwner> {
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
    let describe = |(process_id, connections)| {
        Some(SocketOwner {
            process_id,
            program: program_of(process_id, MAX_ANCESTORS)?,
            connections,
        })
    };
    owned.into_iter().filter_map(describe).collect()
}

/// Whether one of these processes listens on a TCP port.
#[cfg(unix)]
pub(crate) fn has_tcp_listener(process_ids: impl Iterator<Item = u32>) -> bool {
    let descriptors = process_ids.flat_map(|id| fs::read_dir(process_dir(id).join("fd")));
    let inodes: std::collections::BTreeSet<u64> = (descriptors.flatten().flatten())
        .filter_map(|descriptor| socket_inode(&descriptor.path()))
        .collect();
    // Only a listening socket has no remote port. A read can miss a row, so each table is read twice.
    (["/proc/net/tcp", "/proc/net/tcp6"].repeat(2).into_iter())
        .flat_map(fs::File::open)
        .flat_map(|file| BufReader::new(file).lines().map_while(Result::ok))
        .filter_map(|row| parse_row(&row))
        .any(|((_, remote), inode)| remote.port() == 0 && inodes.contains(&inode))
}

pub(crate) fn process_dir(id: u32) -> PathBuf {
    PathBuf::from(format!("/proc/{id}"))
}

pub(crate) fn process_ids() -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let mut ids: Vec<u32> = ids.collect();
    ids.sort_unstable();
    ids
}

/// Maps the inode of each client socket to its index in `connections`.
fn socket_inodes(connections: &[SocketEnds]) -> BTreeMap<u64, usize> {
    let mut wanted: BTreeMap<SocketEnds, usize> = (connections.iter().enumerate())
        .map(|(index, (client, server))| ((canonical(*client), canonical(*server)), index))
        .filter(|((client, server), _)| client.ip().is_loopback() || client.ip() == server.ip())
        .collect();
    let mut inodes = BTreeMap::new();
    // A table can skip a row if sockets close while it is read, so what is missing gets a second reading.
    for table in ["/proc/net/tcp", "/proc/net/tcp6"].repeat(2) {
        if wanted.is_empty() || !cfg!(target_os = "linux") {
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

/// An IPv6 socket shows an IPv4 address as a mapped one.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

fn parse_row(row: &str) -> Option<(SocketEnds, u64)> {
    let mut fields = row.split_ascii_whitespace().skip(1);
    let ends = (
        parse_address(fields.next()?)?,
        parse_address(fields.next()?)?,
    );
    Some((ends, fields.nth(6)?.parse().ok()?))
}

/// The kernel prints an address as 32-bit words in the machine's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = Vec::with_capacity(16);
    for start in (0..words.len()).step_by(8) {
        let word = u32::from_str_radix(words.get(start..start + 8)?, 16).ok()?;
        bytes.extend(word.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(v4) => IpAddr::from(v4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?),
    };
    let port = u16::from_str_radix(port, 16).ok()?;
    Some(canonical(SocketAddr::new(ip, port)))
}

fn socket_inode(descriptor: &Path) -> Option<u64> {
    let target = fs::read_link(descriptor).ok()?;
    let inode = target.to_str()?.strip_prefix("socket:[")?;
    inode.strip_suffix(']')?.parse().ok()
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

fn parent_id(id: u32) -> Option<u32> {
    let stat = fs::read_to_string(process_dir(id).join("stat")).ok()?;
    // The name before the state may contain spaces and parentheses.
    let (_, fields) = stat.rsplit_once(')')?;
    fields.split_ascii_whitespace().nth(1)?.parse().ok()
}

fn program_of(id: u32, ancestors: usize) -> Option<ProgramName> {
    let dir = process_dir(id);
    let executable = fs::read_link(dir.join("exe")).ok()?;
    let executable = executable.file_name()?.to_string_lossy();
    let executable = executable.trim_end_matches(" (deleted)");
    if is_proxy(executable) {
        return None;
    }
    let mut line = Vec::new();
    let file = fs::File::open(dir.join("cmdline")).ok()?;
    file.take(MAX_COMMAND_LINE_BYTES)
        .read_to_end(&mut line)
        .ok()?;
    let line = String::from_utf8_lossy(&line);
    let arguments: Vec<&str> = line.split('\0').skip(1).collect();

    // Python's worker processes, such as those of `uvicorn --reload`, run their parent's program.
    if ancestors > 0
        && arguments.contains(&"--multiprocessing-fork")
        && let Some(parent) = parent_id(id).and_then(|parent| program_of(parent, ancestors - 1))
        && parent.language == "Python"
    {
        return Some(parent);
    }

    let command = ProcessCommand {
        executable,
        arguments: &arguments,
        working_dir: &fs::read_link(dir.join("cwd")).unwrap_or_default(),
        is_file: &Path::is_file,
    };
    Some(command.program_name())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn connections_of_this_process_are_found_and_unknown_ones_are_not() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let clients = [(); 2].map(|()| TcpStream::connect(server).unwrap());
        let [first, second] = [0, 1].map(|index| (clients[index].local_addr().unwrap(), server));
        let mut owners = socket_owners(&[first, (server, server), second]);
        assert_eq!(owners.len(), 1);
        owners[0].connections.sort_unstable();
        assert_eq!(owners[0].process_id, std::process::id());
        assert_eq!(owners[0].connections, [0, 2]);
        let executable = std::env::current_exe().unwrap();
        assert!(executable.ends_with(&owners[0].program.name));
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn a_mapped_address_is_read_as_ipv4() {
        let row =
            " 3: 0000000000000000FFFF00000100007F:C350 0100007F:2384 01 0:0 00:0 0 1000 0 4711 1";
        let ends = ["127.0.0.1:50000", "127.0.0.1:9092"].map(|text| text.parse().unwrap());
        assert_eq!(parse_row(row), Some((ends.into(), 4711)));
        assert_eq!(parse_row("  sl  local_address rem_address   st"), None);
    }
}
