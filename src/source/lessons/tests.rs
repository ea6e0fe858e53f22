//! Every built-in lesson is complete: its texts name only known facts, and all its actions can be undone.

use std::collections::BTreeSet;

use klar_inspect::Command;
use regex::Regex;
use serde::Deserialize as _;

use super::facts::{LessonFact, LessonFacts};
use super::restore::LessonChanges;
use super::*;

/// The most words in one text of a step.
const WORDS: usize = 40;

fn lessons() -> Vec<Lesson> {
    let read = |text: &&str| Lesson::parse(text).unwrap_or_else(|why| panic!("{why}\n{text}"));
    TEXTS.iter().map(read).collect()
}

/// A start file's own placeholders. No measured value may have such a name, or it would be substituted there.
const PLACEHOLDERS: [&str; 8] = [
    "n", "uuid", "name", "email", "city", "word", "now", "now_ms",
];

/// What a text names in braces.
fn named(text: &str) -> Vec<String> {
    let names = Regex::new(r"\{([a-z_]+)\}").unwrap();
    let names = names.captures_iter(text).map(|found| found[1].to_owned());
    names.collect()
}

#[test]
fn texts_name_only_what_was_found_by_then() {
    for lesson in lessons() {
        let mut known = BTreeSet::new();
        let mut learn = |findings: &[LessonProbe]| -> BTreeSet<String> {
            known.extend(findings.iter().filter_map(|finding| finding.name.clone()));
            let taken = PLACEHOLDERS.iter().find(|name| known.contains(**name));
            assert_eq!(taken, None, "{}", lesson.name);
            known.clone()
        };
        for step in &lesson.steps {
            let asked = learn(&step.know);
            let button = [&step.say, &step.ask, &step.button, &step.waits_for];
            let mut texts: Vec<(&str, BTreeSet<String>)> =
                button.map(|text| (text.as_str(), asked.clone())).into();
            texts.extend(
                step.guesses
                    .iter()
                    .map(|text| (text.as_str(), asked.clone())),
            );
            for act in &step.acts {
                if let LessonAction::Until(findings) = act {
                    learn(findings);
                }
            }
            let found = learn(&step.until);
            texts.extend([&step.answer, &step.why].map(|text| (text.as_str(), found.clone())));
            texts.extend(step.show.iter().map(|text| (text.as_str(), found.clone())));
            for (text, known) in texts {
                for name in named(text) {
                    assert!(
                        known.contains(&name),
                        "{}: {{{name}}} in {text:?}",
                        lesson.name
                    );
                }
                let words = text.split_whitespace().count();
                assert!(words <= WORDS, "{}: {words} words: {text}", lesson.name);
            }
        }
    }
}

#[test]
fn every_lesson_action_is_a_reversible_command() {
    for lesson in lessons() {
        let mut facts = LessonFacts::default();
        let all = lesson.steps.iter();
        let acts = all.clone().flat_map(|step| &step.acts);
        let mut findings: Vec<&LessonProbe> = all
            .flat_map(|step| step.know.iter().chain(&step.until))
            .collect();
        findings.extend(acts.clone().flat_map(|act| match act {
            LessonAction::Until(findings) => findings.as_slice(),
            _ => &[],
        }));
        for name in findings.iter().filter_map(|finding| finding.name.as_ref()) {
            facts.set(name, LessonFact::Number(1));
        }
        for act in acts {
            let LessonAction::Run(command) = act else {
                continue;
            };
            let filled = facts.fill_value(&toml::Value::Table(command.clone()));
            let command = Command::deserialize(filled)
                .unwrap_or_else(|error| panic!("{}: {command:?}: {error}", lesson.name));
            LessonChanges::default().record(&command).unwrap();
        }
    }
}
