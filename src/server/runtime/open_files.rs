//! The process's limit on open files, raised as far as it may be.
//!
//! Connections and segment files share it; the listener counts connections against what is left.

use super::limits::{RESERVED_FILES, WANTED_FILES};

/// The assumed limit when the system does not report one.
const UNKNOWN_LIMIT: u64 = 1_024;

/// Raises the soft limit to the hard one and returns what it is now.
pub fn raise_limit() -> u64 {
    klar_os::raise_open_files(WANTED_FILES).unwrap_or(UNKNOWN_LIMIT)
}

/// Connections one process accepts under this limit of open files.
pub fn connections_allowed(limit: u64) -> usize {
    let free = limit.saturating_sub(RESERVED_FILES).max(limit / 2);
    usize::try_from(free).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_room_for_files() {
        assert_eq!(connections_allowed(1_024), 512);
        assert_eq!(connections_allowed(20_000), 17_952);
        assert!(raise_limit() >= 256);
    }
}
