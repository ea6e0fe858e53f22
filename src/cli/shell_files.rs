//! `klar completions` and `klar man`: completion scripts and man pages, generated from the command line's definition.

use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;

/// A fish function that tests whether the word at a position is one of the given names.
const FISH_WORD_TEST: &str = r#"
function __fish_klar_word_is --argument-names position
    set -l names $argv[2..-1]
    argparse --ignore-unknown data-dir= json -- (commandline -opc) 2>/dev/null
    and contains -- "$argv[$position]" $names
end
"#;

fn generate(command: &mut Command, shell: Shell) -> String {
    // The generator panics if it cannot write, so it gets a buffer.
    let mut script = Vec::new();
    clap_complete::generate(shell, command, "klar", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

/// clap's script for fish ends at the second level, and takes `ctl groups reset` for `ctl reset`.
fn add_third_fish_level(script: &str, ctl: &Command) -> String {
    let below_ctl = "subcommand ctl; and __fish_klar_word_is 3";
    let mut script = script.replace("subcommand ctl; and __fish_seen_subcommand_from", below_ctl)
        + FISH_WORD_TEST;
    for group in ctl.get_subcommands().filter(|c| c.get_name() != "help") {
        let prefix = "\ncomplete -c klar -n \"__fish_klar_using_";
        let names = group.get_name_and_visible_aliases().join(" ");
        let own = generate(&mut group.clone(), Shell::Fish);
        for rule in own.split(&format!("{prefix}subcommand ")).skip(1) {
            script.extend([
                prefix,
                below_ctl,
                " ",
                &names,
                "; and __fish_klar_word_is 4 ",
                rule,
            ]);
        }
    }
    script
}

pub fn print_completions(mut klar: Command, shell: Shell) -> ExitCode {
    let mut script = generate(&mut klar, shell);
    if shell == Shell::Fish
        && let Some(ctl) = klar.find_subcommand("ctl")
    {
        script = add_third_fish_level(&script, ctl);
    }
    match io::stdout().write_all(script.as_bytes()) {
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
