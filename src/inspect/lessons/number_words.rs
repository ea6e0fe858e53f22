//! Reads English number words in a typed answer.

const BELOW_TWENTY: &str = "zero one two three four five six seven eight nine ten eleven twelve thirteen fourteen \
                            fifteen sixteen seventeen eighteen nineteen";
const TENS: &str = "twenty thirty forty fifty sixty seventy eighty ninety";
const SCALES: [(&str, u64); 3] = [
    ("million", 1_000_000),
    ("thousand", 1_000),
    ("hundred", 100),
];

/// After these words, "one" is a pronoun.
const BEFORE_PRONOUN: &str =
    "no the this that which any some each first second third last next other new old newest oldest";

/// Replaces each number in words by its digits: `offset twenty-one` becomes `offset 21`.
pub(super) fn with_digits(text: &str) -> String {
    let text = text.to_lowercase();
    let is_separator = |letter: char| letter.is_whitespace() || "-`'\",".contains(letter);
    // A leading hyphen is a sign.
    let text = match text.trim().trim_end_matches('.') {
        signed if signed.starts_with('-') => return signed.to_owned(),
        other => other,
    };
    let words = Vec::from_iter(text.split(is_separator).filter(|word| !word.is_empty()));

    let (mut rest, mut result) = (&words[..], Vec::<String>::new());
    let mut has_number = false;
    while let [word, after @ ..] = rest {
        let previous = result.last().map_or("", String::as_str);
        let is_pronoun = *word == "one" && BEFORE_PRONOUN.split(' ').any(|known| known == previous);
        let (part, after) = match parse_number(rest, &SCALES).filter(|_| !is_pronoun) {
            Some((number, after)) => {
                has_number = true;
                (number.to_string(), after)
            }
            None if *word == "minus" => ("-".to_owned(), after),
            None => ((*word).to_owned(), after),
        };
        result.push(part);
        rest = after;
    }

    if has_number {
        result.join(" ")
    } else {
        text.to_owned()
    }
}

/// The number with which the words begin, and the words after it.
fn parse_number<'a>(
    words: &'a [&'a str],
    scales: &[(&'static str, u64)],
) -> Option<(u64, &'a [&'a str])> {
    let Some(((name, scale), smaller)) = scales.split_first() else {
        return parse_below_hundred(words);
    };

    let (count, rest) = match words {
        ["a", next, ..] if next == name => (1, &words[1..]),
        _ => parse_number(words, smaller)?,
    };
    let Some(rest) = rest.strip_prefix(&[*name]) else {
        return Some((count, rest));
    };

    let after_and = rest.strip_prefix(&["and"]).unwrap_or(rest);
    let (remainder, rest) = parse_number(after_and, smaller).unwrap_or((0, rest));
    Some((count * scale + remainder, rest))
}

fn parse_below_hundred<'a>(words: &'a [&'a str]) -> Option<(u64, &'a [&'a str])> {
    let position = |list: &str, word: &str| {
        let index = list.split(' ').position(|known| known == word)?;
        Some(index as u64)
    };

    let (first, rest) = words.split_first()?;
    let Some(tens) = position(TENS, first).map(|index| 20 + 10 * index) else {
        return Some((position(BELOW_TWENTY, first)?, rest));
    };
    match rest.first().and_then(|word| position(BELOW_TWENTY, word)) {
        Some(ones @ 1..=9) => Some((tens + ones, &rest[1..])),
        _ => Some((tens, rest)),
    }
}
