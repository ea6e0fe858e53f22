//! Which advice a counted problem replaces.

use super::*;

/// A problem of the group and the client with this name, whose connections the brokers have forgotten.
fn card(kind: &str, severity: ProblemSeverity, name: &str) -> DiagnosedProblem {
    let snapshot = system("payments");
    let search = ProblemSearch::new(&snapshot, NOW, DiagnosisScope::External);
    DiagnosedProblem {
        severity,
        subject: ProblemSubject {
            group: Some(name.into()),
            client_id: Some(name.into()),
            ..ProblemSubject::default()
        },
        ..search.problem(kind, &[name], NOW)
    }
}

#[test]
fn advice_is_left_out_only_beside_its_own_cause() {
    for (cause, name, advice, is_left_out) in [
        (STUCK_CONSUMER, "billing", NO_COMMITS, true),
        (STUCK_CONSUMER, "billing", SHORT_LIVED_CONSUMERS, true),
        (STUCK_CONSUMER, "billing", "stopped-at-record", true),
        (SLOW_PROCESSING, "billing", NO_COMMITS, true),
        (EXPELLED_MEMBER, "billing", NO_COMMITS, true),
        (STUCK_CONSUMER, "shipping", NO_COMMITS, false),
        (STUCK_CONSUMER, "shipping", "stopped-at-record", false),
        (STUCK_CONSUMER, "billing", "tight-polling", false),
        (MISSING_TOPIC, "billing", NO_COMMITS, false),
        ("waiting", "billing", "ended-after-error", false),
    ] {
        let mut problems = vec![
            card(cause, ProblemSeverity::Warning, name),
            card(advice, ProblemSeverity::Advice, "billing"),
        ];
        remove_consequences(&mut problems);

        assert_eq!(problems[0].kind, cause);
        assert_eq!(problems.len() == 1, is_left_out, "{advice} beside {cause}");
    }
}

#[test]
fn a_chosen_client_id_connects_a_hint_to_its_cause() {
    for (client_id, group, cards) in [
        (Some("shop"), None, 1),
        (None, None, 2),
        (Some("shop"), Some("audit"), 2),
    ] {
        let mut problems = vec![
            card(DENIED, ProblemSeverity::Error, "shop"),
            card("ended-after-error", ProblemSeverity::Advice, "shop"),
        ];
        problems[1].subject.group = group.map(str::to_owned);
        for problem in &mut problems {
            problem.subject.client_id = client_id.map(str::to_owned);
        }

        remove_consequences(&mut problems);
        assert_eq!(problems.len(), cards);
    }
}
