//! `klar ctl doctor`: the address each client dialed, the addresses Metadata returned, and whether it reached them.

use klar_model::{AddressContact, ApiUsage, ClientDiagnosis, ClusterSnapshot, one_line};

use super::control::CtlError;
use super::print::print_line;

/// Prints the diagnosis of every client, or of those with the given client id, worst first.
pub fn print(snapshot: &ClusterSnapshot, client_id: Option<&str>) -> Result<(), CtlError> {
    let mut checkups = snapshot.client_diagnoses(snapshot.time);
    if let Some(client_id) = client_id {
        checkups.retain(|checkup| checkup.client_id == client_id);
        if checkups.is_empty() {
            let why = format!("no client {client_id} is connected or was connected recently");
            return Err(CtlError::Usage(why));
        }
    }
    checkups.iter().try_for_each(print_checkup)
}

fn print_checkup(checkup: &ClientDiagnosis) -> Result<(), CtlError> {
    let or_dash = |text: &str| match text {
        "" => "-".to_owned(),
        text => one_line(text).into_owned(),
    };
    print_line(&format!(
        "{}\t{}\t{}\t{}\t{} open\t{} ended",
        or_dash(&checkup.client_id),
        checkup.host,
        or_dash(&checkup.software),
        checkup.finding.label(),
        checkup.open,
        checkup.gone
    ))?;
    let (broker, address, since) = &checkup.first_dial;
    print_line(&format!(
        "first dial\t{address}\tbroker {broker}\t{}\tlistener {}",
        since.iso(),
        or_dash(&checkup.listener)
    ))?;
    for api_usage in &checkup.asked {
        print_line(&api_usage_line(api_usage))?;
    }
    for advertised in &checkup.told {
        print_line(&advertised_address_line(advertised))?;
    }
    for (why, times) in &checkup.closed {
        print_line(&format!("closed\t{times} times\t{why}"))?;
    }
    print_line(&format!("means\t{}", checkup.means))?;
    match checkup.remedy.as_str() {
        "" => Ok(()),
        remedy => print_line(&format!("to do\t{remedy}")),
    }
}

fn api_usage_line(api_usage: &ApiUsage) -> String {
    format!(
        "asked\t{} v{}\t{} requests\t{} errors\t{}",
        api_usage.api,
        api_usage.version,
        api_usage.requests,
        api_usage.errors,
        api_usage.last_error.as_deref().unwrap_or("-")
    )
}

fn advertised_address_line(advertised: &AddressContact) -> String {
    let arrived = match advertised.since {
        Some(since) => format!("connected {}", since.iso()),
        None if advertised.by_first_dial => "uses its bootstrap connection".to_owned(),
        None => "not connected since".to_owned(),
    };
    format!(
        "told\t{}\tbroker {}\t{arrived}",
        advertised.address, advertised.broker
    )
}
