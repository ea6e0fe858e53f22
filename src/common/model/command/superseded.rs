//! Converts the released variants of [`Command`] that a request has superseded, so that nothing else needs to know them.

use crate::{
    Command, ExportDecoding, ExportRequest, Failure, IsolatedPlan, Isolation, RecordSelection,
    SearchAction, SearchRequest, SearchSlot, StartConsumersRequest, invalid_prefix_failure,
};

/// The pattern of all variants that [`Command::upgrade`] converts. With it, a `match` on commands needs no wildcard.
#[macro_export]
macro_rules! superseded_command {
    () => {
        $crate::Command::StartConsumer { .. }
            | $crate::Command::StartIsolated { .. }
            | $crate::Command::StartWithPollInterval { .. }
            | $crate::Command::WithClientIdPrefix { .. }
            | $crate::Command::ExportRecords(_)
            | $crate::Command::ExportIsolated { .. }
            | $crate::Command::ExportDecoded { .. }
            | $crate::Command::Browse(_)
            | $crate::Command::SearchRecords(_)
            | $crate::Command::SearchTable { .. }
            | $crate::Command::SearchBeside { .. }
            | $crate::Command::BrowseMore
            | $crate::Command::PauseBrowse
            | $crate::Command::StopBrowse
            | $crate::Command::PauseSearch { .. }
    };
}

impl Command {
    /// Converts a superseded variant to the command that has replaced it, and moves a timeout for consumers into their request.
    ///
    /// # Errors
    /// A client id prefix is given twice, or to a command that starts no consumers.
    #[doc(hidden)]
    #[rustfmt::skip]
    pub fn upgrade(self) -> Result<Command, Failure> {
        use {Command as C, SearchAction::{Continue, Pause, Stop}, SearchSlot::Table};

        let start = |IsolatedPlan { consumer, isolation }, members, max_poll_interval_ms|
            StartConsumersRequest { isolation, max_poll_interval_ms, ..StartConsumersRequest::new(consumer, members) }.into_command();
        let export = |plan, isolation, decoding| ExportRequest::new(plan, isolation, decoding).into_command();

        Ok(match self {
            C::StartConsumer { plan, members } => StartConsumersRequest::new(plan, members).into_command(),
            C::StartIsolated { plan, members } => start(*plan, members, None),
            C::StartWithPollInterval { plan, members, max_poll_interval_ms } => start(*plan, members, Some(max_poll_interval_ms)),
            C::WithClientIdPrefix { prefix, run } => with_client_id_prefix(run.upgrade()?, prefix)?,
            C::WithRequestTimeout { timeout_ms, run } => fold_request_timeout(run.upgrade()?, timeout_ms),
            C::AsUser { user, run } => run.upgrade()?.with_user(Some(&user)),

            C::ExportRecords(plan) => export(plan, Isolation::default(), ExportDecoding::default()),
            C::ExportIsolated { plan, isolation } => export(*plan, isolation, ExportDecoding::default()),
            C::ExportDecoded { plan, isolation, decoding } => export(*plan, isolation, decoding),

            C::Browse(query) => SearchRequest { in_raw_bytes: true, ..SearchRequest::new(query) }.into_command(),
            C::SearchRecords(query) => SearchRequest::new(query).into_command(),
            C::SearchTable { query, latest_per_key, resume } => {
                let selection = if latest_per_key { RecordSelection::LatestPerKey } else { RecordSelection::All };
                SearchRequest { selection, resume, ..SearchRequest::new(query) }.into_command()
            }
            C::SearchBeside { slot, selection: Some(selection) } => SearchRequest::for_selection(slot, selection).into_command(),

            C::SearchBeside { slot, selection: None } => Stop.command(slot),
            C::PauseSearch { slot, paused: true } => Pause.command(slot),
            C::PauseSearch { slot, paused: false } => Continue.command(slot),
            C::BrowseMore => Continue.command(Table),
            C::PauseBrowse => Pause.command(Table),
            C::StopBrowse => Stop.command(Table),

            current => current,
        })
    }
}

/// The wrappers can be nested in any order, so the request may be inside another one.
fn consumers_request(command: &mut Command) -> Option<&mut StartConsumersRequest> {
    match command {
        Command::StartConsumers(request) => Some(request.as_mut()),
        Command::AsUser { run, .. } => consumers_request(run),
        _ => None,
    }
}

fn with_client_id_prefix(mut command: Command, prefix: String) -> Result<Command, Failure> {
    let request = consumers_request(&mut command).filter(|one| one.client_id_prefix.is_none());
    let what = "the inner command takes no client id prefix, or already has one";
    let request = request.ok_or_else(|| invalid_prefix_failure(what.into()))?;
    request.client_id_prefix = Some(prefix);
    Ok(command)
}

/// A producer keeps the wrapper, because its released plan cannot gain a field.
fn fold_request_timeout(mut command: Command, timeout_ms: i64) -> Command {
    let Some(request) = consumers_request(&mut command) else {
        return command.with_request_timeout(Some(timeout_ms));
    };
    request.request_timeout_ms = Some(timeout_ms);
    command
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{BrowseQuery, ConsumerMode, ConsumerPlan, ExportPlan, ReadFrom};

    #[test]
    #[rustfmt::skip]
    fn the_json_of_every_superseded_command_becomes_its_request() {
        let reads = ConsumerMode::Standalone { topic: "t".into(), partition: None, from: ReadFrom::Earliest };
        let plan = ConsumerPlan { reads, rate: 1.0 };
        let isolation = Isolation::ReadCommitted;
        let isolated = json!({"consumer": plan, "isolation": isolation});
        let start = json!({"command": "start_consumer", "plan": plan, "members": 2});
        let prefixed = json!({"command": "start_consumers", "plan": plan, "members": 2, "client_id_prefix": "p", "request_timeout_ms": 6000});
        let wrap = |run: &Value| json!({"command": "as_user", "user": "ben", "run": {"command": "with_request_timeout", "timeout_ms": 6000, "run": run}});
        let export = ExportPlan { topic: "t".into(), ..ExportPlan::default() };
        let query = BrowseQuery { topic: "t".into(), ..BrowseQuery::default() };
        let control = |slot, action| json!({"command": "control_search", "slot": slot, "action": action});

        let cases = [
            (start.clone(), json!({"command": "start_consumers", "plan": plan, "members": 2})),
            (json!({"command": "start_isolated", "plan": isolated, "members": 2}),
                json!({"command": "start_consumers", "plan": plan, "members": 2, "isolation": isolation})),
            (json!({"command": "start_with_poll_interval", "plan": isolated, "members": 2, "max_poll_interval_ms": 9}),
                json!({"command": "start_consumers", "plan": plan, "members": 2, "isolation": isolation, "max_poll_interval_ms": 9})),
            (json!({"command": "with_client_id_prefix", "prefix": "p", "run": wrap(&start)}), json!({"command": "as_user", "user": "ben", "run": prefixed})),
            (json!(Command::ExportRecords(export.clone())), json!({"command": "export", "plan": export})),
            (json!({"command": "export_isolated", "plan": export, "isolation": isolation}),
                json!({"command": "export", "plan": export, "isolation": isolation})),
            (json!({"command": "export_decoded", "plan": export, "isolation": isolation, "decoding": {"decode": true}}),
                json!({"command": "export", "plan": export, "isolation": isolation, "decoding": {"decode": true}})),
            (json!(Command::Browse(query.clone())), json!({"command": "search", "query": query, "in_raw_bytes": true})),
            (json!(Command::SearchRecords(query.clone())), json!({"command": "search", "query": query})),
            (json!({"command": "search_table", "query": query, "latest_per_key": true, "resume": true}),
                json!({"command": "search", "query": query, "selection": "latest_per_key", "resume": true})),
            (json!({"command": "search_beside", "slot": "shown", "selection": "all"}),
                json!(SearchRequest::for_selection(SearchSlot::Shown, RecordSelection::All).into_command())),
            (json!({"command": "search_beside", "slot": "shown"}), control("shown", "stop")),
            (json!({"command": "pause_search", "slot": "versions", "paused": true}), control("versions", "pause")),
            (json!({"command": "pause_search", "slot": "versions", "paused": false}), control("versions", "continue")),
            (json!({"command": "browse_more"}), control("table", "continue")),
            (json!({"command": "pause_browse"}), control("table", "pause")),
            (json!({"command": "stop_browse"}), control("table", "stop")),
        ];
        for (released, current) in cases {
            let [released, current]: [Command; 2] = [released, current].map(|json| serde_json::from_value(json).unwrap());
            assert!(matches!(released, superseded_command!()) && !matches!(current, superseded_command!()));
            assert_eq!(released.upgrade(), Ok(current));
        }
    }
}
