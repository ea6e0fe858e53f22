//! `klar ctl recording`: saves what the running klar has recorded. This process writes the file.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use clap::Subcommand;
use klar_cluster::control::{ReceivedControlResponse, SocketRequest};
use klar_os::AtomicFile;
use klar_source::recording::MAGIC;

use super::control::{CtlError, next_line, parse_response, send_request};
use super::print::{is_json, print_as_json, print_line};

#[derive(Debug, Subcommand)]
pub enum RecordingCommand {
    /// Write the last minutes, the last requests and the newest records to a file for `klar --replay`
    Save {
        /// The file; an earlier recording is replaced
        file: PathBuf,
        /// Replace the file even if it is not a recording
        #[arg(long)]
        replace: bool,
    },
}

pub fn run(
    dir: &Path,
    RecordingCommand::Save { file, replace }: RecordingCommand,
) -> Result<(), CtlError> {
    if !replace && has_other_content(&file) {
        return Err(CtlError::Usage(format!(
            "{} exists and is not a klar recording; use --replace to overwrite it",
            file.display()
        )));
    }
    let unwritable = |error| CtlError::Usage(format!("cannot write {}: {error}", file.display()));
    let unexpected = || CtlError::Usage("the running klar sent an unexpected response".into());
    let mut response = send_request(dir, &SocketRequest::Recording)?;
    let length: u64 = match parse_response(&next_line(&mut response)?)? {
        ReceivedControlResponse::Text(length) => length.parse().map_err(|_| unexpected())?,
        ReceivedControlResponse::Failed(failure) => return Err(CtlError::Failed(failure)),
        _ => return Err(unexpected()),
    };
    let mut output = AtomicFile::create(&file, true).map_err(unwritable)?;
    io::copy(&mut response.by_ref().take(length), &mut output).map_err(unwritable)?;
    // The result follows the last byte, so a truncated transfer fails here and leaves no file.
    let ReceivedControlResponse::Done(mut done) = parse_response(&next_line(&mut response)?)?
    else {
        return Err(unexpected());
    };
    output.finish().map_err(unwritable)?;
    done.sentence = format!("Saved {}. {}", file.display(), done.sentence);
    if is_json() {
        print_as_json(&done)
    } else {
        print_line(&done.sentence)
    }
}

fn has_other_content(path: &Path) -> bool {
    if !path
        .metadata()
        .is_ok_and(|file| file.is_file() && file.len() > 0)
    {
        return false;
    }
    let mut beginning = [0; MAGIC.len()];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut beginning));
    read.is_err() || beginning != *MAGIC
}
