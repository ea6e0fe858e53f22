//! A consumer that passes every other order through a retry topic.

use klar_protocol::messages::metadata::{MetadataRequest, MetadataResponse};

use super::*;

/// Longer than a run waits for missing records once the input is committed.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Like librdkafka, it does not process the retry topic in the run that creates it.
pub fn consume(output: &mut Client, behaviour: ProgramBehaviour, start: u32) {
    let all_topics = MetadataRequest {
        topics: None,
        ..MetadataRequest::default()
    };
    let knows_topic = start > 1;
    if knows_topic {
        eventually("klar has created the retry topic", || {
            let metadata: MetadataResponse = call(output, ApiKey::Metadata, 12, &all_topics)?;
            metadata
                .topics
                .into_iter()
                .find(|topic| topic.name.as_deref() == Some("retry"))
        });
    }

    let mut member = GroupMembership::join(GROUP, start);
    let retry = &mut connect_to_leader("retry");
    for record in member.fetch() {
        if record.next % 2 == 0 {
            try_write(retry, "retry", &record.key, &record.key);
        } else {
            while !try_write(output, "invoices", &record.key, "paid") {}
        }
    }

    let mut retried = eventually("the leader serves the retries", || {
        retry.try_read_all("retry")
    });
    retried.retain(|_| knows_topic);
    for (offset, key) in retried {
        if offset == 1 && behaviour == ProgramBehaviour::RetriesLate {
            member.commit(KEYS.len() as i64).unwrap();
            std::thread::sleep(RETRY_DELAY);
        }
        while !try_write(output, "invoices", str::from_utf8(&key).unwrap(), "paid") {}
        member.commit_topic("retry", offset + 1).unwrap();
    }
    member.commit(KEYS.len() as i64).unwrap();
}
