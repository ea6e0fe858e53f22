//! The partition leader's side of share groups: sessions, locks, failures and dead letters. This file has the fixture.

mod dead_letters;
mod delivery;
mod failures;
mod sessions;

use std::sync::Arc;

use klar_base::ids::{BrokerId, TopicId};
use klar_model::{EventKind, SharePartitionSnapshot};
use klar_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse,
};
use klar_protocol::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use klar_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use klar_protocol::messages::initialize_share_group_state as initialize;
use klar_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use klar_protocol::messages::share_acknowledge::{self, ShareAcknowledgeResponse};
use klar_protocol::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, PartitionData, ShareFetchRequest,
    ShareFetchResponse,
};
use klar_protocol::{ApiKey, ErrorCode};

use crate::cluster::{Client, TestCluster};
use crate::rig::{ask, batch, produce_request};

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
const LOCK_MS: i64 = 30_000;
const ONE: BrokerId = BrokerId(1);

/// First offset, last offset and delivery count.
type DeliveredOffsets = (i64, i64, i16);
/// First offset, last offset and acknowledgement type.
type AcknowledgedOffsets = (i64, i64, i8);

/// A cluster with the topic `t`, whose share state is initialized for the group `g`.
struct ShareCluster {
    cluster: TestCluster,
    topic: TopicId,
}

/// A member with its connection and the epoch of its next request.
struct FetchingTestMember {
    id: &'static str,
    client: Client,
    epoch: i32,
}

fn error(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap()
}

fn partitions(response: &ShareFetchResponse) -> Vec<&PartitionData> {
    assert_eq!(response.error_code, 0, "{response:?}");
    response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions)
        .collect()
}

/// What a response without errors has acquired.
fn delivered(response: &ShareFetchResponse) -> Vec<DeliveredOffsets> {
    let acquired = partitions(response).into_iter().flat_map(|partition| {
        assert_eq!(
            (partition.error_code, partition.acknowledge_error_code),
            (0, 0),
            "{partition:?}"
        );
        &partition.acquired_records
    });
    acquired
        .map(|one| (one.first_offset, one.last_offset, one.delivery_count))
        .collect()
}

impl ShareCluster {
    fn standalone() -> ShareCluster {
        ShareCluster::new(1, &[], &[])
    }

    /// With three brokers, `t` and the state topic have different leaders. The group starts at offset 0.
    fn new(brokers: i16, settings: &[(&str, &str)], configs: &[(&str, &str)]) -> ShareCluster {
        let settings = [
            settings,
            &[("share.coordinator.state.topic.num.partitions", "1")],
        ]
        .concat();
        let cluster = if brokers == 1 {
            let mut cluster = TestCluster::standalone();
            cluster.stop(ONE);
            cluster.set_settings(&settings);
            cluster.start(ONE);
            cluster
        } else {
            TestCluster::with_settings(&settings)
        };
        let mut shares = ShareCluster {
            cluster,
            topic: TopicId::ZERO,
        };
        shares.cluster.wait_until_all_live();
        let coordinator = shares.coordinator(ONE);
        loop {
            shares.topic = shares.create_topic("t", (2, brokers), configs);
            if brokers == 1 || shares.leader(ONE) != coordinator {
                break;
            }
            shares.cluster.delete(ONE, "t");
        }
        shares.initialize(1, 0);
        shares
    }

    fn create_topic(
        &mut self,
        name: &str,
        (count, factor): (i32, i16),
        configs: &[(&str, &str)],
    ) -> TopicId {
        let configs = configs.iter().map(|(name, value)| CreatableTopicConfig {
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
        });
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: name.to_owned(),
                num_partitions: count,
                replication_factor: factor,
                configs: configs.collect(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let client = self.cluster.connect(ONE);
        let response = ask!(
            self.cluster,
            client,
            CreateTopics,
            7,
            request,
            CreateTopicsResponse
        );
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
        response.topics[0].topic_id
    }

    /// The live leader of `t-0`, as broker `at` knows it.
    fn leader(&mut self, at: BrokerId) -> BrokerId {
        self.cluster.wait_for("a live leader", |cluster| {
            cluster.leader(at, "t").is_some_and(|id| cluster.is_up(id))
        });
        self.cluster.pass_ms(100);
        self.cluster.leader(at, "t").unwrap()
    }

    fn coordinator(&mut self, at: BrokerId) -> BrokerId {
        let request = FindCoordinatorRequest {
            key_type: 2,
            coordinator_keys: vec![format!("g:{}:0", TopicId([7; 16]))],
            ..Default::default()
        };
        let (client, mut found) = (self.cluster.connect(at), ONE);
        self.cluster.wait_for("a share coordinator", |cluster| {
            let response = ask!(
                cluster,
                client,
                FindCoordinator,
                6,
                request,
                FindCoordinatorResponse
            );
            found = BrokerId(response.coordinators[0].node_id);
            cluster.is_up(found)
        });
        found
    }

    /// Sets the start offset of both partitions, as the group coordinator does.
    fn initialize(&mut self, state_epoch: i32, start_offset: i64) {
        let partition = |partition| initialize::PartitionData {
            partition,
            state_epoch,
            start_offset,
        };
        let request = initialize::InitializeShareGroupStateRequest {
            group_id: "g".to_owned(),
            topics: vec![initialize::InitializeStateData {
                topic_id: self.topic,
                partitions: vec![partition(0), partition(1)],
            }],
        };
        let coordinator = self.coordinator(ONE);
        let client = self.cluster.connect(coordinator);
        self.cluster
            .wait_for("the state is initialized", |cluster| {
                use initialize::InitializeShareGroupStateResponse as Response;
                let response = ask!(
                    cluster,
                    client,
                    InitializeShareGroupState,
                    0,
                    request,
                    Response
                );
                response.results[0]
                    .partitions
                    .iter()
                    .all(|one| one.error_code == 0)
            });
    }

    fn configure_group(&mut self, name: &str, value: &str) {
        let request = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: 32,
                resource_name: "g".to_owned(),
                configs: vec![AlterableConfig {
                    name: name.to_owned(),
                    config_operation: 0,
                    value: Some(value.to_owned()),
                }],
            }],
            validate_only: false,
        };
        let client = self.cluster.connect(ONE);
        let response = ask!(
            self.cluster,
            client,
            IncrementalAlterConfigs,
            1,
            request,
            IncrementalAlterConfigsResponse
        );
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
        self.cluster.pass_ms(100);
    }

    fn send_produce(&mut self, request: &ProduceRequest) {
        let leader = self.leader(ONE);
        let client = self.cluster.connect(leader);
        let response = ask!(self.cluster, client, Produce, 9, request, ProduceResponse);
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }

    /// Appends one batch.
    fn produce(&mut self, partition: i32, records: usize) {
        let records = batch(self.cluster.now, &vec!["job"; records]);
        self.send_produce(&produce_request("t", partition, Some(records), -1));
    }

    /// A member that is connected to the leader of `t-0`.
    fn member(&mut self, id: &'static str) -> FetchingTestMember {
        let at = (1..=3)
            .map(BrokerId)
            .find(|id| self.cluster.is_up(*id))
            .unwrap();
        let leader = self.leader(at);
        FetchingTestMember {
            id,
            client: self.cluster.connect(leader),
            epoch: 0,
        }
    }

    /// The member's next fetch from `t-0`.
    fn request(
        &self,
        member: &mut FetchingTestMember,
        acknowledged: &[AcknowledgedOffsets],
    ) -> ShareFetchRequest {
        let batches = acknowledged
            .iter()
            .map(|&(first_offset, last_offset, kind)| AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![kind],
            });
        member.epoch += 1;
        ShareFetchRequest {
            group_id: Some("g".to_owned()),
            member_id: Some(member.id.to_owned()),
            share_session_epoch: member.epoch - 1,
            max_wait_ms: 500,
            min_bytes: 1,
            max_records: 500,
            batch_size: 500,
            topics: vec![FetchTopic {
                topic_id: self.topic,
                partitions: vec![FetchPartition {
                    partition_index: 0,
                    acknowledgement_batches: batches.collect(),
                }],
            }],
            ..Default::default()
        }
    }

    fn send(
        &mut self,
        member: &FetchingTestMember,
        request: &ShareFetchRequest,
    ) -> ShareFetchResponse {
        ask!(
            self.cluster,
            member.client,
            ShareFetch,
            2,
            request,
            ShareFetchResponse
        )
    }

    /// Sends a fetch without waiting for its response.
    fn post(&mut self, member: &FetchingTestMember, request: &ShareFetchRequest) {
        self.cluster
            .post(member.client, ApiKey::ShareFetch, 2, |writer| {
                request.encode(writer, 2).unwrap();
            });
    }

    /// Sends a fetch that waits for ten minutes.
    fn long_poll(&mut self, member: &mut FetchingTestMember, acknowledged: &[AcknowledgedOffsets]) {
        let request = ShareFetchRequest {
            max_wait_ms: 600_000,
            ..self.request(member, acknowledged)
        };
        self.post(member, &request);
    }

    fn receive(&mut self, member: &FetchingTestMember) -> ShareFetchResponse {
        self.cluster
            .wait_for("a response", |cluster| cluster.has_response(member.client));
        let mut body = self.cluster.body(member.client, ApiKey::ShareFetch, 2);
        ShareFetchResponse::decode(&mut body, 2).unwrap()
    }

    fn fetch(
        &mut self,
        member: &mut FetchingTestMember,
        acknowledged: &[AcknowledgedOffsets],
    ) -> Vec<DeliveredOffsets> {
        let request = self.request(member, acknowledged);
        delivered(&self.send(member, &request))
    }

    fn acknowledge_with(
        &mut self,
        member: &mut FetchingTestMember,
        version: i16,
        acknowledged: &[AcknowledgedOffsets],
    ) -> ShareAcknowledgeResponse {
        use share_acknowledge::{
            AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
        };
        let batches = acknowledged
            .iter()
            .map(|&(first_offset, last_offset, kind)| AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![kind],
            });
        let request = ShareAcknowledgeRequest {
            group_id: Some("g".to_owned()),
            member_id: Some(member.id.to_owned()),
            share_session_epoch: member.epoch,
            is_renew_ack: version >= 2 && acknowledged.iter().any(|one| one.2 == RENEW),
            topics: vec![AcknowledgeTopic {
                topic_id: self.topic,
                partitions: vec![AcknowledgePartition {
                    partition_index: 0,
                    acknowledgement_batches: batches.collect(),
                }],
            }],
        };
        member.epoch += 1;
        ask!(
            self.cluster,
            member.client,
            ShareAcknowledge,
            version,
            request,
            ShareAcknowledgeResponse
        )
    }

    /// The error of the request, or else of its partition.
    fn acknowledge(
        &mut self,
        member: &mut FetchingTestMember,
        acknowledged: &[AcknowledgedOffsets],
    ) -> ErrorCode {
        let response = self.acknowledge_with(member, 2, acknowledged);
        let partition = response.responses.first().map(|topic| &topic.partitions[0]);
        error(partition.map_or(response.error_code, |partition| partition.error_code))
    }

    fn disconnect(&mut self, member: &FetchingTestMember) {
        let (at, id) = member.client;
        self.cluster
            .with(at, |broker, now| broker.on_disconnected(now, id));
    }

    /// `t-0` in the snapshot of the member's broker.
    fn snapshot(&mut self, member: &FetchingTestMember) -> Arc<SharePartitionSnapshot> {
        Arc::clone(&self.cluster.snapshot(member.client.0).share_partitions[0])
    }

    fn events(&self) -> impl Iterator<Item = &EventKind> {
        self.cluster.emitted.iter().map(|(_, event)| event)
    }
}
