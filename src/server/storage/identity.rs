//! Which cluster a data directory belongs to, and which broker each directory in it.
//!
//! A broker on another's directory would set the partitions there aside, and one from another cluster could be elected and
//! replace the metadata of all. Apache Kafka prevents that with `meta.properties`.
//!
//! These are the bodies of the files, inside the envelope of `format`:
//!
//! ```text
//! meta             cluster id text
//! broker-N/owner   cluster id text, broker id i32
//! ```

use std::path::Path;

use klar_base::ids::BrokerId;

use super::aux_files::read_file;
use super::broker_dir::BrokerDir;
use super::disk::{Disk, SyncMode, replace};
use super::error::StorageError;
use super::format::{self, FieldReader, FormatError, put_text};
use super::segment::ignore_if_damaged;

const IDENTITY_FILE: &str = "meta";
const OWNER_FILE: &str = "owner";

/// The cluster that a data directory belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterIdentity {
    pub cluster_id: String,
}

impl ClusterIdentity {
    /// Reads the directory's identity, or writes a new one.
    pub fn load_or_create(
        disk: &mut dyn Disk,
        root: &Path,
        new_cluster_id: impl FnOnce() -> String,
    ) -> Result<ClusterIdentity, StorageError> {
        disk.create_dir_all(root)
            .map_err(StorageError::io("make", root))?;
        let path = root.join(IDENTITY_FILE);
        let bytes = read_file(disk, &path)?;
        if let Some(bytes) = bytes {
            let opened = format::open(format::MAGIC_IDENTITY, &bytes)
                .and_then(|body| FieldReader::new(body).text().map(str::to_owned));
            let cause = opened.as_ref().err().map(FormatError::to_string);
            return match ignore_if_damaged(Some(opened), &path)? {
                Some(cluster_id) => Ok(ClusterIdentity { cluster_id }),
                None => Err(StorageError::Damaged {
                    path,
                    cause: cause.unwrap_or_default(),
                }),
            };
        }

        // With a new id, the brokers' directories would count as another cluster's.
        let identity = ClusterIdentity {
            cluster_id: cluster_id_of_brokers(disk, root)?.unwrap_or_else(new_cluster_id),
        };
        let mut body = Vec::new();
        put_text(&mut body, &identity.cluster_id);
        let file = format::seal(format::MAGIC_IDENTITY, &body);
        replace(disk, &path, &file, SyncMode::Yes).map_err(StorageError::io("write", &path))?;
        Ok(identity)
    }
}

fn cluster_id_of_brokers(disk: &mut dyn Disk, root: &Path) -> Result<Option<String>, StorageError> {
    let entries = disk.list(root).map_err(StorageError::io("list", root))?;
    for entry in entries {
        if entry.is_dir
            && entry.name.starts_with("broker-")
            && let Some(owner) = BrokerIdentity::load(disk, &root.join(entry.name))?
        {
            return Ok(Some(owner.cluster_id));
        }
    }
    Ok(None)
}

/// The broker that a broker's directory belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerIdentity {
    pub cluster_id: String,
    pub broker: BrokerId,
}

impl BrokerIdentity {
    /// Checks that this broker's directory under `root` is not somebody else's. One that names no owner passes.
    ///
    /// # Errors
    /// It names another owner, or cannot be read.
    pub fn check(&self, disk: &mut dyn Disk, root: &Path) -> Result<(), StorageError> {
        let path = root.join(BrokerDir::name_for(self.broker));
        let owner = match BrokerIdentity::load(disk, &path)? {
            Some(owner) if owner.cluster_id != self.cluster_id => {
                format!("another cluster, {}", owner.cluster_id.escape_debug())
            }
            Some(owner) if owner.broker != self.broker => format!("broker {}", owner.broker),
            _ => return Ok(()),
        };
        Err(StorageError::ForeignDirectory { path, owner })
    }

    /// Names this broker as the owner of its directory, unless that has one.
    ///
    /// # Errors
    /// The file cannot be read or written.
    pub fn claim(&self, disk: &mut dyn Disk, root: &Path) -> Result<(), StorageError> {
        let dir = root.join(BrokerDir::name_for(self.broker));
        if BrokerIdentity::load(disk, &dir)?.is_some() {
            return Ok(());
        }

        let mut body = Vec::new();
        put_text(&mut body, &self.cluster_id);
        body.extend_from_slice(&self.broker.0.to_be_bytes());
        let file = format::seal(format::MAGIC_BROKER, &body);

        // It needs no sync, because the next start writes it again.
        let path = dir.join(OWNER_FILE);
        replace(disk, &path, &file, SyncMode::No).map_err(StorageError::io("write", &path))
    }

    fn load(disk: &mut dyn Disk, dir: &Path) -> Result<Option<BrokerIdentity>, StorageError> {
        let path = dir.join(OWNER_FILE);
        let file = read_file(disk, &path)?;
        ignore_if_damaged(file.map(|file| BrokerIdentity::from_file(&file)), &path)
    }

    pub(super) fn from_file(file: &[u8]) -> Result<BrokerIdentity, FormatError> {
        let mut fields = FieldReader::new(format::open(format::MAGIC_BROKER, file)?);
        Ok(BrokerIdentity {
            cluster_id: fields.text()?.to_owned(),
            broker: BrokerId(fields.i32()?),
        })
    }
}
