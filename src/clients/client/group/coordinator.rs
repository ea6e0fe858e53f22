//! Finds the group coordinator, sends requests to it and handles losing it.

use klar_base::ids::{Offset, Time};
use klar_protocol::{ApiKey, EncodeError, ErrorCode, WireWriter};

use super::events::GroupEvent;
use super::{GroupConsumer, MemberState};
use crate::ClientError;
use crate::connections::{ClientRequestId, ClientResponse, ConnectionPool, LinkChannel};
use crate::consumer::PartitionKey;
use crate::machine::PooledClient;

/// An in-flight request of a group member.
pub(super) enum GroupRequest {
    FindCoordinator,
    Join,
    Sync,
    Heartbeat,
    ConsumerGroupHeartbeat,
    Leave,
    /// The partitions, each with its assignment id.
    OffsetFetch(Vec<(PartitionKey, u64)>),
    Commit {
        offsets: Vec<(PartitionKey, Offset)>,
        generation: i32,
    },
}

/// How to send a request to the coordinator.
pub(super) struct CoordinatorRequestOptions {
    pub key: ApiKey,
    pub max_version: i16,
    pub channel: LinkChannel,
    /// The time allowed on top of the request timeout, in milliseconds.
    pub extra_timeout_ms: i64,
}

impl CoordinatorRequestOptions {
    pub fn new(key: ApiKey, channel: LinkChannel) -> CoordinatorRequestOptions {
        CoordinatorRequestOptions {
            key,
            max_version: i16::MAX,
            channel,
            extra_timeout_ms: 0,
        }
    }
}

impl GroupConsumer {
    /// Sends FindCoordinator if the coordinator is unknown.
    pub(super) fn find_coordinator(&mut self, now: Time) {
        let over = matches!(
            self.member.state,
            MemberState::Closed | MemberState::Failed | MemberState::Away
        );
        if over || self.coordinator.known.is_some() {
            return;
        }
        let request_id = self.partitions.fetcher.next_request_id();
        let links = PooledClient::links(&mut self.partitions.fetcher);
        match self
            .coordinator
            .look_up(now, links, &self.config.group_id, request_id)
        {
            Ok(true) => {
                self.sent.insert(request_id, GroupRequest::FindCoordinator);
            }
            Ok(false) => {}
            Err(error) => self.fail(error),
        }
    }

    fn on_coordinator(&mut self, now: Time, response: ClientResponse) {
        match self
            .coordinator
            .on_response(now, &self.config.group_id, response)
        {
            Ok(Some(broker)) => self.events.add(GroupEvent::Coordinator { broker }),
            Ok(None) => {}
            Err(error) => self.fail(error),
        }
    }

    /// Call when the coordinator could not replicate a write, which may mean that it is cut off.
    pub(super) fn suspect_coordinator(&mut self, now: Time) {
        if let Some((broker, _)) = self.coordinator.known {
            self.links_mut().suspect(now, broker);
        }
    }

    /// Marks the coordinator as unknown, so that it is looked up again.
    pub(super) fn lose_coordinator(&mut self, now: Time, why: &str) {
        if self.coordinator.forget(now) {
            // The next coordinator may know less about the member, so send it the full state.
            self.kip848.reported = None;
            let why = why.to_owned();
            self.events.add(GroupEvent::CoordinatorLost { why });
        }
    }

    /// Sends a request to the coordinator. Returns false if no connection can take it now.
    pub(super) fn send_to_coordinator(
        &mut self,
        now: Time,
        options: CoordinatorRequestOptions,
        sent: GroupRequest,
        write: impl FnOnce(&mut WireWriter, i16) -> Result<(), EncodeError>,
    ) -> bool {
        let Some((_, address)) = self.coordinator.known.clone() else {
            return false;
        };
        let Some(link) = self.links_mut().link_at(now, &address, options.channel) else {
            if self
                .links_mut()
                .is_unreachable(now, &address, options.channel)
            {
                self.lose_coordinator(now, "no connection to the coordinator");
            }
            return false;
        };
        let Some(version) = self
            .links_mut()
            .version(link, options.key, options.max_version)
        else {
            let api = options.key.name();
            self.fail(ClientError::Unsupported { api });
            return false;
        };
        let request_id = self.partitions.fetcher.next_request_id();
        let api = (options.key, version);
        let links: &mut ConnectionPool = self.links_mut();
        if let Err(error) = links.send(now, link, api, Some(request_id), write) {
            self.fail(ClientError::Malformed(error.to_string()));
            return false;
        }
        links.extend_timeout(link, options.extra_timeout_ms);
        self.sent.insert(request_id, sent);
        true
    }

    /// The channel on which a request is not blocked by a pending JoinGroup.
    pub(super) fn unblocked_channel(&mut self) -> LinkChannel {
        let address = self.coordinator.known.as_ref().map(|(_, at)| at.clone());
        let parked = matches!(
            self.member.state,
            MemberState::Joining | MemberState::Syncing
        );
        let busy = |links: &mut ConnectionPool, at| links.is_busy(&at, LinkChannel::Group);
        match address {
            Some(at) if parked && busy(self.links_mut(), at.clone()) => LinkChannel::Main,
            _ => LinkChannel::Group,
        }
    }

    pub(super) fn dispatch_response(
        &mut self,
        now: Time,
        response: ClientResponse,
        sent: GroupRequest,
    ) {
        if !matches!(sent, GroupRequest::FindCoordinator) {
            self.coordinator.failures = 0;
        }
        match sent {
            GroupRequest::FindCoordinator => self.on_coordinator(now, response),
            GroupRequest::Join => self.on_joined(now, response),
            GroupRequest::Sync => self.on_synced(now, response),
            GroupRequest::Heartbeat => self.on_heartbeat(now, response),
            GroupRequest::ConsumerGroupHeartbeat => self.on_kip848_heartbeat(now, response),
            GroupRequest::Leave => self.on_left(),
            GroupRequest::OffsetFetch(partitions) => self.on_offsets(now, response, partitions),
            GroupRequest::Commit {
                offsets,
                generation,
            } => self.on_committed(now, response, offsets, generation),
        }
    }

    pub(super) fn on_request_lost(&mut self, now: Time, sent: GroupRequest, why: &str) {
        if let GroupRequest::FindCoordinator = sent {
            self.coordinator.retry_discovery(now);
            return;
        }
        self.lose_coordinator(now, why);
        match sent {
            GroupRequest::FindCoordinator => {}
            GroupRequest::Join | GroupRequest::Sync => self.retry_join(now),
            GroupRequest::Heartbeat => self.classic.heartbeat_in_flight = false,
            GroupRequest::ConsumerGroupHeartbeat => self.retry_heartbeat(now),
            GroupRequest::Leave => self.on_left(),
            GroupRequest::OffsetFetch(partitions) => self.retry_offset_fetch(now, &partitions),
            GroupRequest::Commit { offsets, .. } => self.on_commit_lost(now, offsets),
        }
    }

    /// Handles a transient error that concerns the coordinator rather than the request. Returns whether the error was
    /// one.
    pub(super) fn handle_coordinator_error(&mut self, now: Time, error: Option<ErrorCode>) -> bool {
        if error == Some(ErrorCode::CoordinatorNotAvailable) {
            self.suspect_coordinator(now);
        }

        match error {
            Some(error @ (ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable)) => {
                self.lose_coordinator(now, error.name());
                true
            }
            Some(ErrorCode::CoordinatorLoadInProgress) => true,
            _ => false,
        }
    }

    /// Drops the in-flight requests of a membership that has ended.
    pub(super) fn drop_membership_requests(&mut self) {
        self.sent.retain(|_: &ClientRequestId, sent| {
            !matches!(
                sent,
                GroupRequest::Join
                    | GroupRequest::Sync
                    | GroupRequest::Heartbeat
                    | GroupRequest::ConsumerGroupHeartbeat
            )
        });
    }
}
