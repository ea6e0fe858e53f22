//! The filter's text, and the rows that it selects.

use klar_base::ids::BrokerId;
use klar_protocol::ErrorCode;
use klar_traffic::{TrafficLog, filter_text, parse_filter};

use crate::captures::{TestConnection, record_batch};
use crate::pages::{push, read};
use crate::summaries::join;

#[test]
fn a_filter_is_printed_as_it_is_read() {
    #[rustfmt::skip]
    let table = [
        ("  ", ""),
        (">5ms error:any client:billing api:produce", "api:Produce client:billing error:any >5ms"),
        ("api:fetch,Produce API:Fetch broker:2", "api:Fetch,Produce broker:2"),
        ("client:\"python app\" topic:a:b group:\"a\"\"b\"", "client:\"python app\" topic:a:b group:\"a\"\"b\""),
        ("client:\"\"", "client:\"\""),
        ("error:6 error:ANY", "error:any error:NOT_LEADER_OR_FOLLOWER"),
        ("error:member_id_required", "error:MEMBER_ID_REQUIRED"),
        ("> 1.5s", ">1500ms"),
        (">250µs", ">250us"),
        ("größe \"a:b\" \">x\" 127.0.0.1:9092", "größe \"a:b\" \">x\" \"127.0.0.1:9092\""),
    ];
    for (text, expected) in table {
        let filter = parse_filter(text).unwrap();
        assert_eq!(filter_text(&filter), expected);
        assert_eq!(parse_filter(expected).unwrap(), filter);
    }
}

#[test]
fn a_bad_filter_is_refused_with_the_term_that_is_wrong() {
    let table = [
        ("clint:x", "no key clint"),
        ("topic: x", "topic: needs a value"),
        ("topic:a topic:b", "topic: twice"),
        ("api:Prodce", "Prodce"),
        ("error:NOPE", "no error NOPE"),
        ("broker:two", "two is not a broker id"),
        (">5", ">5 is not a duration"),
        (">-1ms", ">-1ms is not a duration"),
        ("client:\"a b", "\"a b is not closed"),
        (&"x".repeat(5_000), "longer than"),
    ];
    for (text, expected) in table {
        let failure = parse_filter(text).unwrap_err();
        assert!(failure.what.contains(expected), "{text}: {failure:?}");
    }
}

#[test]
fn a_row_must_match_every_term() {
    let log = &mut TrafficLog::default();
    let (shop, member) = (
        &mut TestConnection::new("Shop", 1),
        &mut TestConnection::new("Größe", 2),
    );
    member.broker = BrokerId(2);
    let batch = record_batch(0, 1, b"x", None);
    let mut slow = shop.produce(&batch, Ok(0));
    slow.stages.wait_us = 5_001;
    push(log, &slow);
    push(
        log,
        &shop.produce(&batch, Err(ErrorCode::NotLeaderOrFollower)),
    );
    push(log, &join(member, ErrorCode::MemberIdRequired));
    let table: [(&str, &[u64]); 13] = [
        ("", &[1, 2, 3]),
        ("api:Produce,Fetch", &[1, 2]),
        ("client:Shop", &[1, 2]),
        ("client:Sho", &[]),
        ("topic:orders error:any", &[2]),
        ("group:billing", &[3]),
        ("broker:2", &[3]),
        ("error:any", &[2]),
        ("error:MEMBER_ID_REQUIRED", &[3]),
        (">5ms", &[1]),
        ("sho leader ORD", &[2]),
        ("GRÖ join bill", &[3]),
        ("shop billing", &[]),
    ];
    for (text, expected) in table {
        let page = read(log, &parse_filter(text).unwrap(), None, 9);
        let ids: Vec<u64> = page.requests.iter().map(|row| row.id.0).collect();
        assert_eq!(ids, expected, "{text}");
    }
}
