//! Templates whose placeholders expand to fake data, for the records that the window's producers send.
//!
//! The placeholders are listed at `ProducerPlan`. Other braces are left as they are, so JSON needs no
//! escaping. The caller supplies the random source and the time, so the same seed gives the same text.

use std::fmt::Write as _;

use klar_base::ids::Time;
use klar_base::typed_amounts::parse_duration_ns;
use rand::RngExt;
use thiserror::Error;

const DEFAULT_FLOAT_SCALE: usize = 3;
const MAX_FLOAT_SCALE: usize = 18;
/// A range of at most this many integers is checked whole. Of a longer one, both ends and some between them are.
const MAX_LISTED_INTEGERS: i128 = 32;
/// The longest period of `{past}`: 50 years, which stays after the Unix epoch.
const MAX_PAST_MS: i64 = 50 * 365 * 86_400_000;

/// A template, parsed.
#[derive(Debug, Clone, PartialEq)]
pub struct RecordTemplate {
    parts: Vec<TemplatePart>,
}

/// What is wrong with a template.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{placeholder}: {why}")]
pub struct TemplateError {
    /// The placeholder as it was written.
    pub placeholder: String,
    pub why: &'static str,
}

#[derive(Debug, Clone, PartialEq)]
enum TemplatePart {
    Text(String),
    Counter,
    Uuid,
    Int {
        low: i64,
        high: i64,
        cycles: bool,
    },
    Float {
        low: f64,
        high: f64,
        scale: usize,
    },
    Pick(Vec<String>),
    /// One after another.
    Cycle(Vec<String>),
    Name,
    Email,
    City,
    Word,
    Now,
    NowMs,
    Past {
        period_ms: i64,
        form: TimeForm,
    },
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum TimeForm {
    Instant,
    Local,
    Date,
    TimeOfDay,
    EpochMs,
}

/// Placeholders without arguments.
const PLAIN: &[(&str, TemplatePart)] = &[
    ("n", TemplatePart::Counter),
    ("uuid", TemplatePart::Uuid),
    ("name", TemplatePart::Name),
    ("email", TemplatePart::Email),
    ("city", TemplatePart::City),
    ("word", TemplatePart::Word),
    ("now", TemplatePart::Now),
    ("now_ms", TemplatePart::NowMs),
];

const FIRST_NAMES: &[&str] = &[
    "Ada",
    "Alan",
    "Amara",
    "Chen",
    "Diego",
    "Edsger",
    "Fatima",
    "Grace",
    "Hiro",
    "Ines",
    "Jonas",
    "Katherine",
    "Leila",
    "Linus",
    "Mei",
    "Noor",
    "Olga",
    "Priya",
    "Tomas",
    "Zoe",
];
const LAST_NAMES: &[&str] = &[
    "Almeida", "Berg", "Costa", "Dubois", "Eriksen", "Fischer", "Garcia", "Haddad", "Ito",
    "Jansen", "Khan", "Lopez", "Moreau", "Novak", "Okafor", "Patel", "Rossi", "Sato", "Turner",
    "Wagner",
];
const CITIES: &[&str] = &[
    "Accra", "Berlin", "Bogota", "Cairo", "Chennai", "Dublin", "Hanoi", "Istanbul", "Kyoto",
    "Lagos", "Lima", "Lisbon", "Montreal", "Nairobi", "Oslo", "Prague", "Seoul", "Sydney",
    "Toronto", "Vienna",
];
const WORDS: &[&str] = &[
    "amber", "anchor", "breeze", "canyon", "cedar", "comet", "delta", "ember", "falcon", "forest",
    "harbor", "island", "lantern", "meadow", "mosaic", "nectar", "orbit", "pebble", "quartz",
    "river", "saffron", "timber", "umbra", "velvet", "willow", "zenith",
];

impl RecordTemplate {
    /// Parses a template.
    ///
    /// # Errors
    /// A placeholder has invalid arguments.
    pub fn parse(text: &str) -> Result<RecordTemplate, TemplateError> {
        let mut parts = Vec::new();
        let mut plain = String::new();
        let mut rest = text;
        while let Some(open) = rest.find('{') {
            let (before, from_brace) = rest.split_at(open);
            plain.push_str(before);
            let placeholder = from_brace
                .find('}')
                .map(|close| &from_brace[1..close])
                .filter(|inside| !inside.contains('{'));
            let part = placeholder.map(parse_placeholder).transpose()?.flatten();
            match (placeholder, part) {
                (Some(inside), Some(part)) => {
                    if !plain.is_empty() {
                        parts.push(TemplatePart::Text(std::mem::take(&mut plain)));
                    }
                    parts.push(part);
                    rest = &from_brace[inside.len() + 2..];
                }
                _ => {
                    plain.push('{');
                    rest = &from_brace[1..];
                }
            }
        }
        plain.push_str(rest);
        if !plain.is_empty() {
            parts.push(TemplatePart::Text(plain));
        }
        Ok(RecordTemplate { parts })
    }

    /// Whether the template has no placeholders, so that every record is the same.
    pub fn is_plain(&self) -> bool {
        self.parts
            .iter()
            .all(|part| matches!(part, TemplatePart::Text(_)))
    }

    /// The text for record number `n`.
    pub fn render(&self, random: &mut impl RngExt, n: u64, now: Time) -> String {
        let mut out = String::new();
        for part in &self.parts {
            part.render(random, n, now, &mut out);
        }
        out
    }

    /// The texts that each part of the template can become in `count` records, shortest first. Where there are too
    /// many, these are the extremes and some between them. Fixed text has one choice.
    ///
    /// Without a `count`, `{n}` has no last value, so only its first is listed.
    pub fn choices(&self, count: Option<u64>, now: Time) -> Vec<Vec<String>> {
        let sorted = |part: &TemplatePart| {
            let mut choices = part.choices(count.map(|count| count.saturating_sub(1)), now);
            choices.sort_by_key(String::len);
            choices
        };
        self.parts.iter().map(sorted).collect()
    }
}

/// Parses the text between two braces; `None` if it is not a placeholder.
fn parse_placeholder(inside: &str) -> Result<Option<TemplatePart>, TemplateError> {
    if let Some((_, part)) = PLAIN.iter().find(|(name, _)| *name == inside) {
        return Ok(Some(part.clone()));
    }
    let Some((name, arguments)) = inside.split_once(' ') else {
        return Ok(None);
    };
    let wrong = |why| TemplateError {
        placeholder: format!("{{{inside}}}"),
        why,
    };
    let part = match name {
        "int" => {
            let cycled = arguments.strip_suffix(" cycle");
            let (low, high) = two_numbers(cycled.unwrap_or(arguments))
                .ok_or_else(|| wrong("needs two whole numbers"))?;
            if low > high {
                return Err(wrong("the first number is larger than the second"));
            }
            let cycles = cycled.is_some();
            TemplatePart::Int { low, high, cycles }
        }
        "float" => {
            let (ends, scale) = match arguments.trim_end().rsplit_once(' ') {
                Some((ends, scale)) if ends.split_whitespace().count() == 2 => {
                    let scale = scale.parse().ok().filter(|scale| *scale <= MAX_FLOAT_SCALE);
                    (
                        ends,
                        scale.ok_or_else(|| wrong("takes 0 to 18 decimal places"))?,
                    )
                }
                _ => (arguments, DEFAULT_FLOAT_SCALE),
            };
            let (low, high) = two_numbers::<f64>(ends)
                .filter(|(low, high)| (high - low).is_finite())
                .ok_or_else(|| wrong("needs two numbers"))?;
            if low > high {
                return Err(wrong("the first number is larger than the second"));
            }
            TemplatePart::Float { low, high, scale }
        }
        // Without a period, as in `{past due}` or `{past 3 days}`, the braces are ordinary text.
        "past" if starts_with_period(arguments) => {
            let why = "needs a period such as 7d, and may add date, time, local or ms";
            parse_past(arguments).ok_or_else(|| wrong(why))?
        }
        "pick" => TemplatePart::Pick(arguments.split('|').map(str::to_owned).collect()),
        "cycle" => TemplatePart::Cycle(arguments.split('|').map(str::to_owned).collect()),
        _ => return Ok(None),
    };
    Ok(Some(part))
}

fn starts_with_period(arguments: &str) -> bool {
    let first_word = arguments.split(' ').next().unwrap_or_default();

    first_word.starts_with(|first: char| first.is_ascii_digit())
        && parse_duration_ns(first_word).is_some()
}

fn parse_past(arguments: &str) -> Option<TemplatePart> {
    let (period, form) = arguments.split_once(' ').unwrap_or((arguments, ""));
    let period_ms = i64::try_from(parse_duration_ns(period)? / 1_000_000).ok()?;
    let form = match form {
        "" => TimeForm::Instant,
        "local" => TimeForm::Local,
        "date" => TimeForm::Date,
        "time" => TimeForm::TimeOfDay,
        "ms" => TimeForm::EpochMs,
        _ => return None,
    };
    (0..=MAX_PAST_MS)
        .contains(&period_ms)
        .then_some(TemplatePart::Past { period_ms, form })
}

fn two_numbers<T: std::str::FromStr>(arguments: &str) -> Option<(T, T)> {
    let mut numbers = arguments.split_whitespace().map(str::parse);
    let both = (numbers.next()?.ok()?, numbers.next()?.ok()?);
    numbers.next().is_none().then_some(both)
}

impl TemplatePart {
    fn render(&self, random: &mut impl RngExt, n: u64, now: Time, out: &mut String) {
        // Writing to a String cannot fail.
        let _ = match self {
            TemplatePart::Text(text) => out.write_str(text),
            TemplatePart::Counter => write!(out, "{n}"),
            TemplatePart::Uuid => {
                let bytes = random.random::<u128>().to_be_bytes();
                write!(
                    out,
                    "{}",
                    uuid::Builder::from_random_bytes(bytes).into_uuid()
                )
            }
            TemplatePart::Int {
                low,
                high,
                cycles: true,
            } => {
                let (low, high) = (i128::from(*low), i128::from(*high));
                write!(out, "{}", low + i128::from(n) % (high - low + 1))
            }
            TemplatePart::Int { low, high, .. } => {
                write!(out, "{}", random.random_range(*low..=*high))
            }
            TemplatePart::Float { low, high, scale } => {
                let share: f64 = random.random();
                write!(out, "{:.*}", *scale, low + (high - low) * share)
            }
            TemplatePart::Pick(choices) => {
                out.write_str(&choices[random.random_range(0..choices.len())])
            }
            TemplatePart::Cycle(choices) => {
                out.write_str(&choices[(n % choices.len() as u64) as usize])
            }
            TemplatePart::Name => write!(
                out,
                "{} {}",
                one_of(FIRST_NAMES, random),
                one_of(LAST_NAMES, random)
            ),
            TemplatePart::Email => out.write_str(&email(
                one_of(FIRST_NAMES, random),
                one_of(LAST_NAMES, random),
            )),
            TemplatePart::City => out.write_str(one_of(CITIES, random)),
            TemplatePart::Word => out.write_str(one_of(WORDS, random)),
            TemplatePart::Now => write!(out, "{}", now.iso()),
            TemplatePart::NowMs => write!(out, "{}", now.as_ms()),
            TemplatePart::Past { period_ms, form } => {
                out.write_str(&form.text(now.as_ms() - random.random_range(0..=*period_ms)))
            }
        };
    }

    /// `last` is the number of the last record.
    fn choices(&self, last: Option<u64>, now: Time) -> Vec<String> {
        let words = |words: &[&str]| -> Vec<String> {
            words.iter().map(|word| (*word).to_owned()).collect()
        };
        // Of two times in a row, at most one is a whole second, which a schema might accept by chance.
        let times = |form: TimeForm, period_ms: i64| {
            let now = now.as_ms();
            [now - period_ms, now, now + 1]
                .map(|ms| form.text(ms))
                .to_vec()
        };
        match self {
            TemplatePart::Text(text) => vec![text.clone()],
            TemplatePart::Counter => integer_choices(0, last.unwrap_or(0).into()),
            TemplatePart::Uuid => words(&[
                "00000000-0000-4000-8000-000000000000",
                "01234567-89ab-4cde-9f01-23456789abcd",
                "ffffffff-ffff-4fff-bfff-ffffffffffff",
            ]),
            TemplatePart::Int {
                low,
                high,
                cycles: true,
            } => {
                let reached = i128::from(*low) + i128::from(last.unwrap_or(u64::MAX));
                integer_choices((*low).into(), reached.min((*high).into()))
            }
            TemplatePart::Int { low, high, .. } => integer_choices((*low).into(), (*high).into()),
            TemplatePart::Float { low, high, scale } => {
                // The ends are often round, so other numbers have to use the last decimal place.
                let next = high.min(low + 0.1_f64.powi(*scale as i32));
                let numbers = [*low, next, low + (high - low) / 7.0, *high];
                numbers
                    .map(|number| format!("{number:.*}", *scale))
                    .to_vec()
            }
            TemplatePart::Pick(choices) | TemplatePart::Cycle(choices) => choices.clone(),
            TemplatePart::Name => name_choices(|first, last| format!("{first} {last}")),
            TemplatePart::Email => name_choices(email),
            TemplatePart::City => words(CITIES),
            TemplatePart::Word => words(WORDS),
            TemplatePart::Now => times(TimeForm::Instant, 0),
            TemplatePart::NowMs => times(TimeForm::EpochMs, 0),
            TemplatePart::Past { period_ms, form } => times(*form, *period_ms),
        }
    }
}

impl TimeForm {
    fn text(self, ms: i64) -> String {
        let iso = Time::from_ms(ms).iso().to_string();
        let part = match self {
            TimeForm::Instant => return iso,
            TimeForm::EpochMs => return ms.to_string(),
            TimeForm::Local => 0..23,
            TimeForm::Date => 0..10,
            TimeForm::TimeOfDay => 11..19,
        };
        iso.get(part).unwrap_or(&iso).to_owned()
    }
}

fn integer_choices(low: i128, high: i128) -> Vec<String> {
    if high - low < MAX_LISTED_INTEGERS {
        return (low..=high).map(|number| number.to_string()).collect();
    }
    let numbers = [low, low + 1, low + (high - low) / 2, high - 1, high];
    numbers.map(|number| number.to_string()).to_vec()
}

/// Every first and last name once, paired by length so that the shortest and the longest pair are among them.
fn name_choices(join: fn(&str, &str) -> String) -> Vec<String> {
    let [firsts, lasts] = [FIRST_NAMES, LAST_NAMES].map(|names| {
        let mut names = names.to_vec();
        names.sort_by_key(|name| name.len());
        names
    });
    let pairs = firsts.into_iter().zip(lasts);
    pairs.map(|(first, last)| join(first, last)).collect()
}

fn email(first: &str, last: &str) -> String {
    format!("{first}.{last}@example.com").to_lowercase()
}

fn one_of(words: &'static [&'static str], random: &mut impl RngExt) -> &'static str {
    words[random.random_range(0..words.len())]
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;
    use rand::rngs::SmallRng;

    use super::*;

    fn render(text: &str) -> String {
        let mut random = SmallRng::seed_from_u64(7);
        let now = Time::from_ms(1_709_210_096_789);
        RecordTemplate::parse(text)
            .unwrap()
            .render(&mut random, 42, now)
    }

    #[test]
    fn fixed_placeholders() {
        for (template, text) in [
            ("", ""),
            ("order-{n}", "order-42"),
            ("{now}", "2024-02-29T12:34:56.789Z"),
            ("{now_ms}", "1709210096789"),
            ("{pick only}", "only"),
            // Record number 42.
            ("{cycle a|b|c} {cycle a|b|c|d}", "a c"),
            ("{int 5 5}", "5"),
            ("{float 2 2}", "2.000"),
            ("{float 2 2 1} {float 2 2 0}", "2.0 2"),
            ("{int 1 10 cycle}", "3"),
            ("{past 0s date} {past 0s time}", "2024-02-29 12:34:56"),
            (
                "{past 0s local} {past due}",
                "2024-02-29T12:34:56.789 {past due}",
            ),
            (r#"{"id": {n}, "tags": {}}"#, r#"{"id": 42, "tags": {}}"#),
            ("{past 3 days}", "{past 3 days}"),
            ("{{pick past} 7d}", "{past 7d}"),
            ("{unknown} {n", "{unknown} {n"),
            ("}{n}{", "}42{"),
        ] {
            assert_eq!(render(template), text, "{template}");
        }
    }

    #[test]
    fn random_placeholders_stay_in_range_and_repeat_with_the_seed() {
        let uuid = render("{uuid}");
        assert_eq!(uuid.len(), 36);
        assert_eq!(&uuid[14..15], "4");
        assert!(matches!(&uuid[19..20], "8" | "9" | "a" | "b"), "{uuid}");
        for _ in 0..50 {
            let number: i64 = render("{int -3 3}").parse().unwrap();
            assert!((-3..=3).contains(&number));
            assert!(["A", "B", "C"].contains(&render("{pick A|B|C}").as_str()));
        }
        assert!(render("{email}").ends_with("@example.com"));
        let all = "{name} {email} {city} {word} {float 0 1} {uuid}";
        assert_eq!(render(all), render(all));
        assert!(!render(all).contains('{'));
    }

    #[test]
    fn invalid_arguments_are_reported() {
        for template in [
            "{int 1}",
            "{int a b}",
            "{int 5 1}",
            "{float 0 inf}",
            "{int 1 2 3}",
            "{float 1 2 19}",
            "{past 7d week}",
        ] {
            let error = RecordTemplate::parse(template).unwrap_err();
            assert_eq!(error.placeholder, template);
        }
    }
}
