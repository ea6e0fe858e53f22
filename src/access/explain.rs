//! The error message for each way in which a connection can fail to open.

use std::io::{self, ErrorKind};

use klar_client::CallError;
use klar_inspect::{Failure, one_line};
use klar_wire::DecodeError;
use rustls::AlertDescription as Alert;

use super::Trouble;
use super::dial::{Dial, Step};
use super::login::Credentials;
use super::trust::Distrust;

/// Characters of a server's text that a sentence repeats.
const MAX_QUOTED_CHARS: usize = 300;

/// What an attempt ran into.
#[derive(Debug)]
pub enum Fault {
    Io(io::Error),
    TimedOut,
    /// With what it sent instead.
    NotKafka(&'static str),
    WantsTls,
    /// With the mechanisms that the listener offers.
    WantsLogin(Vec<String>),
    OtherMechanisms(Vec<String>),
    NoSasl,
    Denied(Option<String>),
    Code(i16),
    Scram(String),
    NoToken(String),
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Fault {
        Fault::Io(error)
    }
}

impl From<DecodeError> for Fault {
    fn from(_: DecodeError) -> Fault {
        Fault::NotKafka("a malformed answer")
    }
}

pub fn explain(dial: &Dial, fault: Fault) -> Trouble {
    let to = &place(dial);
    let (has_tls, has_login) = (dial.access.tls.is_some(), dial.access.login.is_some());
    match fault {
        Fault::Io(error) => match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(error) => of_tls(dial, error),
            None => of_socket(dial, &error),
        },
        Fault::TimedOut => timed_out(dial),
        Fault::NotKafka(sent) => passing(
            "Not a Kafka broker",
            format!("{to} replied with {sent}"),
            "Check that the port is a broker's listener",
        ),
        Fault::WantsTls => lasting(
            "TLS required",
            format!("{to} expects TLS"),
            set_protocol(true, has_login),
        ),
        Fault::WantsLogin(offered) => lasting(
            "Login required",
            format!("{to} expects SASL with {}", quoted(&offered.join(", "))),
            set_protocol(has_tls, true) + ", and give a mechanism and credentials",
        ),
        Fault::OtherMechanisms(offered) => lasting(
            "UNSUPPORTED_SASL_MECHANISM (33)",
            format!("{to} offers only {}", quoted(&offered.join(", "))),
            "Change sasl.mechanism",
        ),
        Fault::NoSasl => lasting(
            "No login on this port",
            format!("{to} does not offer SASL"),
            set_protocol(has_tls, false) + ", or use the port of a SASL listener",
        ),
        Fault::Denied(message) => denied(dial, message),
        Fault::Code(code) => passing(
            &CallError::broker(code, None).name(),
            format!("{to} could not complete the login"),
            "See the broker's log for the cause",
        ),
        Fault::Scram(why) => lasting(
            "Broker not trusted",
            format!("klar ended the SCRAM login at {to}, because {why}"),
            "Check that this is the cluster you mean",
        ),
        Fault::NoToken(why) => passing(
            "No token",
            format!("klar has no token for {to}: {why}"),
            "Write a token to that file",
        ),
    }
}

fn of_socket(dial: &Dial, error: &io::Error) -> Trouble {
    let to = place(dial);
    let closed = |when: &str, advice: String| {
        let what = format!("{to} closed the connection {when}");
        passing("Connection closed", what, advice)
    };
    let tls = dial.access.tls.as_deref();
    let has_login = dial.access.login.is_some();
    match dial.step {
        Step::Lookup => passing(
            "Unknown host",
            format!("This machine cannot resolve {}", quoted(&dial.to.host)),
            about_address(dial, "Check the spelling, and whether it needs a VPN"),
        ),
        Step::Connect if error.kind() == ErrorKind::ConnectionRefused => passing(
            "Connection refused",
            format!("Nothing listens on {to}"),
            about_address(dial, "Check the port, and that the broker runs"),
        ),
        Step::Connect => passing(
            "Broker unreachable",
            format!("klar cannot connect to {to}: {error}"),
            about_address(dial, "Check the network, and whether it needs a VPN"),
        ),
        Step::Login => closed(
            "during the login",
            "Check the credentials and the broker's log".into(),
        ),
        // Without an alert, this may also be a broker that is shutting down.
        _ if !dial.access.has_connected() && tls.is_some_and(|tls| tls.was_asked_to_identify()) => {
            Trouble {
                is_final: false,
                ..client_certificate(dial)
            }
        }
        Step::Tls if !dial.access.has_connected() => closed(
            "during the TLS handshake, as a port without TLS does",
            use_tls_port(has_login),
        ),
        _ if tls.is_none() && !dial.access.has_connected() => closed(
            "without an answer. It may be starting, or expect TLS",
            set_protocol(true, has_login) + " if it does",
        ),
        _ => closed("without an answer", "Check that the broker runs".into()),
    }
}

fn timed_out(dial: &Dial) -> Trouble {
    let (what, advice) = match dial.step {
        Step::Lookup => ("was not resolved", "Check this machine's DNS and VPN"),
        Step::Connect => (
            "did not accept the connection",
            "Check the address, firewalls and VPN",
        ),
        Step::Tls => (
            "did not finish the TLS handshake",
            "Check that the port is a broker's TLS listener",
        ),
        Step::FirstAnswer => (
            "accepted the connection but did not answer",
            "Check security.protocol, and that the port is a broker's listener",
        ),
        Step::Login => ("did not finish the login", "See the broker's log"),
    };
    let seconds = dial.access.timeout.as_secs_f32();
    let what = format!("{} {what} within {seconds} s", place(dial));
    passing("Timed out", what, about_address(dial, advice))
}

fn of_tls(dial: &Dial, error: &rustls::Error) -> Trouble {
    use rustls::Error as E;
    let to = place(dial);
    if let Some(distrust) = Distrust::inside(error) {
        return of_certificate(dial, distrust);
    }
    let tls = dial.access.tls.as_deref();
    let was_asked = tls.is_some_and(|tls| tls.was_asked_to_identify());
    match error {
        E::AlertReceived(
            Alert::CertificateRequired
            | Alert::BadCertificate
            | Alert::CertificateUnknown
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::UnsupportedCertificate
            | Alert::UnknownCA
            | Alert::DecryptError
            | Alert::HandshakeFailure,
        ) if was_asked => client_certificate(dial),
        E::InvalidMessage(_) if dial.step == Step::Tls => lasting(
            "No TLS on this port",
            format!("{to} replied without TLS"),
            use_tls_port(dial.access.login.is_some()),
        ),
        E::PeerIncompatible(_)
        | E::AlertReceived(Alert::HandshakeFailure | Alert::ProtocolVersion) => lasting(
            "TLS handshake failed",
            format!("{to} and klar share no TLS version, cipher suite or key type"),
            "The broker needs TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20",
        ),
        _ => passing(
            "TLS handshake failed",
            format!("TLS with {to} failed, because {}", tls_cause(error)),
            "See the broker's log for the cause",
        ),
    }
}

/// The text of a rustls error has the names of its variants, which mean nothing to a user.
fn tls_cause(error: &rustls::Error) -> String {
    use rustls::Error as E;
    match error {
        E::AlertReceived(Alert::InternalError) => "the broker reported an internal error".into(),
        E::AlertReceived(Alert::UnrecognisedName) => "it does not serve this host name".into(),
        E::AlertReceived(alert) => format!("it sent TLS alert {}", u8::from(*alert)),
        E::NoCertificatesPresented => "it sent no certificate".into(),
        E::UnsupportedNameType => "no certificate can have this host name".into(),
        E::DecryptError => "a message from it could not be decrypted".into(),
        E::InvalidMessage(_)
        | E::InappropriateMessage { .. }
        | E::InappropriateHandshakeMessage { .. }
        | E::PeerSentOversizedRecord
        | E::PeerMisbehaved(_) => "it sent a message that TLS does not allow there".into(),
        other => {
            tracing::debug!("TLS error: {other}");
            "of an error in klar's TLS library, which KLAR_LOG=debug shows".into()
        }
    }
}

fn of_certificate(dial: &Dial, distrust: &Distrust) -> Trouble {
    let (name, advice) = match distrust {
        Distrust::UnknownIssuer { .. } => (
            "Certificate not trusted",
            "Give klar the cluster's CA certificate (ssl.truststore.location or ssl.ca.location)",
        ),
        Distrust::OtherName(_) => (
            "Certificate for another host",
            "Connect by a name in the certificate, or have it reissued. An empty ssl.endpoint.identification.algorithm skips this check",
        ),
        Distrust::Expired(_) => (
            "Certificate expired",
            "Have it renewed, or correct this machine's clock",
        ),
        Distrust::NotYetValid(_) => ("Certificate not yet valid", "Check this machine's clock"),
        Distrust::Unsupported(_) => (
            "Certificate not usable",
            "Have it reissued with SHA-256 or better, and keys of RSA (2048 to 8192 bits), P-256, P-384, P-521 or Ed25519",
        ),
        Distrust::Unusable(_) => (
            "Certificate not usable",
            "Have it reissued, or add the broker's certificate itself to the truststore",
        ),
        Distrust::OtherKey => (
            "TLS handshake failed",
            "Check that this is the cluster you mean, and the broker's keystore",
        ),
    };
    let why = quoted(&distrust.to_string());
    let what = format!("The certificate of {} {why}", place(dial));
    lasting(name, what, advice)
}

fn client_certificate(dial: &Dial) -> Trouble {
    let to = place(dial);
    match dial.access.tls.as_ref().and_then(|tls| tls.identity()) {
        Some(name) => lasting(
            "Client certificate rejected",
            format!("{to} did not accept the certificate of {}", quoted(name)),
            "Check that it has not expired and that the broker trusts its CA",
        ),
        None => lasting(
            "Client certificate required",
            format!("{to} asks for a client certificate"),
            "Give klar one (ssl.keystore.location, or ssl.certificate.location and ssl.key.location)",
        ),
    }
}

fn denied(dial: &Dial, message: Option<String>) -> Trouble {
    let credentials = dial.access.login.as_ref().map(|login| &login.credentials);
    let said = message.map_or(String::new(), |text| format!(": {}", quoted(&text)));
    let (name, to) = ("SASL_AUTHENTICATION_FAILED (58)", place(dial));
    match credentials {
        Some(Credentials::User { name: user, .. }) => lasting(
            name,
            format!("{to} rejected the login of {}{said}", quoted(user)),
            "Check the user, the password and the mechanism",
        ),
        // A token that worked has expired, and its file may be renewed at any moment.
        _ => Trouble {
            is_final: !dial.access.has_connected(),
            ..lasting(
                name,
                format!("{to} rejected the token{said}"),
                "Write a valid token to the token file",
            )
        },
    }
}

/// Adds where an address came from, unless the user gave it.
fn about_address(dial: &Dial, advice: &str) -> String {
    if dial.access.servers.contains(dial.to) {
        advice.to_owned()
    } else {
        format!("{advice}. This address is from the broker's advertised.listeners")
    }
}

/// Giving up TLS comes second: whoever can break a handshake should not get the password for it.
fn use_tls_port(sasl: bool) -> String {
    let without = set_protocol(false, sasl);
    format!("Use the port of a TLS listener. {without} only if this cluster has no TLS")
}

fn set_protocol(tls: bool, sasl: bool) -> String {
    format!("Set security.protocol to {}", super::protocol(tls, sasl))
}

fn place(dial: &Dial) -> String {
    quoted(&dial.to.to_string())
}

fn quoted(text: &str) -> String {
    match text.char_indices().nth(MAX_QUOTED_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Trying again may help.
fn passing(name: &str, what: String, what_to_do: impl Into<String>) -> Trouble {
    let failure = Failure {
        name: name.to_owned(),
        what: one_line(&what).into_owned(),
        what_to_do: what_to_do.into(),
    };
    Trouble {
        failure,
        is_final: false,
    }
}

/// Only a change of settings or of the broker helps.
fn lasting(name: &str, what: String, what_to_do: impl Into<String>) -> Trouble {
    Trouble {
        is_final: true,
        ..passing(name, what, what_to_do)
    }
}
