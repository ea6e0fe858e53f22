//! `cub kafka-ready` of Confluent's images.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser};

use super::connection::{ToolConnection, block_on};
use super::{ToolError, exit_code, parse_or_exit};

const NAME: &str = "cub";

/// Wait for a service
#[derive(Debug, Parser)]
#[command(name = NAME, version)]
enum CubCommand {
    /// Wait until a cluster has enough brokers
    KafkaReady(KafkaReadyArguments),
}

#[derive(Debug, Args)]
struct KafkaReadyArguments {
    /// The minimum number of brokers
    expected_brokers: usize,
    /// How long to wait, in seconds
    timeout: u32,
    /// The brokers to connect to
    #[arg(short, long = "bootstrap_broker_list", value_name = "HOST:PORT")]
    bootstrap: String,
    /// A client.properties file, for TLS and SASL
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub fn run(line: &[OsString]) -> ExitCode {
    let CubCommand::KafkaReady(arguments) = parse_or_exit(line, 2);
    exit_code(NAME, block_on(wait_for_brokers(arguments)))
}

async fn wait_for_brokers(arguments: KafkaReadyArguments) -> Result<(), ToolError> {
    let timeout = Duration::from_secs(arguments.timeout.into());
    let config = arguments.config.as_deref();
    let mut connection = ToolConnection::new(&arguments.bootstrap, config, timeout)?;
    connection.wait_for_broker().await?;
    let expected = arguments.expected_brokers;
    let mut found = connection.admin.metadata(Some(&[])).await?.brokers.len();
    while found < expected && connection.pause().await {
        match connection.admin.metadata(Some(&[])).await {
            Ok(metadata) => found = metadata.brokers.len(),
            Err(_) => break,
        }
    }
    if found < expected {
        let why = format!("Expected {expected} brokers but found only {found}.");
        return Err(ToolError::Failed(why));
    }
    Ok(())
}
