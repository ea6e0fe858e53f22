//! Regular expressions that members subscribe to, resolved by the coordinator.
//!
//! Their syntax is that of RE2/J (`pattern_syntax`), and matching takes time linear in the name, as there. An
//! expression stands for the topics it matches whole.

use regex_automata::meta::{Config, Regex};
use regex_automata::util::syntax;

use super::GroupError;
use super::pattern_syntax::translate;

/// Bytes an expression may have.
const MAX_BYTES: usize = 4096;
/// Bytes a compiled expression may have: `(\w{1000}){1000}` is ten letters and gigabytes.
const MAX_COMPILED_BYTES: usize = 1024 * 1024;
/// How deep groups may be nested.
const MAX_NESTING: u32 = 100;

/// A compiled expression.
#[derive(Debug)]
pub struct TopicPattern(Regex);

impl TopicPattern {
    /// Compiles an expression.
    ///
    /// # Errors
    /// One that is not valid, or too large.
    pub fn new(expression: &str) -> Result<TopicPattern, GroupError> {
        if expression.len() > MAX_BYTES {
            return Err(GroupError::InvalidRegularExpression);
        }
        let whole = translate(expression).map(|expression| format!(r"\A(?:{expression})\z"));
        let whole = whole.ok_or(GroupError::InvalidRegularExpression)?;
        Ok(TopicPattern(compile(&whole)?))
    }

    /// Whether it matches a topic's whole name.
    pub fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic)
    }
}

fn compile(expression: &str) -> Result<Regex, GroupError> {
    let config = Config::new()
        .nfa_size_limit(Some(MAX_COMPILED_BYTES))
        .hybrid_cache_capacity(MAX_COMPILED_BYTES);
    let regex = Regex::builder()
        .configure(config)
        .syntax(syntax::Config::new().nest_limit(MAX_NESTING))
        .build(expression);
    regex.map_err(|_| GroupError::InvalidRegularExpression)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expression_matches_whole_names_only() {
        for (expression, topic, matches) in [
            ("orders", "orders", true),
            ("orders", "orders-eu", false),
            ("orders.*", "orders-eu", true),
            ("a|ab", "ab", true),
            ("(?i)ORDERS", "orders", true),
            ("^orders$", "orders", true),
            (r"t\d+", "t12", true),
            (r"t\d+", "xt12", false),
        ] {
            let pattern = TopicPattern::new(expression).unwrap();
            assert_eq!(pattern.matches(topic), matches, "{expression} on {topic}");
        }
    }

    /// The table was printed by RE2/J 1.8, the library in Apache Kafka 4.4.
    #[test]
    fn expressions_mean_what_they_mean_in_kafka() {
        let table = include_str!("tests/re2j.txt");
        let (names, rows) = table.split_once('\n').unwrap();
        for row in rows.lines() {
            let [expression, taken, wanted] = row.split('\t').collect::<Vec<_>>()[..] else {
                panic!("{row}");
            };
            let pattern = TopicPattern::new(expression);
            assert_eq!(pattern.is_ok(), taken == "ok", "{expression}");
            let Ok(pattern) = pattern else {
                continue;
            };
            let matched = names.split(' ').filter(|name| pattern.matches(name));
            assert_eq!(
                matched.collect::<Vec<_>>().join(" "),
                wanted,
                "{expression}"
            );
        }
    }

    #[test]
    fn invalid_and_oversized_expressions_are_rejected() {
        let long = "a".repeat(MAX_BYTES + 1);
        let deep = "(".repeat(200) + &")".repeat(200);
        for expression in ["(", "a)|(b", r"(\w{1000}){1000}", "(?<=a)b", &long, &deep] {
            let refused = TopicPattern::new(expression).err();
            assert_eq!(
                refused,
                Some(GroupError::InvalidRegularExpression),
                "{expression}"
            );
        }
    }
}
