//! The `klar ctl` command that does what the reset panel shows.

use klar_base::wall_clock::WallTime;
use klar_diagnosis::ResetRow;
use klar_model::shell_word;
use klar_widgets::time_field::exact_number;

use super::reset_form::{OffsetResetForm, ResetStrategy};

/// The `klar ctl` arguments for the same reset. Partitions are listed only if some are excluded.
pub fn ctl_arguments(
    now: WallTime,
    form: &OffsetResetForm,
    rows: &[ResetRow],
    is_live: bool,
) -> String {
    let (option, value) = match form.strategy {
        ResetStrategy::Earliest => ("--to-earliest", None),
        ResetStrategy::Latest => ("--to-latest", None),
        ResetStrategy::Time => ("--to-time-ms", form.time_ms(now).ok().map(exact_number)),
        ResetStrategy::Shift => ("--shift-by", Some(form.shift.trim().to_owned())),
        ResetStrategy::Exact => ("--to-offset", Some(form.exact.trim().to_owned())),
        ResetStrategy::Copy => ("--from-group", Some(form.source_group.clone())),
    };
    let live = match (is_live, form.removes_members) {
        (true, true) => " --live --remove-members",
        (true, false) => " --live",
        (false, _) => "",
    };
    let mut command = format!("groups reset{live} {option}");
    if let Some(value) = value {
        command += &format!("={}", shell_word(&value));
    }
    if let Some(topic) = &form.topic {
        command += &format!(" --topic={}", shell_word(topic));
    }
    let is_out = |row: &ResetRow| form.excluded.contains(&(row.topic.clone(), row.partition));
    if rows.iter().any(is_out) {
        for row in rows.iter().filter(|row| !is_out(row)) {
            let partition = format!("{}-{}", row.topic, row.partition);
            command += &format!(" --partition={}", shell_word(&partition));
        }
    }
    // After `--`, a name that starts with a dash is not parsed as an option.
    let end = if form.group.starts_with('-') {
        " --"
    } else {
        ""
    };
    format!("{command}{end} {}", shell_word(&form.group))
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{Offset, PartitionIndex};

    use super::*;

    #[test]
    fn the_copied_command_matches_the_panel_and_quotes_names() {
        let place = |index| ("orders".to_owned(), PartitionIndex(index));
        let rows = [0, 1].map(|index| ResetRow::new(place(index), None, Offset(0), Offset(9)));
        let check = |form: &OffsetResetForm, command: &str| {
            assert_eq!(ctl_arguments(WallTime(0), form, &rows, false), command)
        };
        let mut form = OffsetResetForm {
            group: "billing".into(),
            strategy: ResetStrategy::Latest,
            ..OffsetResetForm::default()
        };
        check(&form, "groups reset --to-latest billing");
        let live = ctl_arguments(WallTime(0), &form, &rows, true);
        assert_eq!(live, "groups reset --live --to-latest billing");
        form.removes_members = true;
        let removal = ctl_arguments(WallTime(0), &form, &rows, true);
        assert_eq!(
            removal,
            "groups reset --live --remove-members --to-latest billing"
        );
        form.excluded.insert(place(0));
        check(
            &form,
            "groups reset --to-latest --partition=orders-1 billing",
        );
        form.excluded.clear();
        form.group = "x'; reboot; '".into();
        check(&form, r"groups reset --to-latest 'x'\''; reboot; '\'''");
        form.group = "-rf".into();
        form.strategy = ResetStrategy::Copy;
        form.source_group = "$(reboot)".into();
        form.topic = Some("orders".into());
        check(
            &form,
            "groups reset --from-group='$(reboot)' --topic=orders -- -rf",
        );
    }
}
