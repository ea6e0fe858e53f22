//! Terms about injected faults and about what klar notices in a client's requests.

use super::GlossaryEntry;
use crate::injections::armed;

pub const ENTRIES: &[GlossaryEntry] = &[
    GlossaryEntry {
        term: "injection rule",
        aliases: &["fault injection"],
        labels: &["Fault", "Hits"],
        definition: [
            "An instruction to klar's brokers to fail the requests that match it: with an error, a delay or a \
             broken connection.",
            "A hit is a request that it made fail, and the rule is armed until it has had all its hits or its time is over.",
        ],
        example: |context| {
            let rule = armed(context.snapshot).next()?;
            Some(format!(
                "rule {} injects {}",
                rule.id,
                rule.rule.description()
            ))
        },
    },
    GlossaryEntry {
        term: "lost response",
        aliases: &["unknown outcome"],
        labels: &[],
        definition: [
            "The broker has done what a request asked for, but its response never reaches the client.",
            "The client cannot tell this from a lost request, so its retry writes a duplicate unless the producer \
             is idempotent.",
        ],
        example: |_| None,
    },
    GlossaryEntry {
        term: "problem",
        aliases: &["advice", "finding"],
        labels: &[],
        definition: [
            "Something that keeps an application from working, or advice about a costly habit such as a commit for every record.",
            "It names what klar saw and, if klar knows them, the probable cause and the fix.",
        ],
        example: |context| {
            let finding = context.snapshot.traffic.as_ref()?.findings.first()?;
            Some(format!(
                "“{}” was found for {}",
                finding.title, finding.client_id
            ))
        },
    },
];
