//! A consumer that continues its fetch session after a rebalance, as franz-go does if no position has changed.

use klar_protocol::messages::fetch::{FetchRequest, FetchResponse};

use super::*;

pub(super) fn consume(output: &mut Client) {
    let mut member = GroupMembership::join(GROUP, FAULTY_START);
    let input = member.fetch();
    for record in &input {
        write(output, &record.key, ProgramBehaviour::KeepsFetchSession);
    }
    while member.commit(input[5].next).is_none() {
        member = GroupMembership::join(GROUP, FAULTY_START);
    }

    let request = FetchRequest {
        session_id: 1,
        session_epoch: 1,
        ..FetchRequest::default()
    };
    call::<FetchResponse>(&mut member.coordinator, ApiKey::Fetch, 12, &request).unwrap();
    loop {
        std::thread::park();
    }
}
