//! `klar ctl files`: the files on disk of a broker that is not running.

use std::path::Path;

use clap::Args;
use klar_base::ids::BrokerId;
use klar_cluster::control::{ControlRequest, ReceivedControlResponse};
use klar_model::{BrokerFile, BrokerFiles};

use crate::cli::control_client::{parse_outcome, parse_response, round_trip};
use crate::cli::error::CtlError;
use crate::cli::print::{
    counted, dash_if_empty, is_json, print_as_json, print_line, print_success, print_table,
};
use crate::cli::value_parsers::parse_broker_id;

#[derive(Debug, Args)]
pub struct FilesArguments {
    #[arg(value_parser = parse_broker_id)]
    pub broker: BrokerId,
}

pub fn run(dir: &Path, broker: BrokerId) -> Result<(), CtlError> {
    let (line, _) = round_trip(dir, &ControlRequest::Files { broker })?;
    match parse_response(&line)? {
        ReceivedControlResponse::Files(files) => print(&files),
        _ => print_success(&parse_outcome(&line)?),
    }
}

/// Prints the list: path, kind, offsets and bytes of each file.
fn print(files: &BrokerFiles) -> Result<(), CtlError> {
    if is_json() {
        return print_as_json(files);
    }
    if let Some(trouble) = &files.trouble {
        return print_line(trouble);
    }
    let mut rows = Vec::new();
    for directory in &files.directories {
        rows.extend(
            directory
                .files
                .iter()
                .map(|file| row(&directory.name, file)),
        );
        let place = match directory.name.as_str() {
            "" => &files.dir,
            name => name,
        };
        rows.extend(directory.trouble.clone().map(|trouble| vec![trouble]));
        match directory.left_out {
            0 => {}
            1 => rows.push(vec![format!("1 more file in {place} is not listed")]),
            more => rows.push(vec![format!("{more} more files in {place} are not listed")]),
        }
    }
    print_table(&["path", "kind", "offsets", "bytes"], rows)?;
    match files.left_out {
        0 => Ok(()),
        1 => print_line("1 more directory is not listed"),
        more => print_line(&format!("{more} more directories are not listed")),
    }
}

fn row(directory: &str, file: &BrokerFile) -> Vec<String> {
    let path = match directory {
        "" => file.name.clone(),
        directory => format!("{directory}/{}", file.name),
    };
    let offsets = file.format_offsets(|number| number.to_string());
    let offsets = dash_if_empty(&offsets);
    let trouble = file.trouble.clone();
    let size = trouble.unwrap_or_else(|| counted(file.bytes, "byte"));
    vec![path, file.kind.label().into(), offsets.into(), size]
}
