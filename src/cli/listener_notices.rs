//! What klar prints about its listeners when it starts: who else can connect, and how to use the one of `--secure`.

use std::path::Path;

use klar_model::{ClusterSnapshot, ListenerSnapshot, one_line, open_to_others, shell_word};

pub fn print(snapshot: &ClusterSnapshot) {
    let open_where = |has_login: bool, has_tls: &[bool]| {
        let fits = |listener: &&ListenerSnapshot| {
            let security = &listener.security;
            has_login == security.requires_login() && has_tls.contains(&security.protocol.has_tls())
        };
        let fitting: Vec<_> = snapshot.listeners.iter().filter(fits).cloned().collect();
        open_to_others(&fitting).map(|open| format!("klar: open to other machines: {open}."))
    };
    if let Some(open) = open_where(false, &[false, true]) {
        eprintln!("{} Clients need no login.", one_line(&open));
    }
    if let Some(open) = open_where(true, &[false]) {
        warn_in_red(&format!(
            "{open} Clients must log in, but nothing is encrypted."
        ));
    }
    if let Some(open) = open_where(true, &[true]) {
        eprintln!("{} Clients must authenticate, over TLS.", one_line(&open));
    }
    let mut listeners = snapshot.listeners.iter();
    if let Some((listener, files)) =
        listeners.find_map(|one| Some((one, one.security.client_files.as_ref()?)))
    {
        let (name, ports, user) = (&listener.name, listener.describe_ports(), &files.user);
        let dir = Path::new(&files.kcat_config)
            .parent()
            .map(Path::to_string_lossy);
        eprintln!("klar: {name} serves SASL_SSL on {ports}, for the user {user}.");
        eprintln!(
            "klar: the CA, the password and files for Java, librdkafka and kcat are in {}",
            one_line(&dir.unwrap_or_default())
        );
        eprintln!(
            "klar: try it: kcat -F {} -L",
            shell_word(&files.kcat_config)
        );
    }
}

/// Prints a warning on stderr, in red on a terminal.
fn warn_in_red(sentence: &str) {
    // Listener names come from a start file, so they must be escaped.
    let sentence = one_line(sentence);
    if super::print::uses_colours() {
        eprintln!("\x1b[31m{sentence}\x1b[0m");
    } else {
        eprintln!("{sentence}");
    }
}
