//! Injection rules in words: a rule's title, and a summary of those that are armed.

use klar_model::{ClusterSnapshot, InjectionRule, InjectionSnapshot};

use crate::format;

/// The rules that can still fire, oldest first.
pub fn armed(snapshot: &ClusterSnapshot) -> impl Iterator<Item = &InjectionSnapshot> {
    snapshot.injections.iter().filter(|rule| rule.is_armed)
}

/// What is armed and its hits, as texts of decreasing length. Empty if nothing is armed.
pub fn armed_summaries(snapshot: &ClusterSnapshot) -> Vec<String> {
    let mut texts = armed_descriptions(snapshot);
    if !texts.is_empty() {
        texts.push(format::pluralize(armed(snapshot).count() as u64, "rule"));
    }
    let hits = hits_text(snapshot);
    texts
        .iter()
        .map(|text| format!("{text} · {hits}"))
        .collect()
}

/// Like [`armed_summaries`], for a place without a heading.
pub fn chip_texts(snapshot: &ClusterSnapshot) -> Vec<String> {
    let hits = hits_text(snapshot);
    let texts = armed_descriptions(snapshot)
        .into_iter()
        .chain(["faults".to_owned()]);
    let texts = texts.map(|text| format!("Injecting {text} · {hits}"));
    texts.chain(["Injecting faults".to_owned()]).collect()
}

fn armed_descriptions(snapshot: &ClusterSnapshot) -> Vec<String> {
    let rules: Vec<&InjectionRule> = armed(snapshot).map(|one| &one.rule).collect();
    let mut texts = match rules[..] {
        [] => return Vec::new(),
        [one] => vec![format!(
            "{} · {}",
            one.description(),
            one.schedule.description()
        )],
        _ => Vec::new(),
    };
    let whole: Vec<String> = rules.iter().map(|rule| rule.description()).collect();
    let faults: Vec<String> = rules.iter().map(|rule| rule.fault.description()).collect();
    texts.extend([whole.join("; "), faults.join("; ")]);
    texts
}

fn hits_text(snapshot: &ClusterSnapshot) -> String {
    format::pluralize(armed(snapshot).map(|rule| rule.hits).sum(), "hit")
}

/// The preset's title if the rule was made from one, else its fault.
pub fn rule_title(rule: &InjectionSnapshot) -> String {
    let mut presets = klar_inject::presets().into_iter();
    match presets.find(|preset| Some(preset.name) == rule.preset.as_deref()) {
        Some(preset) => preset.title.to_owned(),
        None => format::capitalized(&rule.rule.fault.description()),
    }
}
