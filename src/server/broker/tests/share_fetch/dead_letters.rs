//! Dead letters (KIP-1191): their contents, the rules for their topic, and a leader that dies while it writes them.

use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_model::{DeadLetterStatus, EventKind};
use klar_protocol::ErrorCode;
use klar_protocol::messages::fetch::FetchResponse;
use klar_protocol::records::{BatchBuilder, CompressionCodec, batches};

use super::{ACCEPT, FetchingTestMember, ONE, REJECT, RELEASE, ShareCluster};
use crate::rig::{ask, fetch_request, produce_request};

const ENABLED: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");
const TOPIC_NAME: &str = "errors.deadletterqueue.topic.name";

impl ShareCluster {
    fn wait_for_start_offset(&mut self, member: &FetchingTestMember, offset: i64) {
        self.cluster.wait_for("the start offset moves", |cluster| {
            let partitions = cluster.snapshot(member.client.0).share_partitions;
            partitions
                .iter()
                .any(|one| one.start_offset == Some(Offset(offset)))
        });
    }

    /// Each record of `dlq.t-0` as `key=value`, followed by its headers without their common prefix.
    fn dead_letters(&mut self, at: BrokerId) -> Vec<String> {
        let leader = self.cluster.leader(at, "dlq.t").unwrap();
        let client = self.cluster.connect(leader);
        let response = ask!(
            self.cluster,
            client,
            Fetch,
            12,
            fetch_request("dlq.t", 0, 0),
            FetchResponse
        );
        let bytes = response.responses[0].partitions[0]
            .records
            .as_ref()
            .unwrap()
            .joined();
        let text =
            |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or(b"null")).into_owned();
        let mut letters = Vec::new();
        for batch in batches(&bytes) {
            let batch = batch.unwrap();
            let mut records = batch.records(1 << 20).unwrap();
            while let Some(record) = records.next_record().unwrap() {
                let mut fields = vec![format!("{}={}", text(record.key), text(record.value))];
                for (name, value) in record.headers() {
                    let name = name.strip_prefix(b"__dlq.errors.").unwrap();
                    fields.push(format!("{}={}", text(Some(name)), text(value)));
                }
                letters.push(fields.join(" "));
            }
        }
        letters
    }
}

#[test]
fn rejected_and_exhausted_records_get_dead_letters_with_kafkas_headers() {
    for brokers in [1, 3] {
        let auto_create = ("errors.deadletterqueue.auto.create.topics.enable", "true");
        let mut shares = ShareCluster::new(brokers, &[auto_create], &[]);
        shares.configure_group(TOPIC_NAME, "dlq.t");
        shares.configure_group("share.delivery.count.limit", "2");
        shares.produce(0, 3);
        let mut a = shares.member("a");
        shares.fetch(&mut a, &[]);
        let acknowledged = [(0, 0, REJECT), (1, 1, ACCEPT), (2, 2, RELEASE)];
        assert_eq!(shares.fetch(&mut a, &acknowledged), [(2, 2, 2)]);
        assert_eq!(
            shares.acknowledge(&mut a, &[(2, 2, RELEASE)]),
            ErrorCode::None
        );
        shares.wait_for_start_offset(&a, 3);
        let expected = [
            "null=null topic=t partition=0 offset=0 group=g delivery.count=1 message=Offset rejected by client.",
            "null=null topic=t partition=0 offset=2 group=g delivery.count=2 message=Offset delivery count exceeded the threshold.",
        ];
        assert_eq!(shares.dead_letters(ONE), expected);
        let snapshot = shares.snapshot(&a);
        let (topic, partition) = ("dlq.t".to_owned(), PartitionIndex(0));
        let written = DeadLetterStatus::Written {
            topic,
            partition,
            offset: Offset(1),
        };
        assert_eq!(
            (
                snapshot.counts.dead_lettered,
                &snapshot.archived[1].dead_letter
            ),
            (2, &written)
        );
    }
}

#[test]
fn copies_are_divided_into_batches_that_fit_and_one_that_is_too_large_is_left_out() {
    let mut shares = ShareCluster::standalone();
    shares.create_topic("dlq.t", (1, 1), &[ENABLED, ("max.message.bytes", "1000")]);
    shares.configure_group(TOPIC_NAME, "dlq.t");
    shares.configure_group("errors.deadletterqueue.copy.record.enable", "true");
    let mut batch = BatchBuilder::new().codec(CompressionCodec::Gzip);
    for offset in 0..20 {
        let value = if offset == 7 {
            "x".repeat(1_000)
        } else {
            format!("v{offset}")
        };
        batch.push(
            shares.cluster.now.as_ms(),
            Some(b"k"),
            Some(value.as_bytes()),
            &[],
        );
    }
    shares.send_produce(&produce_request(
        "t",
        0,
        Some(batch.build().unwrap().into()),
        -1,
    ));
    let mut a = shares.member("a");
    shares.fetch(&mut a, &[]);
    assert_eq!(
        shares.acknowledge(&mut a, &[(0, 19, REJECT)]),
        ErrorCode::None
    );
    shares.wait_for_start_offset(&a, 20);
    let letters = shares.dead_letters(ONE);
    assert_eq!(letters.len(), 20);
    for (offset, letter) in letters.iter().enumerate() {
        let copy = if offset == 7 {
            "null=null".to_owned()
        } else {
            format!("k=v{offset}")
        };
        assert!(
            letter.starts_with(&format!("{copy} topic=t partition=0 offset={offset} ")),
            "{letter}"
        );
    }
}

#[test]
fn a_topic_that_breaks_the_rules_gets_no_dead_letters_and_an_event_says_why() {
    let mut shares = ShareCluster::standalone();
    shares.create_topic("unprefixed", (1, 1), &[ENABLED]);
    shares.create_topic("dlq.disabled", (1, 1), &[]);
    shares.create_topic(
        "dlq.compacted",
        (1, 1),
        &[ENABLED, ("cleanup.policy", "compact")],
    );
    shares.produce(0, 4);
    let mut a = shares.member("a");
    shares.fetch(&mut a, &[]);
    let table = [
        ("unprefixed", "does not start with dlq."),
        ("dlq.disabled", "errors.deadletterqueue.group.enable=true"),
        ("dlq.missing", "does not exist"),
        ("dlq.compacted", "INVALID_RECORD"),
    ];
    for (offset, (name, reason)) in (0..).zip(table) {
        shares.configure_group(TOPIC_NAME, name);
        assert_eq!(
            shares.acknowledge(&mut a, &[(offset, offset, REJECT)]),
            ErrorCode::None
        );
        shares.wait_for_start_offset(&a, offset + 1);
        let status = shares
            .snapshot(&a)
            .archived
            .last()
            .unwrap()
            .dead_letter
            .clone();
        let DeadLetterStatus::Failed { topic, cause } = status else {
            panic!("{status:?}");
        };
        assert!(topic == name && cause.contains(reason), "{topic}: {cause}");
        let expected = EventKind::DeadLetterFailed {
            group: "g".to_owned(),
            dead_letter_topic: topic,
            cause,
        };
        assert!(shares.events().any(|event| *event == expected));
    }
}

/// A cluster in which a member has rejected offset 0 while the only replica of the dead-letter topic is down, and the
/// broker of that replica.
fn with_pending_dead_letter() -> (ShareCluster, FetchingTestMember, BrokerId) {
    let mut shares = ShareCluster::new(3, &[], &[]);
    shares.produce(0, 1);
    let mut a = shares.member("a");
    // The topic's only replica is on the third broker, which neither leads `t-0` nor coordinates.
    let third = BrokerId(6 - a.client.0.0 - shares.coordinator(ONE).0);
    loop {
        shares.create_topic("dlq.t", (1, 1), &[ENABLED]);
        if shares.cluster.leader(ONE, "dlq.t") == Some(third) {
            break;
        }
        shares.cluster.delete(ONE, "dlq.t");
    }
    shares.configure_group(TOPIC_NAME, "dlq.t");
    shares.fetch(&mut a, &[]);
    shares.cluster.kill(third);
    shares.cluster.pass_ms(5_000);
    assert_eq!(
        shares.acknowledge(&mut a, &[(0, 0, REJECT)]),
        ErrorCode::None
    );
    let pending = DeadLetterStatus::Pending {
        topic: "dlq.t".to_owned(),
    };
    assert_eq!(shares.snapshot(&a).archived[0].dead_letter, pending);
    (shares, a, third)
}

#[test]
fn a_record_is_archived_without_a_dead_letter_if_the_topic_stays_unavailable() {
    let (mut shares, a, _) = with_pending_dead_letter();
    shares.cluster.pass_ms(20_000);
    assert_eq!(shares.snapshot(&a).start_offset, Some(Offset(0)));
    shares.wait_for_start_offset(&a, 1);
    let failed = DeadLetterStatus::Failed {
        topic: "dlq.t".to_owned(),
        cause: "its partition 0 has no leader".to_owned(),
    };
    assert_eq!(shares.snapshot(&a).archived[0].dead_letter, failed);
}

#[test]
fn a_new_leader_writes_the_dead_letters_that_its_predecessor_could_not() {
    let (mut shares, a, third) = with_pending_dead_letter();
    shares.cluster.kill(a.client.0);
    shares.cluster.start(third);
    shares.cluster.pass_ms(10_000);
    let mut b = shares.member("b");
    assert_eq!(shares.fetch(&mut b, &[]), []);
    shares.wait_for_start_offset(&b, 1);
    let letter = "null=null topic=t partition=0 offset=0 group=g delivery.count=1 message=Offset rejected by client.";
    assert_eq!(shares.dead_letters(third), [letter]);
}
