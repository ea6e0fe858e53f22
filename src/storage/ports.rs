//! The port on which each broker of a data directory last listened. A start that names no ports reuses them.
//!
//! The file is only a hint: a damaged or torn one counts as absent.

use std::collections::BTreeMap;
use std::path::Path;

use klar_base::ids::BrokerId;

use super::beside::read_file;
use super::disk::{Disk, Synced, replace};
use super::error::StorageError;
use super::format::{self, Fields, FormatError};
use super::segment::known_version;

const PORTS_FILE: &str = "ports";

/// Ports by broker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ports(pub BTreeMap<BrokerId, u16>);

impl Ports {
    /// Reads the directory's ports; none where nobody listened yet.
    ///
    /// # Errors
    /// The file cannot be read, or a newer klar wrote it.
    pub fn load(disk: &mut dyn Disk, root: &Path) -> Result<Ports, StorageError> {
        let path = root.join(PORTS_FILE);
        let bytes = read_file(disk, &path)?;
        let opened = bytes.map(|bytes| Ports::read(&bytes));
        Ok(known_version(opened, &path)?.unwrap_or_default())
    }

    pub fn save(&self, disk: &mut dyn Disk, root: &Path) -> Result<(), StorageError> {
        let mut body = Vec::new();
        for (broker, port) in &self.0 {
            body.extend_from_slice(&broker.0.to_be_bytes());
            body.extend_from_slice(&u32::from(*port).to_be_bytes());
        }
        let file = format::seal(format::MAGIC_PORTS, &body);
        let path = root.join(PORTS_FILE);
        replace(disk, &path, &file, Synced::No).map_err(StorageError::io("write", &path))
    }

    pub(super) fn read(file: &[u8]) -> Result<Ports, FormatError> {
        let mut fields = Fields::new(format::open(format::MAGIC_PORTS, file)?);
        let mut ports = BTreeMap::new();
        while !fields.is_empty() {
            let broker = BrokerId(fields.i32()?);
            let port = u16::try_from(fields.u32()?).map_err(|_| FormatError::Value)?;
            ports.insert(broker, port);
        }
        Ok(Ports(ports))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryDisk;

    #[test]
    fn ports_are_read_back_and_damaged_ones_count_as_none() {
        let mut disk = MemoryDisk::default();
        let root = Path::new("/d");
        disk.create_dir_all(root).unwrap();
        assert_eq!(Ports::load(&mut disk, root).unwrap(), Ports::default());
        let ports = Ports([(BrokerId(1), 9092), (BrokerId(4), 65_535)].into());
        ports.save(&mut disk, root).unwrap();
        assert_eq!(Ports::load(&mut disk, root).unwrap(), ports);
        disk.truncate(&root.join(PORTS_FILE), 30).unwrap();
        assert_eq!(Ports::load(&mut disk, root).unwrap(), Ports::default());
    }
}
