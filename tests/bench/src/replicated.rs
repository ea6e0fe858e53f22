//! Benchmarks three brokers against an ideal chain of three sinks: every record is stored three times before it is
//! acknowledged.

use crate::apache::ApacheCluster;
use crate::benchmarks::{
    BenchConfig, BenchGoal, BenchResult, RecordLoad, TOPIC, ThroughputRounds, ack_latency,
    error_text, produce, produce_rounds, warm_free_memory,
};
use crate::load::LoadTarget;
use crate::raw::RawConnection;
use crate::server::{ServerKind, ServerSpec, other_programs};
use crate::sink;

/// The JVM compiles the path of a record only after many requests.
const APACHE_WARM_UP_ROUNDS: usize = 3;

pub const KLAR: ServerSpec = ServerSpec {
    kind: ServerKind::Klar,
    brokers: 3,
};
/// The chains do not sync before an ack, so klar does not either when it is compared with them.
pub const OS_KLAR: ServerSpec = ServerSpec {
    kind: ServerKind::OsKlar,
    brokers: 3,
};
const CHAIN: ServerSpec = ServerSpec {
    kind: ServerKind::Ideal,
    brokers: 3,
};

pub const SYNCED_CHAIN: ServerSpec = ServerSpec {
    kind: ServerKind::SyncedIdeal,
    brokers: 3,
};

/// Produces a burst with acks=all. The goals apply to the chain that syncs; the other shows what the disk costs.
pub fn throughput(bench: &BenchConfig, name: &str, records: RecordLoad) -> BenchResult {
    let others = other_programs();
    let mut shapes = vec![OS_KLAR, SYNCED_CHAIN, CHAIN];
    shapes.extend((0..others.len()).map(|index| ServerSpec {
        kind: ServerKind::OtherKlar(index),
        ..KLAR
    }));
    let mut rounds = produce_rounds(bench, &shapes, TOPIC, records)?;
    let [klar, synced, unsynced] = [(); 3].map(|()| rounds.remove(0));

    for (program, rounds) in others.iter().zip(rounds) {
        rounds.print(
            &format!("{}: {name}", program.display()),
            synced.clone(),
            0.8,
            1.2,
        );
    }
    klar.clone()
        .print(&format!("3 replicas, a burst: {name}"), synced, 0.8, 1.2);
    klar.print_with_goals(
        &format!("3 replicas, no sync: {name}"),
        unsynced,
        BenchGoal::Nothing,
        BenchGoal::Nothing,
    );
    Ok(())
}

/// The same loads for klar and for three brokers of Apache Kafka, whose figure is the second.
/// klar syncs before each ack and Kafka does not, as by default. Apache Kafka keeps running, so that Java stays warm.
/// Each load has its name and the goal for the ratio of the rates.
pub fn against_apache(bench: &BenchConfig, loads: &[(&str, RecordLoad, f64)]) -> BenchResult {
    let apache = start_apache(bench)?;
    for &(name, records, least_rate) in loads {
        let mut taken = <[ThroughputRounds; 2]>::default();
        for round in 0..APACHE_WARM_UP_ROUNDS + bench.rounds {
            if round == APACHE_WARM_UP_ROUNDS {
                taken = Default::default();
            }
            let server = bench.fresh(KLAR)?;
            let target = server.target(TOPIC);
            warm_free_memory(records, 3)?;
            taken[0].measure_round(&[server.pid()], records, |records| {
                produce(&target, records)
            })?;
            let target = apache_target(&apache);
            server.discard();
            warm_free_memory(records, 3)?;
            taken[1].measure_round(&apache.pids(), records, |records| produce(&target, records))?;
        }
        let [klar, apache] = taken;
        klar.print(
            &format!("3 replicas, Kafka: {name}"),
            apache,
            least_rate,
            1.0,
        );
    }
    Ok(())
}

/// Three brokers of Apache Kafka on an empty directory, with the topic of every load.
pub fn start_apache(bench: &BenchConfig) -> Result<ApacheCluster, String> {
    let apache =
        ApacheCluster::start(&bench.dir.join("apache"), 3, &["-Xmx1g"], &[]).map_err(error_text)?;
    let mut connection = RawConnection::open(&apache.bootstrap).map_err(error_text)?;
    let partitions = sink::partitions(TOPIC, 3);
    connection
        .create_topic(TOPIC, partitions, 3)
        .map_err(error_text)?;
    Ok(apache)
}

pub fn apache_target(apache: &ApacheCluster) -> LoadTarget<'_> {
    LoadTarget {
        bootstrap: &apache.bootstrap,
        topic: TOPIC,
        partitions: sink::partitions(TOPIC, 3),
        acks: "all",
    }
}

pub fn latency(bench: &BenchConfig) -> BenchResult {
    ack_latency(bench, [OS_KLAR, SYNCED_CHAIN], "3 replicas: ack")
}
