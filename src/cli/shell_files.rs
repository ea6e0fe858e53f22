//! `klar completions` and `klar man`: completion scripts and man pages, generated from the command line's definition.

use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;

pub fn print_completions(mut klar: Command, shell: Shell) -> ExitCode {
    // The generator panics if it cannot write, so it gets a buffer.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut klar, "klar", &mut script);
    match io::stdout().write_all(&script) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            eprintln!("klar: cannot print the completion script: {error}");
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}

pub fn write_man_pages(klar: &Command, dir: &Path) -> ExitCode {
    match std::fs::create_dir_all(dir).and_then(|()| write_pages(klar, dir)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("klar: cannot write man pages to {}: {error}", dir.display());
            ExitCode::FAILURE
        }
    }
}

/// Writes the pages of a command and of all commands below it, except clap's `help`.
fn write_pages(command: &Command, dir: &Path) -> io::Result<()> {
    let command = command.clone().mut_subcommands(|below| {
        let is_hidden = below.is_hide_set() || below.get_name() == "help";
        below.hide(is_hidden)
    });
    for below in command.get_subcommands().filter(|c| !c.is_hide_set()) {
        write_pages(below, dir)?;
    }
    let man = Man::new(command).source(concat!("klar ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render(&mut page)?;
    let page = String::from_utf8_lossy(&page).replace(".SH EXTRA\nExamples:", ".SH EXAMPLES");
    std::fs::write(dir.join(man.get_filename()), page)
}
