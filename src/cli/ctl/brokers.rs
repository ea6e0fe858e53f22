//! The subcommands that act on a broker or on a whole rack.

use std::path::Path;

use klar_base::ids::BrokerId;
use klar_base::word_lists::join_with_and;
use klar_model::{BrokerAction, ClusterSnapshot, Command};

use super::{BrokerOrRack, CtlError, execute_and_print};
use crate::cli::control_client::fetch_snapshot;

pub fn run(dir: &Path, target: &BrokerOrRack, action: BrokerAction) -> Result<(), CtlError> {
    let command = match (target.broker, &target.rack) {
        (Some(broker), _) => on_broker(broker, action),
        (None, rack) => {
            let rack = rack.as_deref().unwrap_or_default();
            Command::on_brokers(brokers_of(&fetch_snapshot(dir)?, rack)?, action)
        }
    };
    execute_and_print(dir, command)
}

pub fn isolate(dir: &Path, target: &BrokerOrRack, from_clients: bool) -> Result<(), CtlError> {
    let action = if from_clients {
        BrokerAction::IsolateFromClients
    } else {
        BrokerAction::Isolate
    };
    run(dir, target, action)
}

fn on_broker(broker: BrokerId, action: BrokerAction) -> Command {
    match action {
        BrokerAction::Kill => Command::KillBroker { broker },
        BrokerAction::Stop => Command::StopBroker { broker },
        BrokerAction::Restart => Command::RestartBroker { broker },
        BrokerAction::Pause => Command::PauseBroker { broker },
        BrokerAction::Resume => Command::ResumeBroker { broker },
        BrokerAction::Isolate => Command::IsolateBroker { broker },
        BrokerAction::IsolateFromClients => Command::on_brokers(vec![broker], action),
        BrokerAction::Reconnect => Command::ReconnectBroker { broker },
    }
}

fn brokers_of(snapshot: &ClusterSnapshot, rack: &str) -> Result<Vec<BrokerId>, CtlError> {
    let racks = snapshot.racks();
    racks.get(rack).cloned().ok_or_else(|| {
        let known = match racks.len() {
            0 => "the brokers have no racks; start klar with --racks a,b,c".to_owned(),
            1 => format!("the only rack is {}", join_with_and(racks.keys())),
            _ => format!("the racks are {}", join_with_and(racks.keys())),
        };
        CtlError::NotFound("NO_SUCH_RACK", format!("there is no rack {rack}; {known}"))
    })
}
