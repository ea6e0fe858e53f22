//! Asks before a command destroys something, unless `--yes` was given.

use std::io::{IsTerminal as _, stderr, stdin};

use klar_model::one_line;

use super::error::CtlError;

/// Refuses a command that destroys something and was not confirmed.
pub fn needs_confirmation(what: &str) -> CtlError {
    CtlError::Usage(format!("{what}; confirm with --yes"))
}

/// Whether somebody can read a question and answer it.
pub fn is_interactive() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Asks on a terminal, unless `--yes` was given. A script proceeds without a question.
pub fn confirm_on_terminal(question: &str, yes: bool) -> Result<(), CtlError> {
    if yes || !is_interactive() || is_affirmed(question) {
        return Ok(());
    }
    Err(CtlError::Usage("nothing was changed".into()))
}

/// Asks on a terminal, unless `--yes` was given. A script is refused without `--yes`.
pub fn require_confirmation(what: &str, yes: bool) -> Result<(), CtlError> {
    if !yes && !is_interactive() {
        return Err(needs_confirmation(what));
    }
    confirm_on_terminal(&format!("klar: {what}. Continue?"), yes)
}

/// Asks a question on the terminal.
pub fn is_affirmed(question: &str) -> bool {
    eprint!("{} [y/N] ", one_line(question));
    let answer = stdin().lines().next().and_then(Result::ok);
    matches!(
        answer.unwrap_or_default().trim().to_lowercase().as_str(),
        "y" | "yes"
    )
}
