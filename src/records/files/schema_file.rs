//! Reads the file of a schema.

use std::io;
use std::path::Path;

use klar_model::MAX_SCHEMA_BYTES;

/// Reads a regular file that is no larger than a schema may be.
pub fn read_schema_file(path: &Path) -> io::Result<Vec<u8>> {
    klar_os::read_regular(path, MAX_SCHEMA_BYTES)
}
