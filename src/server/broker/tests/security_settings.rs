//! A listener's SASL settings, JAAS configurations and mapping rules: what is read, what stops the start, and that no mutation
//! of them or of a SASL message causes a panic.

use klar_auth::{
    ListenerSecurity, ListenerSettingLookup, LoginContext, SaslSession, SecuritySettingError,
};
use klar_base::wall_clock::WallTime;
use klar_model::SecurityProtocol::{self, SaslPlaintext, Ssl};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

pub const PLAIN_USERS: (&str, &str) = (
    "listener.name.secure.plain.sasl.jaas.config",
    r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin-secret"
       user_alice="alice-secret" user_bob="bob-secret";"#,
);
pub const SIGNED_TOKENS: &[(&str, &str)] = &[
    ("sasl.enabled.mechanisms", "OAUTHBEARER"),
    (
        HANDLER,
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    ),
    (JWKS_URL, "file:///etc/the-file"),
    ("sasl.oauthbearer.expected.audience", "kafka, klar"),
    (
        "listener.name.secure.oauthbearer.sasl.oauthbearer.expected.issuer",
        "https://idp.example",
    ),
];
const HANDLER: &str = "listener.name.secure.oauthbearer.sasl.server.callback.handler.class";
const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const PLAIN: (&str, &str) = (MECHANISMS, "PLAIN");
const JAAS_FILE: (&str, &str) = ("java.security.auth.login.config", "/etc/the-file");
const RULES: &str = "ssl.principal.mapping.rules";
const SECTIONS: &str = r#"// The users of all listeners.
KafkaServer {
    org.apache.kafka.common.security.scram.ScramLoginModule required user_nobody="a-secret";
    org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="a-secret";
};
Client{ com.example.Other optional; };
"#;

/// The security of the listener SECURE, on a machine whose only file is `/etc/the-file`.
pub fn listener_security(
    protocol: SecurityProtocol,
    settings: &[(&str, &str)],
    file: &str,
) -> Result<ListenerSecurity, SecuritySettingError> {
    let settings = settings.iter();
    let settings: Vec<_> = settings
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    let settings = ListenerSettingLookup {
        listener: "SECURE",
        settings: &settings,
    };
    let read_file = |path: &str| match path {
        "/etc/the-file" => Ok(file.as_bytes().to_vec()),
        _ => Err(format!("cannot read {path}")),
    };
    ListenerSecurity::from_settings(protocol, settings, &read_file, [7; 32])
}

#[test]
fn sasl_settings_that_klar_cannot_honour_stop_the_start() {
    let jaas = |text| vec![PLAIN, (PLAIN_USERS.0, text)];
    let signed = |setting| [SIGNED_TOKENS, &[setting]].concat();
    let jwks = include_str!("signed-tokens.txt").lines().nth(2).unwrap();
    #[rustfmt::skip]
    let cases = [
        (vec![], "", "sasl.enabled.mechanisms: listener SECURE uses SASL, but this is not set"),
        (vec![(MECHANISMS, "SCRAM-SHA-256,GSSAPI")], "", "klar does not support GSSAPI"),
        (vec![(MECHANISMS, "AWS_MSK_IAM")], "", "klar has no mechanism AWS_MSK_IAM"),
        (vec![PLAIN], "", "listener.name.secure.plain.sasl.jaas.config: PLAIN needs its users here"),
        (jaas(r#"com.example.Ldap required password="a-secret";"#), "", "cannot load Java classes such as com.example.Ldap"),
        (jaas(r#"a.B required user_a="a-secret"#), "", "a quotation mark is not closed"),
        (vec![PLAIN, JAAS_FILE], "KafkaServer {\n a.B required user_a=\"a-secret\"\n};", "line 3: it must end with a semicolon"),
        (vec![PLAIN, JAAS_FILE], r#"KafkaServer { a.B required user_a="${a-secret}"; };"#, "user a: klar does not expand"),
        (vec![PLAIN, (JAAS_FILE.0, "/missing")], "", "java.security.auth.login.config: cannot read /missing"),
        (signed((HANDLER, "io.strimzi.Validator")), jwks, "handler.class: klar cannot load Java classes"),
        (signed((HANDLER, "")), jwks, "would ignore it and accept unsigned tokens"),
        (vec![(MECHANISMS, "OAUTHBEARER"), ("sasl.oauthbearer.expected.issuer", "idp")], "", "expected.issuer: the listener would ignore it"),
        (signed((JWKS_URL, "https://a-secret@idp.example/keys")), jwks, "klar does not fetch keys"),
        (signed(("sasl.oauthbearer.expected.audience", "")), jwks, "sasl.oauthbearer.allow.unverified.audience=true"),
        (SIGNED_TOKENS.to_vec(), r#"{"keys":[{"kty":"oct","k":"a-secret"}]}"#, "it has no signing key"),
    ];
    for (settings, file, expected) in cases {
        let error = listener_security(SaslPlaintext, &settings, file)
            .unwrap_err()
            .to_string();
        assert!(
            error.contains(expected) && !error.contains("a-secret"),
            "{error}"
        );
    }
}

#[test]
fn sasl_users_come_from_the_setting_then_the_listeners_section_then_the_common_one() {
    let users = |settings: &[(&str, &str)], file: &str| {
        let listener = listener_security(SaslPlaintext, settings, file).unwrap();
        assert!(!format!("{listener:?}").contains("secret"));
        listener.plain_users().collect::<Vec<_>>().join(" ")
    };
    let own = "secure.KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_carol=c; };";
    let both = format!("{SECTIONS}{own}");
    assert_eq!(users(&[PLAIN, JAAS_FILE, PLAIN_USERS], &both), "alice bob");
    assert_eq!(users(&[PLAIN, JAAS_FILE], &both), "carol");
    assert_eq!(users(&[PLAIN, JAAS_FILE], SECTIONS), "alice");
}

#[test]
fn mapping_rules_work_as_kafkas() {
    let rules = r"RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, RULE:^CN=(.*?),OU=(?<unit>.*?),O=.*$/$1@${unit}/L,
        RULE:^CN=([a-z]{1,3})\/(\w+)$/$2\/$10$7/U,RULE:OU=x/whole/, DEFAULT";
    let listener = listener_security(Ssl, &[(RULES, rules)], "").unwrap();
    for (subject, user) in [
        ("CN=Billing,OU=ServiceUsers,O=Example", "Billing"),
        ("CN=Zoë,OU=Admin,O=Example", "zoë@admin"),
        ("CN=ab/host", "HOST/AB0$7"),
        ("CN=a,OU=x", "CN=a,OU=x"),
    ] {
        assert_eq!(listener.certificate_user(subject).unwrap(), user);
    }
    for invalid in [
        "default",
        "RULE:a/b",
        "RULE:a/b/X",
        "RULE:a)|(b/c/",
        "RULE:(?=a)/b/",
    ] {
        let error =
            listener_security(Ssl, &[(RULES, &format!("DEFAULT,{invalid}"))], "").unwrap_err();
        assert!(
            error
                .to_string()
                .starts_with("ssl.principal.mapping.rules: rule 2 "),
            "{error}"
        );
    }
}

/// Replaces, inserts or removes a few characters, preferring those that mean something to the parsers.
fn mutated(random: &mut SmallRng, text: &str) -> String {
    let signs: Vec<char> = "\0\x01\n \"'\\/*=,;.{}()$019aé€".chars().collect();
    let mut chars: Vec<char> = text.chars().collect();
    for _ in 0..random.random_range(1..4) {
        let start = random.random_range(0..=chars.len());
        let end = chars.len().min(start + random.random_range(0..3));
        let sign = random
            .random::<bool>()
            .then(|| signs[random.random_range(0..signs.len())]);
        chars.splice(start..end, sign);
    }
    chars.into_iter().collect()
}

#[test]
fn mutated_sasl_settings_are_read_or_refused() {
    let mut random = SmallRng::seed_from_u64(1);
    let mut outcomes = [[0; 2]; 3];
    for _ in 0..300 {
        let line = mutated(&mut random, PLAIN_USERS.1);
        let rules = mutated(&mut random, r"RULE:CN=(?<n>[a-z]+)\/(b)/${n}$2/L,DEFAULT");
        let results = [
            listener_security(SaslPlaintext, &[PLAIN, (PLAIN_USERS.0, &line)], ""),
            listener_security(
                SaslPlaintext,
                &[PLAIN, JAAS_FILE],
                &mutated(&mut random, SECTIONS),
            ),
            listener_security(Ssl, &[(RULES, &rules)], ""),
        ];
        for (counts, result) in outcomes.iter_mut().zip(results) {
            counts[usize::from(result.is_ok())] += 1;
            let shown = format!(
                "{:?}",
                result.map(|listener| listener.certificate_user("CN=a/b"))
            );
            assert!(!shown.contains("secret"), "{shown}");
        }
    }
    assert!(
        outcomes.as_flattened().iter().all(|count| *count > 20),
        "{outcomes:?}"
    );
}

#[test]
fn mutated_sasl_messages_log_nobody_in() {
    let mut lines = include_str!("signed-tokens.txt").lines().skip(2);
    let (jwks, token) = (
        lines.next().unwrap(),
        lines.next().unwrap().trim_start_matches("valid|"),
    );
    let settings = [
        SIGNED_TOKENS,
        &[(MECHANISMS, "PLAIN,SCRAM-SHA-256,OAUTHBEARER"), PLAIN_USERS],
    ]
    .concat();
    let listener = listener_security(SaslPlaintext, &settings, jwks).unwrap();
    let context = LoginContext {
        wall_clock: WallTime::from_ms(1_770_000_000_000),
        nonce_seed: b"seed",
        scram_credential: &|_, _| None,
    };
    let mut random = SmallRng::seed_from_u64(2);
    let bearer = format!("n,a=alice,\x01auth=Bearer {token}\x01\x01");
    for (mechanism, first, credential) in [
        (
            "PLAIN",
            "alice\0alice\0alice-secret",
            "\0alice\0alice-secret",
        ),
        (
            "SCRAM-SHA-256",
            "n,a=a=2Cb,n=a=2Cb,r=abc,x=y",
            "nobody has one",
        ),
        ("OAUTHBEARER", bearer.as_str(), token),
    ] {
        for _ in 0..1_000 {
            let mut session = SaslSession::default();
            session.begin_login(&listener, mechanism, false).unwrap();
            let first = mutated(&mut random, first);
            if let Ok(reply) = session.on_message(&listener, first.as_bytes(), context) {
                let nonce = str::from_utf8(&reply.bytes)
                    .unwrap()
                    .split(',')
                    .next()
                    .unwrap();
                let last = mutated(&mut random, &format!("c=biws,{nonce},p=AAAA"));
                assert!(
                    session
                        .on_message(&listener, last.as_bytes(), context)
                        .is_err()
                );
            }
            assert!(
                session.user().is_none() || first.contains(credential),
                "{first:?}"
            );
        }
    }
}
