//! `klar`'s output and logs. The output contains names that users chose, so none of their characters may control the terminal.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, ErrorKind, IsTerminal as _, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use klar_model::{CommandSuccess, one_line, plain_json, plain_text};
use klar_runtime::stderr_queue::StderrLogWriter;
use serde::Serialize;
use tracing_subscriber::EnvFilter;
use unicode_width::UnicodeWidthStr as _;

use super::error::CtlError;

/// A wider cell shifts the rest of its own line, and does not widen its column. Nothing is truncated.
const MAX_COLUMN_WIDTH: usize = 64;

pub const DRY_RUN: &str = "Nothing was changed: this was a dry run.";

static IS_JSON: AtomicBool = AtomicBool::new(false);

pub fn set_json(is_json: bool) {
    IS_JSON.store(is_json, Ordering::Relaxed);
}

/// Whether `klar ctl` was given `--json`.
pub fn is_json() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// Whether lists are printed as aligned tables with headings.
pub fn shows_tables() -> bool {
    io::stdout().is_terminal()
}

/// Whether stderr may be coloured (no-color.org).
pub fn uses_colours() -> bool {
    klar_os::shows_colours() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Logs go to stderr, filtered by `KLAR_LOG` (such as `debug` or `klar_runtime=trace`). By default only klar's own
/// messages appear, not those of its libraries.
pub fn write_logs_to_stderr(default_filter: &str) {
    let filter =
        EnvFilter::try_from_env("KLAR_LOG").unwrap_or_else(|_| EnvFilter::new(default_filter));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| StderrLogWriter)
        // These would bypass the queue, and panic if stderr is a closed pipe.
        .log_internal_errors(false)
        .with_target(false)
        .with_ansi(uses_colours())
        .init();
}

/// Prints the outcome of a command: its sentence, or all of it as JSON.
pub fn print_success(done: &CommandSuccess) -> Result<(), CtlError> {
    if is_json() {
        print_as_json(done)
    } else {
        print_line(&done.sentence)
    }
}

/// Prints rows: aligned under headings on a terminal, and tab-separated without headings in a pipe.
pub fn print_table(
    headings: &[&str],
    rows: impl IntoIterator<Item = Vec<String>>,
) -> Result<(), CtlError> {
    let escape =
        |row: Vec<String>| Vec::from_iter(row.iter().map(|cell| one_line(cell).into_owned()));
    let mut rows = rows.into_iter().map(escape);
    if shows_tables() {
        print_unescaped(&align(headings, rows.collect()))
    } else {
        rows.try_for_each(|row| print_unescaped(&row.join("\t")))
    }
}

/// Prints a further table of a description, if it has rows. In a pipe each row begins with the tag.
pub fn print_section(
    tag: Option<&str>,
    headings: &[&str],
    rows: impl IntoIterator<Item = Vec<String>>,
) -> Result<(), CtlError> {
    let mut rows = rows.into_iter().peekable();
    if rows.peek().is_none() {
        return Ok(());
    }
    if shows_tables() {
        print_unescaped("")?;
        return print_table(headings, rows);
    }
    let tagged = rows.map(|row| tag.map(str::to_owned).into_iter().chain(row).collect());
    print_table(headings, tagged)
}

/// A cell such as `lag 5`. Under a heading, the value stands alone.
pub fn labelled(label: &str, value: impl Display) -> String {
    if shows_tables() {
        value.to_string()
    } else {
        format!("{label} {value}")
    }
}

/// A cell such as `5 locked`. Under a heading, the value stands alone.
pub fn suffixed(value: impl Display, suffix: &str) -> String {
    if shows_tables() {
        value.to_string()
    } else {
        format!("{value} {suffix}")
    }
}

/// A cell such as `1 member` or `1200 members`, without the digit grouping that would trouble a script.
pub fn counted(number: impl Display, noun: &str) -> String {
    let ending = if number.to_string() == "1" { "" } else { "s" };
    suffixed(number, &format!("{noun}{ending}"))
}

pub fn or_dash(number: Option<impl ToString>) -> String {
    number.map_or("-".to_owned(), |number| number.to_string())
}

pub fn dash_if_empty(text: &str) -> &str {
    if text.is_empty() { "-" } else { text }
}

pub fn comma_separated(items: impl IntoIterator<Item = impl Display>) -> String {
    let items = Vec::from_iter(items.into_iter().map(|item| item.to_string()));
    if items.is_empty() {
        "-".to_owned()
    } else {
        items.join(",")
    }
}

fn align(headings: &[&str], mut rows: Vec<Vec<String>>) -> String {
    rows.insert(0, headings.iter().map(|text| text.to_uppercase()).collect());
    let mut widths = vec![0; rows.iter().map(Vec::len).max().unwrap_or(0)];
    for (column, cell) in rows.iter().flat_map(|row| row.iter().enumerate()) {
        if cell.width() <= MAX_COLUMN_WIDTH {
            widths[column] = widths[column].max(cell.width());
        }
    }
    let lines = rows.iter().map(|row| {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(&widths) {
            line += cell;
            line += &" ".repeat(width.saturating_sub(cell.width()) + 2);
        }
        line.trim_end().to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Prints a line of tab-separated columns, with control characters escaped.
pub fn print_line(line: &str) -> Result<(), CtlError> {
    print_unescaped(&plain_text(line))
}

pub fn print_warning(warning: &str) {
    eprintln!("klar: warning: {}", one_line(warning));
}

/// Prints JSON on one line.
pub fn print_json(json: &str) -> Result<(), CtlError> {
    print_unescaped(&plain_json(json))
}

/// Prints a value as JSON on one line.
pub fn print_as_json(value: &impl Serialize) -> Result<(), CtlError> {
    print_json(&serde_json::to_string(value).map_err(CtlError::InvalidResponse)?)
}

/// Prints a line as it is. A closed pipe (`| head`) is not an error.
pub fn print_unescaped(line: &str) -> Result<(), CtlError> {
    match writeln!(io::stdout().lock(), "{line}") {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(CtlError::Output(error)),
        _ => Ok(()),
    }
}

/// A writer that escapes each line as [`print_line`] or [`print_json`] does. Flush it at the end.
pub struct EscapingWriter<W> {
    out: W,
    line: Vec<u8>,
    escape: fn(&str) -> Cow<'_, str>,
}

impl<W: Write> EscapingWriter<W> {
    pub fn new(out: W) -> EscapingWriter<W> {
        EscapingWriter {
            out,
            line: Vec::new(),
            escape: plain_text,
        }
    }

    /// For lines of JSON.
    pub fn json(out: W) -> EscapingWriter<W> {
        EscapingWriter {
            escape: plain_json,
            ..EscapingWriter::new(out)
        }
    }
}

impl<W: Write> Write for EscapingWriter<W> {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        for piece in text.split_inclusive(|byte| *byte == b'\n') {
            match piece.strip_suffix(b"\n") {
                Some(end) => {
                    self.line.extend_from_slice(end);
                    let line = std::mem::take(&mut self.line);
                    writeln!(
                        self.out,
                        "{}",
                        (self.escape)(&String::from_utf8_lossy(&line))
                    )?;
                }
                None => self.line.extend_from_slice(piece),
            }
        }
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let rest = std::mem::take(&mut self.line);
        write!(
            self.out,
            "{}",
            (self.escape)(&String::from_utf8_lossy(&rest))
        )?;
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_by_display_width_and_long_names_stay_whole() {
        let long = "x".repeat(MAX_COLUMN_WIDTH + 1);
        let rows = ["注文者", "e\u{301}", &long].map(|name| vec![name.into(), "1".into()]);
        let expected = format!("NAME    LAG\n注文者  1\ne\u{301}       1\n{long}  1");
        assert_eq!(align(&["name", "lag"], rows.into()), expected);
    }

    #[test]
    fn lines_and_columns_are_kept_however_writes_are_split() {
        let mut printed = Vec::new();
        let mut plain = EscapingWriter::new(&mut printed);
        for piece in ["a\tb", "\u{1b}[2J\nc", "\r", "\n\u{202e}d"] {
            plain.write_all(piece.as_bytes()).unwrap();
        }
        plain.flush().unwrap();
        let printed = String::from_utf8(printed).unwrap();
        assert_eq!(printed, "a\tb\\u{1b}[2J\nc\\r\n\\u{202e}d");
    }
}
