//! A Metadata response that would name a leader which has just died waits for its successor, within a limit.

use klar_base::ids::BrokerId;
use klar_model::{Durability, WaitReason};
use klar_protocol::ApiKey;
use klar_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};

use crate::cluster::{Client, TestCluster};

const VERSION: i16 = 12;
/// The limit, counted from the moment at which the broker lost its connection to the leader.
const LIMIT_MS: i64 = 1_000;
/// After this time, the followers have noticed a kill.
const NOTICED_MS: i64 = 10;

/// Three brokers with the topic `orders` on all of them.
struct OrdersCluster {
    cluster: TestCluster,
    leader: BrokerId,
    followers: [BrokerId; 2],
}

impl OrdersCluster {
    fn new() -> OrdersCluster {
        OrdersCluster::on(TestCluster::new(3, Durability::Os))
    }

    /// Creates the topic again until its leader is the controller, or until it is another broker.
    fn led_by_controller(is_controller: bool) -> OrdersCluster {
        let mut orders = OrdersCluster::new();
        for _ in 0..50 {
            let metadata = orders.cluster.metadata(orders.leader, "orders");
            if (metadata.controller_id == orders.leader.0) == is_controller {
                return orders;
            }
            orders.cluster.delete(BrokerId(1), "orders");
            orders = OrdersCluster::on(orders.cluster);
        }
        panic!("the topic always gets the same leader");
    }

    /// The controller takes 3 s to fence a dead broker.
    fn with_slow_elections() -> OrdersCluster {
        let settings = [("broker.session.timeout.ms", "9000")];
        OrdersCluster::on(TestCluster::with_settings(&settings))
    }

    fn on(mut cluster: TestCluster) -> OrdersCluster {
        cluster.wait_until_all_live();
        cluster.create(BrokerId(1), "orders", 3);
        cluster.pass_ms(1_000);
        let leader = cluster.leader(BrokerId(1), "orders").unwrap();
        OrdersCluster {
            cluster,
            leader,
            followers: [0, 1].map(|n| BrokerId(1 + (leader.0 + n) % 3)),
        }
    }

    fn kill_leader(&mut self) {
        self.cluster.kill(self.leader);
        self.cluster.pass_ms(NOTICED_MS);
    }

    /// Sends an external client's request about `orders` to a follower.
    fn request(&mut self) -> Client {
        let client = self.cluster.connect(self.followers[0]);
        self.request_on(client, Some(named("orders")))
    }

    fn request_on(&mut self, client: Client, topic: Option<MetadataRequestTopic>) -> Client {
        let request = MetadataRequest {
            topics: topic.map(|topic| vec![topic]),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let cluster = &mut self.cluster;
        cluster.post(client, ApiKey::Metadata, VERSION, |writer| {
            request.encode(writer, VERSION).unwrap();
        });
        client
    }

    /// The leader of the first topic in the response, which must have arrived.
    fn leader_in_response(&mut self, client: Client) -> BrokerId {
        assert!(self.cluster.has_response(client), "it still waits");
        let mut body = self.cluster.body(client, ApiKey::Metadata, VERSION);
        let response = MetadataResponse::decode(&mut body, VERSION).unwrap();
        BrokerId(response.topics[0].partitions[0].leader_id)
    }

    /// The leader in a response that must not wait.
    fn leader_at_once(&mut self) -> BrokerId {
        let client = self.request();
        self.leader_in_response(client)
    }

    /// The same for one of klar's own clients.
    fn leader_for_own_client(&mut self, at: BrokerId) -> BrokerId {
        let client = self
            .cluster
            .connect_at(at, "127.0.0.1:9092".parse().unwrap(), true);
        self.request_on(client, Some(named("orders")));
        self.leader_in_response(client)
    }
}

fn named(topic: &str) -> MetadataRequestTopic {
    MetadataRequestTopic {
        name: Some(topic.to_owned()),
        ..MetadataRequestTopic::default()
    }
}

#[test]
fn the_response_leaves_as_soon_as_the_next_leader_is_known() {
    for is_controller in [false, true] {
        kill_three_leaders_in_turn(OrdersCluster::led_by_controller(is_controller));
    }
}

/// The third one is the first one, which has come back.
fn kill_three_leaders_in_turn(mut orders: OrdersCluster) {
    for _ in 0..3 {
        let [at, _] = orders.followers;
        let healthy = orders.cluster.metadata(at, "orders");
        let by_id = MetadataRequestTopic {
            topic_id: healthy.topics[0].topic_id,
            name: None,
        };
        orders.kill_leader();
        let clients = [Some(named("orders")), Some(by_id), None].map(|topic| {
            let client = orders.cluster.connect(at);
            orders.request_on(client, topic)
        });
        orders.cluster.with(at, |broker, _| {
            let reason = broker.wait_reason(clients[0].1);
            assert_eq!(reason, Some(WaitReason::Controller));
        });
        let mut waited_ms = NOTICED_MS;
        while orders.leader_for_own_client(at) == orders.leader {
            assert!(!clients.iter().any(|c| orders.cluster.has_response(*c)));
            assert!(waited_ms < LIMIT_MS);
            orders.cluster.pass_ms(1);
            waited_ms += 1;
        }
        let next = orders.leader_for_own_client(at);
        assert!(orders.followers.contains(&next));
        assert_eq!(clients.map(|c| orders.leader_in_response(c)), [next; 3]);
        assert_eq!(orders.cluster.metadata(at, "orders").brokers.len(), 3);
        orders.cluster.pass_ms(LIMIT_MS);
        assert_eq!(orders.cluster.metadata(at, "orders").brokers.len(), 2);

        orders.cluster.start(orders.leader);
        orders.cluster.pass_ms(3_000);
        orders.leader = next;
        orders.followers = [0, 1].map(|n| BrokerId(1 + (next.0 + n) % 3));
    }
}

#[test]
fn a_request_about_a_topic_with_another_leader_does_not_wait() {
    let mut orders = OrdersCluster::new();
    let [at, _] = orders.followers;
    let other = (0..20).map(|n| format!("other-{n}")).find(|name| {
        orders.cluster.create(at, name, 3);
        orders.cluster.pass_ms(100);
        orders.cluster.leader(at, name) != Some(orders.leader)
    });
    orders.kill_leader();
    let waiting = orders.request();
    let client = orders.cluster.connect(at);
    orders.request_on(client, Some(named(&other.unwrap())));
    let leader = orders.leader_in_response(client);
    assert!(orders.followers.contains(&leader));
    assert!(!orders.cluster.has_response(waiting));
}

#[test]
fn without_a_quorum_responses_wait_only_until_the_limit() {
    let mut orders = OrdersCluster::new();
    orders.cluster.kill(orders.followers[1]);
    orders.kill_leader();
    let early = orders.request();
    orders.cluster.pass_ms(LIMIT_MS - 2 * NOTICED_MS);
    let late = orders.request();
    for client in [early, late] {
        assert!(!orders.cluster.has_response(client));
    }
    orders.cluster.pass_ms(2 * NOTICED_MS);
    for client in [early, late] {
        assert_eq!(orders.leader_in_response(client), orders.leader);
    }
    // The follower's fetches keep failing.
    for _ in 0..50 {
        assert_eq!(orders.leader_at_once(), orders.leader);
        orders.cluster.pass_ms(100);
    }
}

#[test]
fn a_slower_election_is_not_waited_for_beyond_the_limit() {
    let mut orders = OrdersCluster::with_slow_elections();
    orders.kill_leader();
    let client = orders.request();
    assert!(!orders.cluster.has_response(client));
    orders.cluster.pass_ms(LIMIT_MS);
    assert_eq!(orders.leader_in_response(client), orders.leader);
    assert_eq!(orders.leader_at_once(), orders.leader);
}

#[test]
fn nothing_waits_while_time_is_slowed() {
    let mut orders = OrdersCluster::new();
    let [at, _] = orders.followers;
    orders.kill_leader();
    let client = orders.request();
    assert!(!orders.cluster.has_response(client));
    let cluster = &mut orders.cluster;
    cluster.with(at, |broker, now| broker.set_time_slowed(now, true));
    assert_eq!(orders.leader_in_response(client), orders.leader);
    assert_eq!(orders.leader_at_once(), orders.leader);

    let cluster = &mut orders.cluster;
    cluster.with(at, |broker, now| broker.set_time_slowed(now, false));
    let client = orders.request();
    assert!(!orders.cluster.has_response(client));
}

#[test]
fn a_leader_that_responds_again_ends_the_wait() {
    let mut orders = OrdersCluster::new();
    let [at, _] = orders.followers;
    orders.cluster.reset_replica_connection(at, orders.leader);
    orders.cluster.pass_ms(NOTICED_MS);
    let client = orders.request();
    assert!(!orders.cluster.has_response(client));
    assert_eq!(orders.cluster.produce(orders.leader, "orders", &["a"]).0, 0);
    assert_eq!(orders.leader_in_response(client), orders.leader);
}
