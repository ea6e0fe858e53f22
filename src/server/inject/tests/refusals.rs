//! Rules that are refused, and names that are accepted.

use std::time::Duration;

use klar_inject::{api_by_name, resolve_rule};
use klar_model::InjectionRule;
use klar_protocol::ApiKey;

#[test]
fn names_are_accepted_in_any_case_and_errors_by_number() {
    let expected = InjectionRule::error("NOT_LEADER_OR_FOLLOWER").api("ListOffsets");
    for error in ["not_leader_or_follower", "NotLeaderOrFollower", "6"] {
        let rule = InjectionRule::error(error).api("list-offsets");
        assert_eq!(resolve_rule(&rule.api("LISTOFFSETS")), Ok(expected.clone()));
    }
    assert_eq!(api_by_name("saslhandshake"), Ok(ApiKey::SaslHandshake));
}

#[test]
fn a_refusal_says_what_is_wrong_and_what_fits() {
    let (error, any) = (InjectionRule::error, InjectionRule::disconnect);
    let long = "x".repeat(100_000);
    #[rustfmt::skip]
    let cases = [
        (any().api("Prodcue"), "There is no API named \"Prodcue\". Did you mean Produce?"),
        (any().api("commit"), "Did you mean OffsetCommit or TxnOffsetCommit?"),
        (any().api("\u{1b}[2J"), "\"\\u{1b}[2J\". Use Kafka's name"),
        (any().api(&long), "xx…\""),
        (any().api("PushTelemetry"), "do not handle PushTelemetry"),
        (any().api("Vote"), "Only brokers send Vote"),
        (error("NOT_LEADER"), "Did you mean NOT_LEADER_OR_FOLLOWER"),
        (error("999").api("Heartbeat"), "no error \"999\". Heartbeat can fail with REBALANCE_IN_PROGRESS, "),
        (error("0"), "NONE is not an error"),
        (error("NOT_COORDINATOR").api("Produce"), "for Produce. Produce can fail with NOT_LEADER_OR_FOLLOWER, "),
        (error("NOT_COORDINATOR").api("EndTxn").api("Fetch"), "Fetch can fail with"),
        (error("NETWORK_EXCEPTION"), "for any API"),
        (error("MEMBER_ID_REQUIRED").api("JoinGroup"), "only the coordinator has a valid member id"),
        (error("UNKNOWN_PRODUCER_ID"), "The preset producer-id-expired"),
        (error("NOT_CONTROLLER").api("Vote").client("broker-2"), "can only be delayed or cut off"),
        (error("MESSAGE_TOO_LARGE").group("g"), "No request that names a group can fail with MESSAGE_TOO_LARGE"),
        (error("GROUP_AUTHORIZATION_FAILED").api("DescribeConfigs").topic("t"), "The error needs a group"),
        (InjectionRule::preset("disc-full"), "Did you mean disk-full? The presets are leader-election, "),
        (InjectionRule::preset("disk-full").group("g"), "one of these APIs names: Produce."),
        (InjectionRule::preset("commit-unknown").group("g").transactional_id("x"), "OffsetCommit and EndTxn"),
        (any().api("Produce").group("g"), "Produce requests never name a group"),
        (any().api("Metadata").partition(0), "Metadata requests never name a partition"),
        (any().api("CreateTopics").partition(0), "CreateTopics requests never name a partition"),
        (any().api("FindCoordinator").group("g").transactional_id("x"), "Select only one of them"),
        (any().topic(""), "The topic name is empty"),
        (any().topic(&long[..250]), "Use at most 249 bytes"),
        (any().client(&long), "The client id has 100000 bytes"),
        (any().partition(-1), "There is no partition -1"),
        (any().broker(-2), "There is no broker -2"),
        (any().times(0), "fires 0 times"),
        (any().nth(0), "counted from 1"),
        (any().probability(0.0), "above 0 and at most 1"),
        (any().probability(1.5), "The probability 1.5"),
        (any().probability(f64::NAN), "The probability NaN"),
        (any().lasting(Duration::ZERO), "Use 1 ms to 365 days"),
        (any().lasting(Duration::MAX), "Use 1 ms to 365 days"),
        (InjectionRule::delay(Duration::ZERO), "Use 1 to 600000 ms"),
        (InjectionRule::delay(Duration::from_secs(601)), "The delay of 601000 ms"),
        ((0..129).fold(any(), |rule, _| rule.api("Fetch")), "The rule names 129 APIs"),
    ];
    for (rule, expected) in cases {
        let text = resolve_rule(&rule).expect_err(expected).sentence();
        assert!(text.contains(expected), "{expected:?} is not in {text:?}");
        assert!(!text.contains("--") && text.len() < 1_000, "{text}");
    }
}
