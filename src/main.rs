//! The `klar` binary. All it does is call the command line module.

use std::process::ExitCode;

fn main() -> ExitCode {
    klar::cli::main()
}
