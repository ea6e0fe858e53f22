//! `klar ctl traffic`, `findings`, `inject` and `injections`, against requests on real sockets.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, ChildStdout, Stdio};

use klar_model::{MAX_TRAFFIC_ROWS, TracedRequest};
use klar_protocol::messages::produce::ProduceResponse;
use klar_protocol::{ApiKey, ErrorCode};
use serde_json::{Value, json};

use crate::client::{Client, produce_request};
use crate::program::{Klar, command, ctl, eventually, fresh_dir, words};

/// One broker with the topics `orders` and `audit`, and a client that is connected to it.
fn start() -> (Klar, Client) {
    let klar = Klar::with(&words(
        "--port 0 --ephemeral --brokers 1 --durability memory",
    ));
    let mut client = Client::connect(&klar.ready.bootstrap).unwrap();
    client.auto_create_topic("orders");
    client.auto_create_topic("audit");
    (klar, client)
}

/// The exit code and stderr of a command that must print nothing on stdout.
fn refusal(klar: &Klar, line: &str) -> (Option<i32>, String) {
    let output = klar.ctl(&words(line));
    assert!(output.stdout.is_empty(), "{line}");
    (
        output.status.code(),
        String::from_utf8(output.stderr).unwrap(),
    )
}

fn json_lines<T: serde::de::DeserializeOwned>(text: &str) -> Vec<T> {
    let lines = text.lines();
    lines
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// Waits until `traffic` with these options has this many requests: one is traced only after its response was sent.
fn traced(klar: &Klar, options: &str, count: usize) -> Vec<TracedRequest> {
    eventually(&format!("{count} requests with {options}"), || {
        let requests = json_lines(&ctl(klar, &format!("traffic --json {options}")));
        (requests.len() == count).then_some(requests)
    })
}

fn produce_error(client: &mut Client, topic: &str) -> i16 {
    let request = produce_request(topic, b"x");
    let call = client.call(ApiKey::Produce, 9, |to| request.encode(to, 9).unwrap());
    let response = ProduceResponse::decode(&mut call.unwrap(), 9).unwrap();
    response.responses[0].partition_responses[0].error_code
}

#[test]
fn an_injected_error_is_listed_counted_and_explained() {
    let (klar, mut client) = start();
    ctl(
        &klar,
        "inject --api produce --topic orders --error not_leader_or_follower --nth 2",
    );
    let errors = ["orders", "audit", "orders", "orders"].map(|to| produce_error(&mut client, to));
    assert_eq!(errors, [0, 0, ErrorCode::NotLeaderOrFollower as i16, 0]);
    assert_eq!(
        ctl(&klar, "injections"),
        "1\tended\t1 hit\t2 matched\tNOT_LEADER_OR_FOLLOWER on Produce, topic orders\ton match 2\n"
    );

    let all = traced(&klar, "--api produce", 4);
    assert_eq!(traced(&klar, "--api Produce --topic audit", 1), all[1..2]);
    assert_eq!(traced(&klar, "--api Produce --errors", 1), all[2..3]);
    assert_eq!(traced(&klar, "--api Produce --limit 2", 2), all[2..]);
    assert_eq!(
        traced(
            &klar,
            "--api Produce,Fetch --client cluster-test --broker 1",
            4
        ),
        all
    );
    for nothing in [
        "--client other",
        "--group billing",
        "--broker 2",
        "--limit 0",
    ] {
        assert_eq!(ctl(&klar, &format!("traffic {nothing}")), "", "{nothing}");
    }

    let text = ctl(&klar, "traffic --api Produce");
    let lines: Vec<&str> = text.lines().collect();
    let columns: Vec<_> = lines.iter().map(|line| line.find(" ms  ")).collect();
    assert_eq!(columns, [columns[0]; 4], "{text}");
    assert!(
        lines[2].contains("Produce v9") && lines[2].contains("orders-0"),
        "{text}"
    );
    assert!(
        lines[2].ends_with("NOT_LEADER_OR_FOLLOWER (injected by rule 1)"),
        "{text}"
    );

    let id = all[2].id.0;
    let detail = ctl(&klar, &format!("traffic {id}"));
    for part in [
        "Produce v9 to broker 1\n",
        "\nwhy  ",
        "\nrequest, ",
        "\nresponse, ",
        ": 6 (NOT_LEADER_OR_FOLLOWER)",
    ] {
        assert!(detail.contains(part), "{part}: {detail}");
    }
    let detail: Vec<Value> = json_lines(&ctl(&klar, &format!("traffic {id} --json")));
    assert_eq!(detail[0]["summary"], json!(all[2]));
    let (code, error) = refusal(&klar, "traffic 999999");
    assert!(
        code == Some(1) && error.contains("request 999999"),
        "{error}"
    );
}

#[test]
fn every_option_of_inject_reaches_the_rule() {
    let (klar, _) = start();
    let rules = [
        (
            "--delay 2s --api TxnOffsetCommit --client c --topic t --partition 3 --group g --transactional-id x --broker 1 --times 4 --nth 5 --probability 0.5 --for 1h30m",
            "a delay of 2000 ms on TxnOffsetCommit, client c, topic t, partition 3, group g, transactional id x, broker 1\t4 times, from match 5 on, with probability 0.5, for 5400 s",
        ),
        (
            "--delay 250 --api Fetch --api Produce",
            "a delay of 250 ms on Fetch or Produce\tuntil removed",
        ),
        (
            "--disconnect --api Fetch",
            "a disconnect on Fetch\tuntil removed",
        ),
        (
            "--drop-response --api Fetch",
            "a lost response on Fetch\tuntil removed",
        ),
        (
            "--no-response --api Fetch",
            "no response on Fetch\tuntil removed",
        ),
        ("--preset disk-full", "\tpreset disk-full"),
    ];
    for (options, _) in rules {
        ctl(&klar, &format!("inject {options}"));
    }
    let listed = ctl(&klar, "injections");
    assert_eq!(listed.lines().count(), rules.len());
    for (line, (_, end)) in listed.lines().zip(rules) {
        assert!(line.ends_with(end), "{line}");
    }
    let help = ctl(&klar, "inject --help");
    assert!(
        klar_inject::presets()
            .iter()
            .all(|one| help.contains(one.title))
    );
}

#[test]
fn rules_are_removed_by_id_all_at_once_by_heal_and_by_reset() {
    let (klar, mut client) = start();
    let ids = || -> Vec<u64> {
        let rules: Vec<Value> = json_lines(&ctl(&klar, "injections --json"));
        rules
            .iter()
            .map(|rule| rule["id"].as_u64().unwrap())
            .collect()
    };
    let inject = || ctl(&klar, "inject --api Produce --error CORRUPT_MESSAGE");
    inject();
    inject();
    ctl(&klar, "injections --remove 1");
    assert_eq!(ids(), [2]);
    assert_eq!(refusal(&klar, "injections --remove 1").0, Some(1));
    for removal in ["injections --remove-all", "heal"] {
        inject();
        assert_ne!(produce_error(&mut client, "orders"), 0);
        ctl(&klar, removal);
        assert_eq!((ids(), produce_error(&mut client, "orders")), (vec![], 0));
    }
    inject();
    let dir = fresh_dir();
    let file = dir.path().join("empty.toml");
    std::fs::write(&file, "").unwrap();
    klar.ctl_ok(&["reset", file.to_str().unwrap(), "--yes"]);
    assert!(ids().is_empty());
}

#[test]
fn bad_options_are_refused_with_the_reason() {
    let (klar, _) = start();
    for (line, code, reason) in [
        ("inject --api Produce", 2, "--drop-response"),
        ("inject --disconnect --delay 5", 2, "cannot be used with"),
        ("inject --disconnect --for 30", 2, "with its unit"),
        ("inject --disconnect --probability nan", 2, "at most 1"),
        ("inject --disconnect --probability 20", 1, "probability"),
        ("inject --disconnect --api Prodcue", 1, "Produce"),
        (
            "inject --api Produce --error REBALANCE_IN_PROGRESS",
            1,
            "NOT_ENOUGH_REPLICAS",
        ),
        ("inject --disconnect --partition orders-0", 2, "--topic"),
        ("inject --preset none", 1, "leader-election"),
        (
            "injections --remove 1 --remove-all",
            2,
            "cannot be used with",
        ),
        ("traffic --api Prodcue", 2, "Produce"),
        ("traffic --limit 2001", 2, "0 to 2000"),
        ("traffic 1 --follow", 2, "cannot be used with"),
    ] {
        let (actual, error) = refusal(&klar, line);
        assert!(
            actual == Some(code) && error.contains(reason),
            "{line}: {actual:?} {error}"
        );
    }
    assert_eq!(ctl(&klar, "injections"), "");
}

#[test]
fn more_requests_than_a_page_are_each_printed_once_or_counted_as_skipped() {
    let (klar, mut client) = start();
    let sent = MAX_TRAFFIC_ROWS + 300;
    // While a rule is armed, klar traces all that it can.
    ctl(&klar, "inject --disconnect --client nobody");
    for _ in 0..sent {
        client.produce("orders", b"x").unwrap();
    }
    let requests = eventually("all requests are accounted for", || {
        let output = klar.ctl(&words("traffic --json --api Produce"));
        let requests: Vec<TracedRequest> = json_lines(&String::from_utf8_lossy(&output.stdout));
        let errors = String::from_utf8_lossy(&output.stderr).replace(',', "");
        let skipped = errors.split(' ').find_map(|word| word.parse().ok());
        (requests.len() + skipped.unwrap_or(0) == sent).then_some(requests)
    });
    assert!(requests.is_sorted_by(|earlier, later| earlier.id < later.id));
}

#[test]
fn a_client_cannot_control_the_terminal_through_its_names() {
    let (klar, mut client) = start();
    assert_ne!(produce_error(&mut client, "a\u{1b}[2J\n\u{202e}b"), 0);
    let id = traced(&klar, "--api Produce", 1)[0].id.0;
    for options in [
        "--api Produce",
        "--api Produce --json",
        &id.to_string(),
        &format!("{id} --json"),
    ] {
        let text = ctl(&klar, &format!("traffic {options}"));
        assert!(
            !text.contains(['\u{1b}', '\u{202e}']) && !text.contains("[2J\n"),
            "{text:?}"
        );
    }
}

#[test]
fn a_finding_is_printed_with_its_evidence_and_its_fix() {
    let (klar, mut client) = start();
    // A client that only requests Metadata becomes a problem itself after five seconds.
    eventually("a fetch", || client.try_read_all("orders"));
    assert_eq!(
        refusal(&klar, "findings"),
        (Some(0), "No problems.\n".into())
    );
    let findings: Vec<Value> = eventually("a metadata storm", || {
        (0..200).for_each(|_| drop(client.leader("orders")));
        Some(json_lines(&ctl(&klar, "findings --json"))).filter(|all| !all.is_empty())
    });
    assert_eq!(findings[0]["kind"], "metadata-storm");
    let text = ctl(&klar, "findings");
    for field in ["title", "kind", "client_id", "fix"] {
        assert!(
            text.contains(findings[0][field].as_str().unwrap()),
            "{text}"
        );
    }
}

/// A running `klar ctl traffic --follow`, which is killed on drop.
struct TrafficFollower(Child);

impl TrafficFollower {
    /// Returns once it has printed an old request and a new one.
    fn start(klar: &Klar, client: &mut Client) -> (TrafficFollower, BufReader<ChildStdout>) {
        client.produce("audit", b"x").unwrap();
        let mut command = command();
        command.args(["ctl", "--data-dir", &klar.ready.data_dir]);
        command.args(words("traffic --follow --api Produce"));
        let piped = command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut follower = TrafficFollower(piped.spawn().unwrap());
        let mut stdout = BufReader::new(follower.0.stdout.take().unwrap());
        let mut lines = (&mut stdout).lines();
        assert!(lines.next().unwrap().unwrap().contains("audit-0"));
        client.produce("orders", b"x").unwrap();
        assert!(lines.next().unwrap().unwrap().contains("orders-0"));
        (follower, stdout)
    }

    /// Returns what it wrote to stderr.
    fn expect_success(mut self) -> String {
        let status = eventually("the follower ends", || self.0.try_wait().unwrap());
        let (mut stderr, mut text) = (self.0.stderr.take().unwrap(), String::new());
        stderr.read_to_string(&mut text).unwrap();
        assert!(status.success(), "{status}: {text}");
        text
    }
}

impl Drop for TrafficFollower {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn following_ends_when_klar_stops() {
    let (mut klar, mut client) = start();
    let (follower, stdout) = TrafficFollower::start(&klar, &mut client);
    klar.terminate();
    assert_eq!(follower.expect_success(), "klar: the cluster has stopped\n");
    assert_eq!(stdout.lines().count(), 0);
}

#[test]
fn following_ends_when_its_pipe_is_closed() {
    let (klar, mut client) = start();
    let (mut follower, stdout) = TrafficFollower::start(&klar, &mut client);
    drop(stdout);
    // A process that another test is starting may hold the pipe open for a moment.
    eventually("a write to the closed pipe", || {
        client.produce("orders", b"x").unwrap();
        follower.0.try_wait().unwrap()
    });
    assert_eq!(follower.expect_success(), "");
}

#[cfg(unix)]
#[test]
fn following_ends_on_ctrl_c() {
    let (klar, mut client) = start();
    let (follower, _stdout) = TrafficFollower::start(&klar, &mut client);
    let mut kill = std::process::Command::new("kill");
    kill.args(["-INT", &follower.0.id().to_string()]);
    assert!(kill.status().unwrap().success());
    assert_eq!(follower.expect_success(), "");
}

#[cfg(unix)]
#[test]
fn a_klar_of_another_version_must_be_restarted_and_can_be_stopped() {
    use std::io::Write as _;

    let dir = fresh_dir();
    let older = std::os::unix::net::UnixListener::bind(dir.path().join("ctl.sock")).unwrap();
    for line in [
        "status",
        "traffic --follow",
        "inject --disconnect",
        "consume orders",
        "wait ready",
        "stop",
    ] {
        let mut ctl = command();
        ctl.arg("ctl").arg("--data-dir").arg(dir.path());
        let ctl = ctl
            .args(words(line))
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();

        // Release 0.1.5 refuses a line that is not JSON. An empty one only asks whether it runs.
        let mut request = String::new();
        while request.trim().is_empty() {
            let (stream, _) = older.accept().unwrap();
            BufReader::new(&stream).read_line(&mut request).unwrap();
            let response = match serde_json::from_str::<Value>(&request) {
                Ok(_) => json!({ "done": { "sentence": "Done." } }),
                Err(_) => {
                    json!({ "failed": { "name": "NOT_UNDERSTOOD", "what": "", "what_to_do": "" } })
                }
            };
            let _ = writeln!(&stream, "{response}");
        }

        let output = ctl.wait_with_output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        let is_refused = line != "stop";
        assert_eq!(output.status.success(), !is_refused, "{line}: {error}");
        assert_eq!(
            error.contains("restart klar"),
            is_refused,
            "{line}: {error}"
        );
    }
}
