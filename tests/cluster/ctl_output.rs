//! What all `klar ctl` commands share: `--json`, both words for deleting, and durations with units.

use serde_json::{Value, json};

use crate::program::{Klar, command, eventually, fresh_dir};

/// Every command, in an order that works on one broker. Those with `!` fail there.
const EVERY_COMMAND: &str = "health; snapshot; topics create t; topics list; topics describe t;
    topics add-partitions t 2; topics set-replicas t 1; !topics set-replicas t 2;
    topics alter t --config cleanup.policy=compact,delete;
    produce t --key k --value v; activity; consume t; consume t --file t.jsonl; produce t --file t.jsonl;
    resend t --to t --dry-run; !resend t --to-origin;
    produce t --file t.jsonl --dry-run; topics apply-retention; topics compact; topics empty t;
    !topics undo-delete t; events; doctor; summary; flow; traffic; findings;
    status; wait leaders t; !wait records t 99 --timeout 1ms; !wait lag g --timeout 1ms;
    wait ready; !wait assignment g --timeout 1ms; !wait hit 99 --timeout 1ms;
    inject --delay 1s --client nobody; injections; injections --remove-all;
    groups list; groups reset g --topic t --to-latest --dry-run; !groups describe g; !groups delete g;
    !groups remove-member g m; groups auto-remove; groups delete-empty --dry-run;
    groups wait-for-paused; !groups stop-waiting;
    !groups delete-offsets g t-0; share-groups list; !share-groups describe s;
    share-groups alter s --config share.auto.offset.reset=earliest;
    !share-groups reset s --topic t --to-latest; !share-groups delete s; !share-groups delete-offsets s t;
    !share-groups start s --topic t --members 0 --processing-ms 1s; share-groups consumers;
    !share-groups accept 99; !share-groups release 99; !share-groups reject 99; !share-groups renew 99;
    !share-groups set-behaviour 99 hang; !share-groups hang 99; !share-groups crash 99; !share-groups stop 99;
    transactions list --duration-filter 1s; !transactions describe x; !transactions end 99 commit;
    transactions find-hanging --max-transaction-timeout 30s;
    !transactions abort --partition t-0 --start-offset 99;
    acls add a Read --topic x; acls list; acls remove a Read --topic x; acls denials; !acls suggest a;
    acls on; acls off; !users set a; users list; !users delete a;
    quotas set --user a producer_byte_rate=9; quotas list; !quotas remove --user b;
    export; export start.toml; apply start.toml; topics delete t; reset start.toml --yes;
    registry on 0; registry; registry off; recording save r.klar; !run nothing;
    !files 9; !kill 9; !restart 9; !pause 9; !resume 9; !cut 1 9; !slow 1 9 2s; !isolate 9; !reconnect 9;
    heal; speed 1; !time resume; !replication thaw; !pull-plug; !remove-broker 9;
    !elect x-0 9; !move x-0 9; !cancel-move x-0; moves; rebalance-leaders; spread-replicas;
    transactions start t --transactional-id x --every 1s --transaction-timeout 1m --count 1;
    add-broker; stop";

/// The commands that have no subcommands, each with its full name and a space.
fn leaves(parent: &clap::Command, prefix: &str) -> Vec<(String, clap::Command)> {
    if !parent.has_subcommands() {
        return vec![(prefix.to_owned(), parent.clone())];
    }
    let below = parent
        .get_subcommands()
        .filter(|one| one.get_name() != "help");
    below
        .flat_map(|one| leaves(one, &format!("{prefix}{} ", one.get_name())))
        .collect()
}

fn ctl_commands() -> Vec<(String, clap::Command)> {
    leaves(klar::cli::grammar().find_subcommand("ctl").unwrap(), "")
}

#[test]
fn every_command_prints_json_objects() {
    let lines = Vec::from_iter(EVERY_COMMAND.split(';').map(str::trim));
    for (name, _) in ctl_commands() {
        let runs_it = |line: &&str| format!("{} ", line.trim_start_matches('!')).starts_with(&name);
        // Only a window reads `stream`.
        let is_covered = name == "stream " || lines.iter().any(runs_it);
        assert!(is_covered, "add {name}to EVERY_COMMAND");
    }
    let (dir, files) = (fresh_dir(), fresh_dir());
    let klar = Klar::on(dir.path());
    let mut wrong = Vec::new();
    for line in lines {
        let mut ctl = command();
        ctl.args(["ctl", "--json", "--data-dir"]).arg(klar.dir());
        ctl.args(line.trim_start_matches('!').split(' '));
        let output = ctl.current_dir(files.path()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let parse = |text| serde_json::from_str::<Value>(text).unwrap_or_default();
        let is_right = if line.starts_with('!') {
            output.status.code() == Some(1) && parse(&text)["error"]["name"].is_string()
        } else {
            output.status.success() && text.lines().all(|line| parse(line).is_object())
        };
        wrong.extend((!is_right).then(|| format!("{line}: {text}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn whatever_deletes_has_both_names_and_takes_yes() {
    for (name, command) in ctl_commands() {
        for (word, other) in [("delete", "remove"), ("remove", "delete")] {
            if let Some(rest) = command.get_name().strip_prefix(word) {
                let alias = format!("{other}{rest}");
                assert!(command.get_all_aliases().any(|one| one == alias), "{name}");
                assert!(
                    command.get_arguments().any(|a| a.get_id() == "yes"),
                    "{name}"
                );
            }
        }
    }
}

#[test]
fn topics_and_groups_are_data_and_a_reset_stays_in_its_topic() {
    let dir = fresh_dir();
    let klar = Klar::on(dir.path());
    let run = |line: &str| -> Value {
        let words = Vec::from_iter(line.split(' ').chain(["--json"]));
        serde_json::from_slice(&klar.ctl(&words).stdout).unwrap()
    };
    run("topics create a --config retention.ms=-1");
    run("topics create b");
    assert_eq!(run("produce a --value v")["produced"], json!(["a", 0, 0]));
    let topic = eventually("the record is counted", || {
        Some(run("topics describe a")).filter(|topic| topic["records"] == 1)
    });
    assert_eq!(topic["configs"], json!({"retention.ms": "-1"}));
    assert_eq!(topic["partitions"][0]["isr"], json!([1]));
    let missing = run("topics describe c");
    assert_eq!(missing["error"]["name"], "UNKNOWN_TOPIC_OR_PARTITION");
    for kind in ["groups", "share-groups"] {
        let line = format!("{kind} reset g --topic a --partition b-0 --to-latest");
        let expected = "--partition b-0 is not a partition of --topic a";
        assert_eq!(run(&line)["error"]["message"], expected);
    }
    let reset = run("groups reset g --topic a --partition a-0 --to-earliest");
    assert_eq!(reset["partitions"][0]["after"], 0);
    let group = eventually("the group has a lag", || {
        Some(run("groups describe g")).filter(|group| group["lag"] == 1)
    });
    assert_eq!(group["partitions"][0]["committed"], 0);
}
