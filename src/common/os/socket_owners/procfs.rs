//! Reads processes and their TCP sockets from `/proc`. A system without it appears to have none.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use super::{SocketEnds, canonical};

/// Whether one of these processes listens on a TCP port.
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

pub(super) fn parse_row(row: &str) -> Option<(SocketEnds, u64)> {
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

pub(super) fn socket_inode(descriptor: &Path) -> Option<u64> {
    let target = fs::read_link(descriptor).ok()?;
    let inode = target.to_str()?.strip_prefix("socket:[")?;
    inode.strip_suffix(']')?.parse().ok()
}

#[cfg(all(test, target_endian = "little"))]
mod tests {
    use super::*;

    #[test]
    fn a_mapped_address_is_read_as_ipv4() {
        let row =
            " 3: 0000000000000000FFFF00000100007F:C350 0100007F:2384 01 0:0 00:0 0 1000 0 4711 1";
        let ends = ["127.0.0.1:50000", "127.0.0.1:9092"].map(|text| text.parse().unwrap());
        assert_eq!(parse_row(row), Some((ends.into(), 4711)));
        assert_eq!(parse_row("  sl  local_address rem_address   st"), None);
    }
}
