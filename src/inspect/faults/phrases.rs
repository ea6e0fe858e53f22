//! Formats broker lists and durations for fault reports.

use klar_base::ids::BrokerId;

/// `broker 2`, `brokers 1 and 3`.
pub fn brokers(ids: &[BrokerId]) -> String {
    let names: Vec<String> = ids.iter().map(BrokerId::to_string).collect();
    let noun = if ids.len() == 1 { "broker" } else { "brokers" };
    format!("{noun} {}", list(&names))
}

/// Like [`brokers`], capitalized for the beginning of a sentence.
pub fn brokers_capitalized(ids: &[BrokerId]) -> String {
    brokers(ids).replacen('b', "B", 1)
}

/// `a`, `a and b`, `a, b and c`.
pub fn list<T: AsRef<str>>(names: &[T]) -> String {
    let names: Vec<&str> = names.iter().map(AsRef::as_ref).collect();
    match names.as_slice() {
        [] => "none".to_owned(),
        [one] => (*one).to_owned(),
        [all @ .., last] => format!("{} and {last}", all.join(", ")),
    }
}

/// How long something took: `7.9 ms`, `243 ms`, `12.4 s`, `3 min 20 s`.
pub fn format_elapsed(us: u64) -> String {
    const SECOND: u64 = 1_000_000;
    const MINUTE: u64 = 60 * SECOND;
    match us {
        0..10_000 => format!("{:.1} ms", us as f64 / 1e3),
        10_000..SECOND => format!("{} ms", us / 1_000),
        SECOND..MINUTE => format!("{:.1} s", us as f64 / 1e6),
        _ => format!("{} min {} s", us / MINUTE, us % MINUTE / SECOND),
    }
}
