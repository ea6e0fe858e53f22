//! Lists in messages: `a, b and c`. An empty list gives empty text.

use std::fmt::Display;

/// `a`, `a and b`, `a, b and c`.
pub fn join_with_and(items: impl IntoIterator<Item: Display>) -> String {
    join(items, " and ")
}

/// `a`, `a or b`, `a, b or c`.
pub fn join_with_or(items: impl IntoIterator<Item: Display>) -> String {
    join(items, " or ")
}

/// `a, b and c`, or `a, b, c and 4 more` if there are more than `max_named`.
pub fn join_at_most(items: &[impl Display], max_named: usize) -> String {
    if items.len() > max_named {
        comma_list_at_most(items, max_named)
    } else {
        join_with_and(items)
    }
}

/// `a, b, c`, or `a, b, c and 4 more` if there are more than `max_named`.
pub fn comma_list_at_most(items: &[impl Display], max_named: usize) -> String {
    let named = join(items.iter().take(max_named), ", ");
    match items.len().saturating_sub(max_named) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

fn join(items: impl IntoIterator<Item: Display>, last_separator: &str) -> String {
    let texts: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    match texts.as_slice() {
        [most @ .., last] if !most.is_empty() => {
            format!("{}{last_separator}{last}", most.join(", "))
        }
        _ => texts.concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_every_length() {
        for (items, joined, with_commas) in [
            (&[][..], "", ""),
            (&[1], "1", "1"),
            (&[1, 2], "1 and 2", "1, 2"),
            (&[1, 2, 3], "1, 2 and 3", "1, 2, 3"),
            (&[1, 2, 3, 4], "1, 2, 3 and 1 more", "1, 2, 3 and 1 more"),
        ] {
            assert_eq!(join_at_most(items, 3), joined);
            assert_eq!(comma_list_at_most(items, 3), with_commas);
        }
        assert_eq!(join_with_or(["a", "b", "c"]), "a, b or c");
    }
}
