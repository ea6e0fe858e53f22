//! A sample from the start of a file of records, so the user can decide how to read the file.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use klar_formats::{SAMPLE_BYTES, Sample, Wrong, sample};
use klar_inspect::FileReading;

/// What a file shows of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileSample {
    /// Of the whole file.
    pub bytes: u64,
    /// `Err`: nothing in it can be read, or something must be chosen first.
    pub sample: Result<Sample, Wrong>,
}

/// Reads the beginning of a file as it is wished. Takes as long as the disk does.
///
/// # Errors
/// The file cannot be opened or read, or is none: a directory, a pipe.
pub fn read(path: &Path, wished: &FileReading) -> io::Result<FileSample> {
    // Opening a pipe would wait for whoever writes to it.
    let found = std::fs::metadata(path)?;
    if !found.is_file() {
        let what = if found.is_dir() {
            "it is a directory"
        } else {
            "it is no regular file"
        };
        return Err(io::Error::other(what));
    }
    let mut file = File::open(path)?;
    let mut beginning = Vec::new();
    (&mut file)
        .take(SAMPLE_BYTES as u64)
        .read_to_end(&mut beginning)?;
    let bytes = file.metadata()?.len();
    let is_whole = bytes <= beginning.len() as u64;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    Ok(FileSample {
        bytes,
        sample: sample(&name, &beginning, is_whole, wished),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_file_is_read_from_its_beginning() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("orders.csv");
        let rows = "bike-17,2\n".repeat(SAMPLE_BYTES / 5);
        std::fs::write(&path, format!("sku,qty\n{rows}")).unwrap();
        let found = read(&path, &FileReading::default()).unwrap();
        assert_eq!(found.bytes, rows.len() as u64 + 8);
        let sample = found.sample.unwrap();
        assert_eq!(sample.wrong, None);
        assert_eq!(sample.records[0].line, 2);
    }

    #[test]
    fn a_directory_is_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let error = read(dir.path(), &FileReading::default()).unwrap_err();
        assert_eq!(error.to_string(), "it is a directory");
    }
}
