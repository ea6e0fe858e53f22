//! Admin client tests. Each case is a driver command, and the driver makes the assertions.

use crate::broker::ClusterUnderTest;
use crate::driver::ClientDriver;

macro_rules! cases {
    ($($client:ident: $($case:ident)*;)*) => {
        $(mod $client {
            $(#[test]
            fn $case() {
                crate::admin::case(stringify!($client), stringify!($case));
            })*
        })*
    };
}

cases! {
    java: cluster topics elect reassign quorum log_dirs features configs partitions unregister;
    franz: cluster elect reassign log_dirs configs;
    confluent: cluster elect configs;
    kafka_python: cluster;
}

fn case(client: &str, case: &str) {
    let topic = format!("{client}-admin-{case}");
    ClientDriver::for_client(client).admin(ClusterUnderTest::get(), &topic, case);
}
