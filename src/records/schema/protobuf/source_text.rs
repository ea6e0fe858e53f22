//! The text of `.proto` files below the level of their grammar: the limit on nesting, and line breaks.

use crate::SchemaError;
use crate::limits::{MAX_NON_ASCII_STRING_BYTES, MAX_PROTO_DEPTH};

/// Splits source into strings, comments and single characters, each with its offset.
fn pieces(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let (start, rest) = (at, &text[at..]);
        let first = rest.chars().next()?;
        let length = if rest.starts_with("//") {
            rest.find('\n')
        } else if let Some(comment) = rest.strip_prefix("/*") {
            comment.find("*/").map(|end| end + 4)
        } else if first == '"' || first == '\'' {
            let mut is_escaped = false;
            let end = rest[1..].find(|character| {
                let ends = character == '\n' || (character == first && !is_escaped);
                is_escaped = character == '\\' && !is_escaped;
                ends
            });
            end.map(|end| end + 2)
        } else {
            Some(first.len_utf8())
        };
        at += length.unwrap_or(rest.len());
        Some((start, &text[start..at]))
    })
}

/// The source for the parser, with spaces for comments. Refuses deep brackets, and long dotted names:
/// `option (a).b.c = 1` nests messages, too.
pub fn prepare(text: &str) -> Result<String, SchemaError> {
    let mut prepared = String::with_capacity(text.len());
    let (mut open, mut dots) = (Vec::new(), 0);
    for (offset, piece) in pieces(text) {
        let refuse = |message: &str| Err(SchemaError::new(message).at_offset(text, offset));
        if piece.starts_with("/*") && !piece[2..].ends_with("*/") {
            return refuse("this comment has no end");
        } else if piece.starts_with("//") || piece.starts_with("/*") {
            prepared.extend(piece.chars().map(|one| if one == '\n' { one } else { ' ' }));
        } else if piece.bytes().filter(|byte| !byte.is_ascii()).count() > MAX_NON_ASCII_STRING_BYTES
        {
            return refuse("this string is too long");
        } else {
            if piece == "[" {
                complete_extension_range(&mut prepared);
            }
            prepared.push_str(piece);
        }
        match piece {
            "{" => open.push("}"),
            "[" => open.push("]"),
            "<" => open.push(">"),
            "." => dots += 1,
            // The library reads this as a comment inside options, where it could hide brackets from this check.
            "#" => return refuse("a comment starts with //, not #"),
            ";" | "=" | "," | ":" => dots = 0,
            _ if open.last() == Some(&piece) => drop(open.pop()),
            _ => {}
        }
        if open.len() > MAX_PROTO_DEPTH || dots > MAX_PROTO_DEPTH {
            return Err(too_deep().at_offset(text, offset));
        }
    }
    Ok(prepared)
}

/// The library allows options after `extensions 100 to 100`, but not after `extensions 100`.
fn complete_extension_range(prepared: &mut String) {
    let statement = prepared
        .rsplit([';', '{', '}', '['])
        .next()
        .unwrap_or_default();
    let Some(ranges) = statement.trim_start().strip_prefix("extensions") else {
        return;
    };
    let last = ranges.rsplit(',').next().unwrap_or_default().trim();
    if last.starts_with(|one: char| one.is_ascii_digit())
        && last.chars().all(|one| one.is_ascii_alphanumeric())
    {
        let end = format!(" to {last} ");
        prepared.push_str(&end);
    }
}

pub fn too_deep() -> SchemaError {
    SchemaError::new(format!(
        "the schema is nested more than {MAX_PROTO_DEPTH} levels deep"
    ))
}

/// Source with one statement on each line. Source that its author has already broken into lines is left alone.
pub fn pretty(text: &str) -> String {
    let statements = pieces(text).filter(|(_, piece)| *piece == ";").count();
    if text.lines().count() > statements {
        return text.replace("\r\n", "\n");
    }
    let (mut out, mut line) = (String::new(), String::new());
    let mut end_line = |line: &mut String, depth: usize| {
        if !line.trim().is_empty() {
            out += &format!("{}{}\n", "  ".repeat(depth), line.trim());
        }
        line.clear();
    };
    let (mut depth, mut option_lists) = (0_usize, 0_usize);
    for (_, piece) in pieces(text) {
        if piece == "}" && option_lists == 0 {
            end_line(&mut line, depth);
            depth = depth.saturating_sub(1);
        }
        line.push_str(piece);
        match piece {
            "[" => option_lists += 1,
            "]" => option_lists = option_lists.saturating_sub(1),
            "{" | "}" | ";" | "\n" if option_lists == 0 => {
                end_line(&mut line, depth);
                depth += usize::from(piece == "{");
            }
            _ => {}
        }
    }
    end_line(&mut line, depth);
    out
}
