//! `klar ctl apply`, `export` and `reset`: the cluster as a start file.

use std::path::{Path, PathBuf};

use clap::Args;
use klar_inspect::{Command, StartFrom};

use super::control::{CtlError, carry_out, unsure};
use super::print::print_line;

#[derive(Debug, Args)]
pub struct ExportArguments {
    /// Where to write it; without one it is printed
    file: Option<PathBuf>,
    /// Also write the newest N records of each topic, into files beside it
    #[arg(long, value_name = "N", default_value_t = 0, requires = "file")]
    records: u32,
    /// Overwrite existing files
    #[arg(long, requires = "file")]
    replace: bool,
}

#[derive(Debug, Args)]
pub struct ResetArguments {
    /// The start file [default: the one applied last, such as that of --start]
    file: Option<PathBuf>,
    /// Confirm that every other topic and group is deleted
    #[arg(long)]
    yes: bool,
}

/// The file by its absolute path: the running klar may have another working directory.
pub fn named(file: &Path) -> Result<StartFrom, CtlError> {
    Ok(StartFrom::File(absolute(file)?))
}

/// The file as the running klar finds it, which may have another working directory.
pub fn absolute(file: &Path) -> Result<PathBuf, CtlError> {
    let path = std::path::absolute(file);
    path.map_err(|error| CtlError::Usage(format!("{}: {error}", file.display())))
}

pub fn apply(dir: &Path, file: &Path) -> Result<(), CtlError> {
    let from = named(file)?;
    print_line(&carry_out(dir, Command::ApplyStart { from })?.sentence)
}

pub fn export(dir: &Path, arguments: &ExportArguments) -> Result<(), CtlError> {
    let file = arguments.file.as_deref().map(absolute).transpose()?;
    let command = Command::ExportStart {
        file,
        records: arguments.records,
        replace: arguments.replace,
    };
    let done = carry_out(dir, command)?;
    print_line(done.text.as_deref().unwrap_or(&done.sentence).trim_end())
}

pub fn reset(dir: &Path, arguments: &ResetArguments) -> Result<(), CtlError> {
    if !arguments.yes {
        let what = "every topic and group that there is would be deleted with its records";
        return Err(unsure(what));
    }
    let from = arguments.file.as_deref().map(named).transpose()?;
    print_line(&carry_out(dir, Command::ResetToStart { from })?.sentence)
}
