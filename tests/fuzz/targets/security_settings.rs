//! Any text as a JAAS line, a JAAS file, a JWKS file and principal mapping rules.
//!
//! Reading may fail, but it may not panic.
#![no_main]

use klar_auth::{ListenerSecurity, ListenerSettingLookup};
use klar_model::SecurityProtocol;

const VALIDATOR: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let text = String::from_utf8_lossy(input);
    let read = |protocol: SecurityProtocol, settings: &[(&str, &str)]| {
        let settings = settings.iter();
        let settings: Vec<_> = settings
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        let settings = ListenerSettingLookup {
            listener: "FUZZ",
            settings: &settings,
        };
        ListenerSecurity::from_settings(protocol, settings, &|_| Ok(input.to_vec()), [7; 32]).ok()
    };
    let (sasl, plain) = (
        SecurityProtocol::SaslPlaintext,
        ("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER"),
    );
    read(
        sasl,
        &[plain, ("listener.name.fuzz.plain.sasl.jaas.config", &*text)],
    );
    read(
        sasl,
        &[plain, ("java.security.auth.login.config", "jaas.conf")],
    );
    let signed = [
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.server.callback.handler.class", VALIDATOR),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:/jwks.json"),
    ];
    read(sasl, &signed);
    if let Some(listener) = read(
        SecurityProtocol::Ssl,
        &[("ssl.principal.mapping.rules", &*text)],
    ) {
        let _ = listener.certificate_user("CN=Zoë,OU=Dev,O=Example");
    }
});
