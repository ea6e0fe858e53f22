//! A task in which the learner finds a value in the ordinary views and types it: its format, its rules, and how an
//! answer is compared.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::file::{Lesson, LessonAction, LessonStep};
use super::number_words::with_digits;
use super::validate::{LessonMistake, mistake};

const MAX_WRONG_ANSWERS: usize = 10;

/// What the learner has to find. All texts may contain measured values.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FindTask {
    pub value: String,
    /// The reply to an answer that is not in `wrong`.
    pub hint: String,
    #[serde(default)]
    pub wrong: Vec<WrongAnswer>,
}

/// A likely mistake, such as the number in the next column.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WrongAnswer {
    pub value: String,
    pub reply: String,
}

impl Lesson {
    /// The users who act while the stage is shown. The others are for the learner to find.
    pub fn stage_users(&self) -> BTreeSet<&str> {
        let steps = self.steps.iter().filter(|step| step.find.is_none());
        let actions = steps.flat_map(LessonStep::all_actions);
        actions.filter_map(LessonAction::user).collect()
    }
}

/// Checks a step's `find`, if it has one. `check_text` checks a text's placeholders.
pub(super) fn check_step(
    lesson: &Lesson,
    step: &LessonStep,
    check_text: impl Fn(&str) -> Result<(), LessonMistake>,
) -> Result<(), LessonMistake> {
    let Some(find) = &step.find else {
        return Ok(());
    };
    if !step.is_task() || lesson.is_incident() {
        return mistake("find", "only an experiment's task can have `find`");
    }
    if step.form.is_some() || !step.buttons.is_empty() {
        return mistake("find", "a task with `find` has no `form` and no `button`");
    }
    if find.wrong.len() > MAX_WRONG_ANSWERS {
        return mistake(
            "wrong",
            format!("`wrong` has at most {MAX_WRONG_ANSWERS} answers"),
        );
    }

    let mut texts = vec![("value", &find.value), ("hint", &find.hint)];
    for wrong in &find.wrong {
        texts.extend([("value", &wrong.value), ("reply", &wrong.reply)]);
    }
    for (key, text) in texts {
        if text.trim().is_empty() {
            return mistake(&format!("{key} = \"{text}\""), format!("`{key}` is empty"));
        }
        check_text(text)?;
    }
    Ok(())
}

/// Answers are compared without case, spaces, quotes, thousands separators and a final full stop.
pub(super) fn normalized_answer(text: &str) -> String {
    let is_separator = |letter: char| letter.is_whitespace() || "`'\"_,".contains(letter);

    let mut answer = String::new();
    for word in text.split(is_separator) {
        // "1 400" is one number, but "1 4" is two.
        let digits = word.bytes().take_while(u8::is_ascii_digit).count();
        if !matches!(digits, 0 | 3) && answer.ends_with(|letter: char| letter.is_ascii_digit()) {
            answer.push(' ');
        }
        answer.push_str(word);
    }
    answer
        .trim_end_matches('.')
        .to_lowercase()
        .replace('\u{2212}', "-")
}

/// Whether the learner typed this value, with numbers as digits or as words.
pub(super) fn is_same_answer(typed: &str, value: &str) -> bool {
    is_same_text(typed, value) || is_same_text(&with_digits(typed), value)
}

/// A label such as `User:` does not matter. Nor do words around a number, unless the value has a unit and the learner
/// names another.
fn is_same_text(typed: &str, value: &str) -> bool {
    let [typed, value] = [typed, value].map(normalized_answer);
    let unlabelled = typed.split_once(':').map_or(&*typed, |(_, rest)| rest);
    if typed == value || unlabelled == value {
        return true;
    }

    let (number, unit) = split_unit(&value);
    let (typed_number, typed_unit) = split_unit(unlabelled.trim_start_matches(char::is_alphabetic));
    let has_same_unit = unit.is_empty() || typed_unit.is_empty() || typed_unit == unit;
    number.parse::<f64>().is_ok() && typed_number == number && has_same_unit
}

/// Splits off the trailing letters, and abbreviates units of time.
fn split_unit(answer: &str) -> (&str, &str) {
    let number = answer.trim_end_matches(char::is_alphabetic);
    let unit = match &answer[number.len()..] {
        "sec" | "secs" | "second" | "seconds" => "s",
        "msec" | "millis" | "millisecond" | "milliseconds" => "ms",
        other => other,
    };
    (number, unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_may_be_typed_as_the_views_show_it() {
        for (typed, value, is_same) in [
            (" 14 ", "14", true),
            ("Offset 14.", "14", true),
            ("259200000 ms", "259,200,000", true),
            ("-1", "\u{2212}1", true),
            ("User:Cleo", "cleo", true),
            ("\"oat\"", "oat", true),
            ("4 000", "4000 ms", true),
            ("about 8 seconds", "8 s", true),
            ("six", "6", true),
            ("At offset Six.", "6", true),
            ("broker two", "2", true),
            ("zero", "0", true),
            ("twenty-one", "21", true),
            ("minus one", "\u{2212}1", true),
            ("eight seconds", "8 s", true),
            ("four thousand", "4000 ms", true),
            ("a hundred and five", "105", true),
            (
                "two hundred fifty-nine million two hundred thousand",
                "259,200,000 ms",
                true,
            ),
            ("no one", "1", false),
            ("the last one", "1", false),
            ("sixteen", "6", false),
            ("sixty", "6", false),
            ("one four", "14", false),
            ("one four", "5", false),
            ("five or six", "6", false),
            ("four seconds", "4000 ms", false),
            ("4000 s", "4000 ms", false),
            ("1 4", "14", false),
            ("1,4", "14", false),
            ("-14", "14", false),
            ("140", "14", false),
            ("1.4", "14", false),
            ("13 or 14", "14", false),
            ("goat", "oat", false),
        ] {
            assert_eq!(is_same_answer(typed, value), is_same, "{typed}");
        }
    }
}
