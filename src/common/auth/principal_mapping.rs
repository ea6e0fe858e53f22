//! `ssl.principal.mapping.rules`: turns the subject of a client's certificate into a user name (KIP-371).
//!
//! A rule is `DEFAULT` or `RULE:pattern/replacement/` with an optional `L` or `U`. The first rule whose pattern matches the
//! whole subject decides. Unlike Java's, the patterns have no look-around and no back references.

use regex_automata::meta::Regex;
use regex_automata::util::captures::Captures;

const MAX_RULES: usize = 256;
/// The memory that one compiled pattern may take.
const MAX_PATTERN_BYTES: usize = 1024 * 1024;

/// A listener's mapping rules, in order.
pub(crate) struct PrincipalMappingRules(Vec<MappingRule>);

enum MappingRule {
    /// The name is the subject.
    Default,
    Replace {
        pattern: Regex,
        replacement: String,
        change_case: fn(&str) -> String,
    },
}

impl Default for PrincipalMappingRules {
    fn default() -> PrincipalMappingRules {
        PrincipalMappingRules(vec![MappingRule::Default])
    }
}

impl PrincipalMappingRules {
    pub fn parse(text: &str) -> Result<PrincipalMappingRules, String> {
        let (mut rules, mut rest) = (Vec::new(), text);
        loop {
            rest = rest.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if rest.is_empty() {
                return Ok(PrincipalMappingRules(rules));
            }
            if rules.len() == MAX_RULES {
                return Err(format!("there are more than {MAX_RULES} rules"));
            }
            let number = rules.len() + 1;
            rules.push(parse_rule(&mut rest).map_err(|why| format!("rule {number} {why}"))?);
        }
    }

    /// `None` if no rule matches.
    pub fn user_name(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            MappingRule::Default => Some(subject.to_owned()),
            MappingRule::Replace {
                pattern,
                replacement,
                change_case,
            } => {
                let mut groups = pattern.create_captures();
                pattern.captures(subject, &mut groups);
                groups
                    .is_match()
                    .then(|| change_case(&expand(replacement, subject, &groups)))
            }
        })
    }
}

fn parse_rule(rest: &mut &str) -> Result<MappingRule, &'static str> {
    const SYNTAX: &str = "must be DEFAULT or RULE:pattern/replacement/, which L or U may follow";
    let mut parts = None;
    if let Some(after) = rest.strip_prefix("RULE:") {
        let (pattern, after) = split_at_slash(after).ok_or(SYNTAX)?;
        let (replacement, after) = split_at_slash(after).ok_or(SYNTAX)?;
        (parts, *rest) = (Some((pattern, replacement)), after);
    }
    let (last, after) = rest.split_once(',').unwrap_or((*rest, ""));
    *rest = after;
    let Some((pattern, replacement)) = parts else {
        return (last.trim() == "DEFAULT")
            .then_some(MappingRule::Default)
            .ok_or(SYNTAX);
    };
    let change_case: fn(&str) -> String = match last.trim() {
        "" => str::to_owned,
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => return Err(SYNTAX),
    };
    let compile = |pattern: &str| {
        let config = Regex::config().nfa_size_limit(Some(MAX_PATTERN_BYTES));
        Regex::builder().configure(config).build(pattern).ok()
    };
    // A pattern such as `a)|(b` would be valid only inside the added group, and would escape its anchors.
    let anchored = compile(pattern).and_then(|_| compile(&format!(r"\A(?:{pattern})\z")));
    Ok(MappingRule::Replace {
        pattern: anchored
            .ok_or("has an invalid pattern. klar supports no look-around and no back references")?,
        replacement: replacement.to_owned(),
        change_case,
    })
}

/// Splits at the first slash that no backslash escapes.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let at = text.find(|c: char| {
        let is_end = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })?;
    Some((&text[..at], &text[at + 1..]))
}

/// Fills in a replacement as Java does. A reference to a group that does not exist stays text, as in Kafka.
fn expand(replacement: &str, subject: &str, groups: &Captures) -> String {
    let mut name = String::new();
    let mut chars = replacement.chars();
    while let Some(c) = chars.next() {
        let reference = (c == '$')
            .then(|| group_reference(chars.as_str(), groups))
            .flatten();
        if let Some((group, after)) = reference {
            name.extend(
                groups
                    .get_group(group)
                    .and_then(|span| subject.get(span.range())),
            );
            chars = after.chars();
        } else if c == '\\' {
            name.extend(chars.next());
        } else {
            name.push(c);
        }
    }
    name
}

/// The group that the text after a `$` names, by `{name}` or by as many digits as still give a group, and the text after that.
fn group_reference<'a>(text: &'a str, groups: &Captures) -> Option<(usize, &'a str)> {
    if let Some(named) = text.strip_prefix('{') {
        let (name, after) = named.split_once('}')?;
        return Some((
            groups.group_info().to_index(groups.pattern()?, name)?,
            after,
        ));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let numbers = (1..=digits).map_while(|length| {
        let group: usize = text[..length].parse().ok()?;
        (group < groups.group_len()).then(|| (group, &text[length..]))
    });
    numbers.last()
}
