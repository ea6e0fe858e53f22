//! Gives racks to a cluster that was started without them. A broker reads its rack only when it starts.

use klar_broker::{RACKS_SETTING, parse_racks};
use klar_model::{CommandId, Failure, one_line};

use super::{BrokerSupervisor, CommandResult};

impl BrokerSupervisor {
    pub fn set_racks(&mut self, id: CommandId, racks: Option<String>) {
        if let Some(Err(advice)) = racks.as_deref().map(parse_racks) {
            let failure = Failure::new("INVALID_RACKS", "the list of racks is invalid", advice);
            return self.results.push(CommandResult::failed(id, failure));
        }

        let message = match &racks {
            Some(list) => format!(
                "Brokers that start from now on take the racks {} in turn.",
                one_line(list)
            ),
            None => {
                "Brokers that start from now on get their racks from klar's options.".to_owned()
            }
        };
        self.rack_override = racks;
        self.results.push(CommandResult::done(id, message));
    }

    /// The settings of a broker that starts now. Of two with the same name, the later one wins.
    pub(super) fn launch_settings(&self) -> Vec<(String, String)> {
        let racks = self.rack_override.iter();
        let racks = racks.map(|list| (RACKS_SETTING.to_owned(), list.clone()));
        self.config.settings.iter().cloned().chain(racks).collect()
    }
}
