//! Confluent's registry compiles patterns as Java's regular expressions. This rewrites the parts of that syntax which the
//! validator's engine lacks, and leaves all other patterns as they are.

pub fn from_java(pattern: &str) -> String {
    let (mut out, mut rest, mut in_class) = (String::new(), pattern, false);
    while let Some(character) = rest.chars().next() {
        let mut length = character.len_utf8();
        match (character, rest[length..].chars().next()) {
            ('\\', Some('Q')) => {
                let (quoted, after) = rest[2..].split_once("\\E").unwrap_or((&rest[2..], ""));
                out += &regex::escape(quoted);
                length = rest.len() - after.len();
            }
            ('\\', Some(escaped)) => {
                length += escaped.len_utf8();
                match escaped {
                    'Z' if !in_class => out.push('$'),
                    'h' => out += if in_class { " \\t" } else { "[ \\t]" },
                    _ if !escaped.is_ascii() => out.push(escaped),
                    _ => out += &rest[..length],
                }
                // A dash after a class such as `\w` starts no range.
                if in_class && "dDsSwWh".contains(escaped) && rest[length..].starts_with('-') {
                    out += "\\-";
                    length += 1;
                }
            }
            ('(', _) if !in_class && rest.starts_with("(?>") => {
                out += "(?:";
                length = 3;
            }
            _ => {
                in_class = character == '[' || (in_class && character != ']');
                out.push(character);
            }
        }
        rest = &rest[length..];
    }
    out
}
