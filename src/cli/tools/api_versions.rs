//! `kafka-broker-api-versions`. Unlike Kafka's, it does not list the APIs that a broker lacks.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use klar_base::ids::BrokerId;
use klar_client::{BrokerAddress, RawRequest};
use klar_model::one_line;
use klar_protocol::messages::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
use klar_protocol::{ApiKey, apis};

use super::connection::{API_TIMEOUT, ToolConnection, block_on};
use super::{ToolError, exit_code, parse_or_exit};
use crate::cli::print::print_line;

const NAME: &str = "kafka-broker-api-versions";

/// Print the versions of each API that each broker supports
#[derive(Debug, Parser)]
#[command(name = NAME, version)]
struct ApiVersionsArguments {
    /// The brokers to connect to
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// A client.properties file, for TLS and SASL
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

pub fn run(line: &[OsString]) -> ExitCode {
    exit_code(NAME, block_on(print_brokers(parse_or_exit(line, 1))))
}

async fn print_brokers(arguments: ApiVersionsArguments) -> Result<(), ToolError> {
    let config = arguments.command_config.as_deref();
    let mut connection = ToolConnection::new(&arguments.bootstrap_server, config, API_TIMEOUT)?;
    // Kafka's does not wait for a broker to start either.
    connection.dial().await?;
    for broker in connection.admin.metadata(Some(&[])).await?.brokers {
        let id = broker.node_id;
        let request = ApiVersionsRequest::default();
        let call = RawRequest::new(ApiKey::ApiVersions, move |w, v| request.encode(w, v));
        let call = call.to(BrokerId(id)).up_to_version(0);
        let response = connection
            .admin
            .call(call, ApiVersionsResponse::decode)
            .await?;
        let address = BrokerAddress {
            host: one_line(&broker.host).into_owned(),
            port: u16::try_from(broker.port).unwrap_or_default(),
        };
        let rack = one_line(broker.rack.as_deref().unwrap_or("null"));
        // Metadata has no fenced brokers.
        print_line(&format!(
            "{address} (id: {id} rack: {rack} isFenced: false) -> ("
        ))?;
        let apis = &response.api_keys;
        for (at, api) in apis.iter().enumerate() {
            let comma = if at + 1 < apis.len() { "," } else { "" };
            print_line(&format!("\t{}{comma}", api_line(api)))?;
        }
        print_line(")")?;
    }
    Ok(())
}

fn api_line(api: &ApiVersion) -> String {
    let (key, min, max) = (api.api_key, api.min_version, api.max_version);
    let range = if min == max {
        min.to_string()
    } else {
        format!("{min} to {max}")
    };
    let Some(ours) = ApiKey::from_code(key).map(apis::api) else {
        return format!("UNKNOWN({key}): {range}");
    };
    let usable = if ours.max < min {
        "unusable: node too new".to_owned()
    } else if max < ours.min {
        "unusable: node too old".to_owned()
    } else {
        format!("usable: {}", max.min(ours.max))
    };
    format!("{}({key}): {range} [{usable}]", ours.name)
}
