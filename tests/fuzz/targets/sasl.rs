//! Any messages as a SASL login. The first byte picks the mechanism, and the byte 0xff separates the messages.
//!
//! A login may fail, but it may not panic, and it may not succeed without the password.
#![no_main]

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use klar_auth::{
    ListenerSecurity, ListenerSettingLookup, LoginContext, SaslSession, ScramCredentialView,
    ScramHash,
};
use klar_base::wall_clock::WallTime;
use klar_model::SecurityProtocol;

/// The first OAUTHBEARER takes the three parts of a token instead of messages, so that the fuzzer mutates their JSON.
const MECHANISMS: [&str; 5] = [
    "PLAIN",
    "SCRAM-SHA-256",
    "SCRAM-SHA-512",
    "OAUTHBEARER",
    "OAUTHBEARER",
];
const TOKEN_PARTS: usize = 3;
const USERS: &str =
    r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";"#;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((choice, rest)) = input.split_first() else {
        return;
    };
    let choice = usize::from(*choice) % MECHANISMS.len();
    let messages = rest.split(|byte| *byte == 0xff);
    let mut messages: Vec<Vec<u8>> = messages.map(<[u8]>::to_vec).collect();
    if choice == TOKEN_PARTS {
        let parts: Vec<String> = messages
            .iter()
            .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part))
            .collect();
        messages = vec![format!("n,,\x01auth=Bearer {}\x01\x01", parts.join(".")).into_bytes()];
    }
    let mechanism = MECHANISMS[choice];
    if log_in(mechanism, &messages) && mechanism != "OAUTHBEARER" {
        assert!(messages[0].ends_with(b"\0alice\0secret"));
    }
});

/// Returns whether the messages log a user in.
fn log_in(mechanism: &str, messages: &[Vec<u8>]) -> bool {
    let settings = [
        ("sasl.enabled.mechanisms", mechanism),
        ("listener.name.fuzz.plain.sasl.jaas.config", USERS),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let settings = ListenerSettingLookup {
        listener: "FUZZ",
        settings: &settings,
    };
    let no_files = |_: &str| Err(String::new());
    let listener = ListenerSecurity::from_settings(
        SecurityProtocol::SaslPlaintext,
        settings,
        &no_files,
        [7; 32],
    )
    .unwrap();
    let credential = |user: &str, _: ScramHash| {
        (user == "alice").then_some(ScramCredentialView {
            salt: b"salt",
            iterations: 4_096,
            stored_key: &[1; 32],
            server_key: &[2; 32],
        })
    };
    let context = LoginContext {
        wall_clock: WallTime::from_ms(1_770_000_000_000),
        nonce_seed: b"seed",
        scram_credential: &credential,
    };
    let mut session = SaslSession::default();
    session.begin_login(&listener, mechanism, false).unwrap();
    let mut nonce = String::new();
    for message in messages {
        // No fuzzer guesses the server's nonce, so a word stands for it.
        let with_nonce = str::from_utf8(message).map(|text| text.replace("NONCE", &nonce));
        let message = with_nonce
            .as_ref()
            .map_or(&message[..], |text| text.as_bytes());
        let Ok(reply) = session.on_message(&listener, message, context) else {
            break;
        };
        let reply = String::from_utf8_lossy(&reply.bytes);
        let first = reply.split(',').next().unwrap_or_default();
        nonce = first.trim_start_matches("r=").to_owned();
    }
    session.user().is_some()
}
