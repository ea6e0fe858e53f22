//! `nc -z`, which the BusyBox of the image lacks. Without `-z`, BusyBox's `nc` runs.

use std::ffi::OsString;
use std::process::{Command, ExitCode};
use std::time::Duration;

use clap::Parser;
use klar_model::one_line;
use klar_os::connect_tcp;

use super::connection::block_on;
use super::{ToolError, exit_code, parse_or_exit};

const NAME: &str = "nc";

/// Test whether a TCP port accepts connections
#[derive(Debug, Parser)]
#[command(name = NAME, version)]
struct NetcatArguments {
    /// Connect, and send nothing
    #[arg(short = 'z', required = true)]
    zero_io: bool,
    /// Print the result on stderr
    #[arg(short = 'v', action = clap::ArgAction::Count)]
    verbose: u8,
    /// How long to wait
    #[arg(short = 'w', value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    timeout: u32,
    host: String,
    port: u16,
}

pub fn run(line: &[OsString]) -> ExitCode {
    let mut words = line[1..].iter().filter_map(|word| word.to_str());
    let is_ours = |word: &str| word.starts_with('-') && word.contains('z') || word == "--help";
    if !words.any(is_ours) {
        return run_busybox(&line[1..]);
    }
    let arguments: NetcatArguments = parse_or_exit(line, 1);
    match block_on(probe(&arguments)) {
        // Scripts call it in a loop.
        Err(_) if arguments.verbose == 0 => ExitCode::FAILURE,
        result => exit_code(NAME, result),
    }
}

async fn probe(arguments: &NetcatArguments) -> Result<(), ToolError> {
    let (host, port) = (arguments.host.as_str(), arguments.port);
    let timeout = Duration::from_secs(arguments.timeout.into());
    let connected = tokio::time::timeout(timeout, connect_tcp((host, port))).await;
    if let Err(error) = connected.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        let why = format!("connect to {host} port {port} (tcp) failed: {error}");
        return Err(ToolError::Failed(why));
    }
    if arguments.verbose > 0 {
        let host = one_line(host);
        eprintln!("Connection to {host} {port} port [tcp/*] succeeded!");
    }
    Ok(())
}

fn run_busybox(arguments: &[OsString]) -> ExitCode {
    match Command::new("busybox").arg(NAME).args(arguments).status() {
        Ok(status) if status.success() => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            let why = format!("without -z this runs busybox, which did not start: {error}");
            exit_code(NAME, Err(ToolError::Failed(why)))
        }
    }
}
