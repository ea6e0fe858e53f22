//! `klar`'s output on stdout. It contains names that users chose, so none of their characters may control the terminal.

use std::borrow::Cow;
use std::io::{self, ErrorKind, Write};

use klar_model::{plain_json, plain_text};
use serde::Serialize;

use super::control::CtlError;

/// Prints a line of tab-separated columns, with control characters escaped.
pub fn print_line(line: &str) -> Result<(), CtlError> {
    print_unescaped(&plain_text(line))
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
