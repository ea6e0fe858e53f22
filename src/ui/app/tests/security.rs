//! The Security view with its dialogs, the programs for secured listeners, and the doctor on logins and denials.

use std::sync::Arc;

use egui::Key;
use egui_kittest::kittest::Queryable as _;
use klar_base::ids::*;
use klar_diagnosis::doctor::{ClientDiagnosis, ClientFinding, client_diagnoses};
use klar_model::CloseReason;
use klar_model::*;
use klar_query::security::plaintext_bootstrap;
use klar_query::snippets::SNIPPETS;

use crate::context::state::selection::SecurityItem;
use crate::context::state::{DialogKind, SecurityTab, SelectedItem, ViewKey};
use crate::features::security::forms::{AclForm, QuotaForm};
use crate::features::security::query::DenialRemedy;
use crate::tests::fixture::{Fixture, NOW_MS};
use crate::tests::harness::{
    SIZES, Window, a_second_later, open, save_and_check, themes_and_sizes, type_over,
};
use crate::tests::problems::click;
use crate::tests::remote;

const NOW: Time = Time(NOW_MS * 1_000);
const SECURE_PORT: u16 = 9192;

/// An ACL for a topic, from `Allow alice Write orders`. A name that ends with `-` is a prefix, and a host may follow.
fn acl(text: &str) -> AclBinding {
    let words: Vec<&str> = text.split(' ').collect();
    AclBinding {
        resource_type: AclResourceType::Topic,
        resource_name: words[3].into(),
        pattern_type: if words[3].ends_with('-') {
            AclPatternType::Prefixed
        } else {
            AclPatternType::Literal
        },
        principal: format!("User:{}", words[1]),
        host: words.get(4).copied().unwrap_or("*").into(),
        operation: AclOperation::from_name(words[2]).unwrap(),
        permission: AclPermission::from_name(words[0]).unwrap(),
    }
}

fn denial(user: &str, operation: AclOperation, topic: &str) -> AccessDenial {
    AccessDenial {
        principal: format!("User:{user}"),
        action: AclAction {
            resource_type: AclResourceType::Topic,
            resource_name: topic.into(),
            operation,
        },
        count: 12,
        time: NOW.plus_ms(-800),
        cause: DenialCause::NoAllowAcl,
        api: "Produce".into(),
        client_id: "billing".into(),
        host: "127.0.0.1".into(),
    }
}

fn with_acls(acls: &[&str], allows_everyone_if_no_acl: bool) -> SecuritySnapshot {
    let mut acls: Vec<AclBinding> = acls.iter().copied().map(acl).collect();
    acls.sort();
    SecuritySnapshot {
        authorizer: Some(AuthorizerSettings {
            super_users: vec!["User:admin".into()],
            allows_everyone_if_no_acl,
        }),
        acls: Arc::new(acls),
        ..SecuritySnapshot::default()
    }
}

fn secure_listener() -> ListenerSnapshot {
    let file = |name: &str| format!("/home/kim/.local/share/klar/secure/{name}");
    ListenerSnapshot {
        name: "SECURE".into(),
        host: "127.0.0.1".into(),
        ports: vec![ListenerPort {
            broker: BrokerId(1),
            opened: SECURE_PORT,
            told: SECURE_PORT,
        }],
        security: ListenerRequirements {
            protocol: SecurityProtocol::SaslSsl,
            mechanisms: vec!["SCRAM-SHA-256".into(), "SCRAM-SHA-512".into()],
            needs_client_certificate: false,
            accepts_unsecured_tokens: false,
            certificate_names: vec!["localhost".into(), "127.0.0.1".into()],
            client_files: Some(SecureClientFiles {
                user: "admin".into(),
                mechanism: "SCRAM-SHA-512".into(),
                ca_certificate: file("ca.pem"),
                password_file: file("password"),
                java_properties: file("java.properties"),
                librdkafka_properties: file("librdkafka.properties"),
                kcat_config: file("kcat.conf"),
            }),
        },
        ..ListenerSnapshot::default()
    }
}

/// A connection to the secure listener that has logged in as alice, or has ended with this failure.
fn connection(client_id: &str, ago_s: i64, failure: Option<LoginFailure>) -> ConnectionSnapshot {
    let since = NOW.plus_ms(-ago_s * 1_000);
    ConnectionSnapshot {
        id: ConnectionId(1_000 + ago_s as u64),
        broker: BrokerId(1),
        peer: format!("127.0.0.1:{}", 40_000 + ago_s),
        client_id: client_id.into(),
        software: String::new(),
        since,
        requests: 0,
        errors: 0,
        last_api: String::new(),
        own: false,
        contact: ConnectionHistory {
            dialed: format!("127.0.0.1:{SECURE_PORT}"),
            principal: failure.is_none().then(|| "User:alice".into()),
            ended: failure.as_ref().map(|failure| ConnectionEnd {
                at: since,
                why: CloseReason::Other(failure.to_string()),
            }),
            login_failure: failure.map(Box::new),
            ..ConnectionHistory::default()
        },
    }
}

fn rejected(alert: Option<&str>, server_name: Option<&str>) -> LoginFailure {
    LoginFailure::CertificateRejected {
        alert: alert.map(Into::into),
        server_name: server_name.map(Into::into),
    }
}

fn wrong_password() -> LoginFailure {
    LoginFailure::WrongPassword {
        user: "admin".into(),
        mechanism: "SCRAM-SHA-512".into(),
    }
}

fn shop_security() -> SecuritySnapshot {
    let acls = [
        "Allow alice Read orders",
        "Allow bob Read pay- 10.0.0.0/8",
        "Deny * Write pay-",
        "Allow bob All clicks",
    ];
    let quota = ClientQuota {
        entity: [("user".into(), Some("alice".into()))].into(),
        key: "producer_byte_rate".into(),
        value: 1_048_576.0,
    };
    let user = |name: &str, mechanisms: &[&str]| SaslUser {
        name: name.into(),
        mechanisms: mechanisms.iter().map(|one| (*one).into()).collect(),
    };
    SecuritySnapshot {
        denials: Arc::new(vec![
            denial("alice", AclOperation::Write, "orders"),
            denial("alice", AclOperation::Write, "pay-eu"),
            denial("bob", AclOperation::Write, "clicks"),
        ]),
        users: Arc::new(vec![
            user("alice", &["SCRAM-SHA-256", "SCRAM-SHA-512"]),
            user("bob", &["PLAIN"]),
        ]),
        throttled: Arc::new(vec![ThrottledClient {
            principal: "User:alice".into(),
            client_id: "billing".into(),
            quota: quota.clone(),
            time: NOW.plus_ms(-300),
            throttle_time_ms: 1_200,
            total_ms: 14_000,
        }]),
        quotas: Arc::new(vec![quota]),
        ..with_acls(&acls, true)
    }
}

pub fn secured_shop() -> Fixture {
    let (fixture, security) = (Fixture::shop(), Arc::new(shop_security()));
    fixture.edit(move |snapshot| {
        snapshot.security = Arc::clone(&security);
        snapshot.listeners.push(secure_listener());
        snapshot.connections.push(connection("billing", 60, None));
        snapshot.gone = vec![
            connection(
                "",
                9,
                Some(rejected(Some("CertificateUnknown"), Some("kafka.lan"))),
            ),
            connection("reports", 8, Some(wrong_password())),
        ];
        snapshot.brokers[0]
            .settings
            .push(("broker.rack".into(), "eu-west-1a".into(), false));
    });
    fixture
}

/// 10,000 ACLs and as many denials as a snapshot can list.
pub fn large_shop() -> Fixture {
    let acls: Vec<String> = (0..10_000)
        .map(|n| format!("Allow app-{n} Read events.{n}"))
        .collect();
    let mut security = with_acls(&acls.iter().map(String::as_str).collect::<Vec<_>>(), false);
    let denials =
        (0..MAX_DENIALS).map(|n| denial("alice", AclOperation::Read, &format!("events.{n}")));
    security.denials = Arc::new(denials.collect());
    let (fixture, security) = (Fixture::shop(), Arc::new(security));
    fixture.edit(move |snapshot| snapshot.security = Arc::clone(&security));
    fixture
}

fn remote_shop(security: SecuritySnapshot) -> Fixture {
    let fixture = remote::scenario::unlocked();
    let security = Arc::new(security);
    fixture.edit(move |snapshot| snapshot.security = Arc::clone(&security));
    fixture
}

fn on_tab(fixture: &Fixture, tab: SecurityTab) -> Window {
    open(fixture, SIZES[0], true, |state| state.open_security(tab))
}

fn sent(fixture: &Fixture) -> Vec<SecurityCommand> {
    let security = |command| match command {
        Command::Security(command) => Some(*command),
        _ => None,
    };
    fixture
        .commands()
        .into_iter()
        .filter_map(security)
        .collect()
}

#[test]
fn every_screen_is_legible() {
    type Show = fn(&mut crate::context::state::UiState);
    let screens: [(&str, Show); 12] = [
        ("denials", |state| state.go_to(ViewKey::Security)),
        ("acls", |state| state.open_security(SecurityTab::Acls)),
        ("users", |state| state.open_security(SecurityTab::Users)),
        ("quotas", |state| state.open_security(SecurityTab::Quotas)),
        ("listeners", |state| {
            state.open_security(SecurityTab::Listeners)
        }),
        ("add-acl", |state| state.dialog = Some(DialogKind::AddAcl)),
        ("add-user", |state| state.dialog = Some(DialogKind::AddUser)),
        ("add-quota", |state| {
            state.dialog = Some(DialogKind::AddQuota)
        }),
        ("connect", |state| {
            state.preferences.snippet = "Python".into();
            state.dialog = Some(DialogKind::Connect);
        }),
        ("clients", |state| {
            state.dialog = None;
            state.go_to(ViewKey::Flow);
            state.select(SelectedItem::Connection(BrokerId(1), ConnectionId(1_060)));
        }),
        ("doctor", |state| state.select(SelectedItem::Diagnosis)),
        ("rack", |state| state.open_broker(BrokerId(1))),
    ];
    for (dark, size) in themes_and_sizes() {
        let mut window = open(&secured_shop(), size, dark, |_| {});
        for (name, show) in screens {
            show(window.state_mut().state_mut());
            window.run();
            save_and_check(&mut window, &format!("security-{name}"), dark, size);
        }
        assert!(window.query_all_by_label("eu-west-1a").next().is_some());
        let mut window = open(&Fixture::shop(), size, dark, |state| {
            state.go_to(ViewKey::Security)
        });
        save_and_check(&mut window, "security-off", dark, size);
    }
}

#[test]
fn a_remedy_is_the_smallest_change_that_allows_the_action() {
    let denied = denial("alice", AclOperation::Describe, "pay-eu");
    for (acls, is_open, label) in [
        (&[][..], true, None),
        (&[], false, Some("Allow")),
        (&["Allow alice Write pay-"], false, None),
        (&["Allow * All *"], false, None),
        (&["Allow alice Read pay-eu 127.0.0.0/8"], false, None),
        (&["Allow alice Read pay-eu 10.0.0.0/8"], true, Some("Allow")),
        (
            &["Allow alice Read pay-eu", "Deny alice Read pay-eu"],
            false,
            None,
        ),
        (
            &["Allow bob Read pay-eu", "Allow alice Read pay-eu-"],
            true,
            Some("Allow"),
        ),
        (
            &["Deny alice Describe pay-eu"],
            true,
            Some("Delete the deny"),
        ),
        (
            &["Deny alice Describe pay-eu"],
            false,
            Some("Delete the deny and allow"),
        ),
        (
            &[
                "Deny * All pay-",
                "Deny alice Describe * 127.0.0.1",
                "Allow alice Read *",
            ],
            false,
            Some("Delete 2 denies"),
        ),
        (
            &["Deny * All pay-", "Deny bob All pay-"],
            true,
            Some("Delete the deny and allow"),
        ),
    ] {
        let mut security = with_acls(acls, is_open);
        let remedy = DenialRemedy::new(&security, &denied);
        assert_eq!(
            remedy.as_ref().map(DenialRemedy::label).as_deref(),
            label,
            "{acls:?}"
        );
        if let Some(remedy) = remedy {
            let acls = Arc::make_mut(&mut security.acls);
            acls.retain(|acl| !remedy.delete.contains(acl));
            acls.extend(remedy.create);
            acls.sort();
            assert_eq!(security.present_cause(&denied, &[]), None);
        }
    }
}

#[test]
fn a_client_that_failed_at_metadata_can_be_allowed_to_write() {
    let fixture = secured_shop();
    let mut denied = denial("bob", AclOperation::Describe, "pay-eu");
    denied.api = "Metadata".into();
    let security = SecuritySnapshot {
        denials: Arc::new(vec![denied]),
        ..with_acls(&["Allow alice Write pay-eu"], true)
    };
    let security = Arc::new(security);
    fixture.edit(move |snapshot| snapshot.security = Arc::clone(&security));
    let mut window = open(&fixture, SIZES[0], true, |_| {});
    window.key_press(Key::Num9);
    window.run();
    click(
        &mut window,
        "Allow Write: User:bob Describe on topic pay-eu",
    );
    let acls = vec![acl("Allow bob Write pay-eu")];
    assert_eq!(sent(&fixture), [SecurityCommand::CreateAcls { acls }]);
}

#[test]
fn one_click_allows_a_denial_and_can_be_undone() {
    let fixture = secured_shop();
    let mut window = open(&fixture, SIZES[0], true, |_| {});
    window.key_press(Key::Num9);
    window.run();
    window.get_by_label("Denials 2");
    window.get_by_label("allowed now");
    window.get_by_label("Denied by the ACL: Deny User:* Write on topics that start with pay-");
    click(
        &mut window,
        "Delete the deny and allow: User:alice Write on topic pay-eu",
    );
    click(&mut window, "Undo: Deleted the deny");
    let deny = vec![acl("Deny * Write pay-")];
    let expected = [
        SecurityCommand::CreateAcls {
            acls: vec![acl("Allow alice Write pay-eu")],
        },
        SecurityCommand::DeleteAcls { acls: deny.clone() },
        SecurityCommand::CreateAcls { acls: deny },
    ];
    assert_eq!(sent(&fixture), expected);
}

#[test]
fn a_repeated_denial_keeps_its_place() {
    let fixture = secured_shop();
    let mut window = on_tab(&fixture, SecurityTab::Denials);
    let place = |window: &Window| {
        window
            .get_by_label("Allow: User:alice Write on topic orders")
            .rect()
    };
    let before = place(&window);
    fixture.edit(|snapshot| {
        let mut security = shop_security();
        Arc::make_mut(&mut security.denials).reverse();
        snapshot.security = Arc::new(security);
    });
    a_second_later(&mut window);
    assert_eq!(place(&window), before);
}

#[test]
fn the_authorizer_is_turned_on_without_locking_anybody_out() {
    let fixture = Fixture::shop();
    let mut window = on_tab(&fixture, SecurityTab::Acls);
    click(&mut window, "Turn on the authorizer");
    let settings = Some(AuthorizerSettings {
        super_users: Vec::new(),
        allows_everyone_if_no_acl: true,
    });
    assert_eq!(
        sent(&fixture),
        [SecurityCommand::SetAuthorizer { settings }]
    );
}

#[test]
fn the_first_acl_of_a_resource_comes_with_a_warning() {
    let fixture = secured_shop();
    let mut window = on_tab(&fixture, SecurityTab::Acls);
    click(&mut window, "Add ACL…");
    type_over(&mut window, "Principal of the ACL", "carol");
    type_over(&mut window, "Resource name", "pay-us");
    assert!(window.query_by_label_contains("first ACL").is_none());
    type_over(&mut window, "Resource name", "returns");
    window.get_by_label_contains("This is the first ACL for topic returns.");
    click(&mut window, "Create ACL");
    let acls = vec![acl("Allow carol Write returns")];
    assert_eq!(sent(&fixture), [SecurityCommand::CreateAcls { acls }]);
}

#[test]
fn forms_read_units_and_reject_what_would_match_nothing() {
    let mut form = QuotaForm {
        user: "<default>".into(),
        limit: "1.5 KiB/s".into(),
        ..QuotaForm::default()
    };
    let (entity, key) = ([("user".into(), None)].into(), "producer_byte_rate".into());
    assert_eq!(
        form.command(),
        Ok(SecurityCommand::SetQuota {
            entity,
            key,
            value: Some(1_536.0)
        })
    );
    for (key, limit) in [
        (0, "0"),
        (0, "fast"),
        (0, "-5"),
        (2, "inf"),
        (2, "NaN"),
        (2, ""),
    ] {
        (form.key, form.limit) = (key, limit.into());
        assert_eq!(form.command(), Err("Enter a limit above zero."), "{limit}");
    }
    assert!(AclForm(acl("Allow alice Read pay*")).acl().is_err());
    assert!(AclForm(acl("Allow alice Read *")).acl().is_ok());
}

#[test]
fn only_a_listed_row_can_be_deleted_and_a_user_only_after_a_question() {
    let fixture = secured_shop();
    let mut window = on_tab(&fixture, SecurityTab::Acls);
    let select = |window: &mut Window, item| {
        window.state_mut().state_mut().location.security_row = Some(item);
        window.run();
        a_second_later(window);
        window.get_by_label("Delete").click();
        window.run();
    };
    select(
        &mut window,
        SecurityItem::Acl(acl("Allow nobody Read orders")),
    );
    select(&mut window, SecurityItem::Acl(acl("Deny * Write pay-")));
    click(&mut window, "Users 2");
    select(&mut window, SecurityItem::User("bob".into()));
    assert_eq!(window.state_mut().state_mut().dialog, None);
    select(&mut window, SecurityItem::User("alice".into()));
    let acls = vec![acl("Deny * Write pay-")];
    assert_eq!(sent(&fixture), [SecurityCommand::DeleteAcls { acls }]);
    click(&mut window, "Delete user");
    assert_eq!(
        sent(&fixture)[1],
        SecurityCommand::DeleteUser {
            name: "alice".into()
        }
    );
}

#[test]
fn deleting_the_acl_that_keeps_a_topic_closed_asks_first() {
    let fixture = secured_shop();
    let last = "Allow alice Read orders";
    fixture.edit(move |snapshot| snapshot.security = Arc::new(with_acls(&[last], true)));
    let mut window = on_tab(&fixture, SecurityTab::Acls);

    window.get_by_label_contains("ACL Allow, principal").click();
    a_second_later(&mut window);
    window.key_press(Key::Delete);
    window.run();
    window.get_by_label_contains("be open to everybody");
    assert!(sent(&fixture).is_empty());

    type_over(&mut window, "Name to confirm", "orders");
    window.key_press(Key::Enter);
    window.run();
    let acls = vec![acl(last)];
    assert_eq!(sent(&fixture), [SecurityCommand::DeleteAcls { acls }]);
}

#[test]
fn a_row_s_menu_and_the_delete_key_delete_an_acl() {
    for uses_menu in [true, false] {
        let fixture = secured_shop();
        let mut window = on_tab(&fixture, SecurityTab::Acls);
        let row = window.get_by_label_contains("ACL Deny, principal User:*");
        if uses_menu {
            row.click_secondary();
            a_second_later(&mut window);
            click(&mut window, "Delete ACL");
        } else {
            row.click();
            a_second_later(&mut window);
            window.key_press(egui::Key::Delete);
            window.run();
        }
        assert!(matches!(
            sent(&fixture)[..],
            [SecurityCommand::DeleteAcls { .. }]
        ));
    }
}

#[test]
fn a_remote_cluster_asks_for_its_name_and_says_what_it_withholds() {
    let fixture = remote_shop(SecuritySnapshot {
        denials: Arc::default(),
        ..shop_security()
    });
    let mut window = on_tab(&fixture, SecurityTab::Acls);
    window
        .get_by_label_contains("ACL Deny, principal User:*")
        .click();
    window.run();
    click(&mut window, "Delete");
    window.get_by_label("Delete ACL?");
    save_and_check(&mut window, "security-remote-delete", true, SIZES[0]);
    assert_eq!(sent(&fixture), []);
    let acls_error = Some("CLUSTER_AUTHORIZATION_FAILED (31)".into());
    let fixture = remote_shop(SecuritySnapshot {
        acls_error,
        ..with_acls(&[], false)
    });
    let window = on_tab(&fixture, SecurityTab::Acls);
    window.get_by_label_contains("does not list its ACLs.\nCLUSTER_AUTHORIZATION_FAILED");
    assert!(window.query_by_label("Turn on the authorizer").is_none());
}

#[test]
fn a_filter_finds_one_of_ten_thousand_acls() {
    let mut window = on_tab(&large_shop(), SecurityTab::Acls);
    let rows = |window: &Window| window.query_all_by_label_contains("ACL Allow, ").count();
    assert!((10..50).contains(&rows(&window)));
    type_over(&mut window, "Filter", "APP-9876");
    assert_eq!(rows(&window), 1);
}

#[test]
fn programs_have_the_settings_of_their_listener() {
    let mut needs = secure_listener().security;
    for snippet in SNIPPETS {
        let plain = snippet.program("host:1", "clicks", &ListenerRequirements::default());
        assert!(
            plain.contains("host:1")
                && plain.contains("clicks")
                && !plain.to_lowercase().contains("sasl")
        );
        let secure = snippet.program("host:1", "a'; b", &needs);
        assert!(
            secure.contains("/klar/secure/")
                && secure.contains("orders")
                && !secure.contains("<password>")
        );
        for blank in ["BOOTSTRAP", "TOPIC", "@IMPORTS", "@SETUP", "@OPTIONS"] {
            assert!(
                !plain.contains(blank) && !secure.contains(blank),
                "{}",
                snippet.name
            );
        }
    }
    (needs.client_files, needs.needs_client_certificate) = (None, true);
    for (mechanism, spelled) in [
        ("PLAIN", "plain"),
        ("SCRAM-SHA-256", "256"),
        ("OAUTHBEARER", "oauth"),
    ] {
        needs.mechanisms = vec![mechanism.into()];
        for snippet in SNIPPETS {
            let program = snippet.program("host:1", "clicks", &needs).to_lowercase();
            assert!(
                [spelled, "<ca.pem>", "<client"]
                    .iter()
                    .all(|part| program.contains(part)),
                "{program}"
            );
        }
    }
}

#[test]
fn the_connect_dialog_starts_with_the_secure_listener() {
    let mut window = on_tab(&secured_shop(), SecurityTab::Listeners);
    window.state_mut().state_mut().dialog = Some(DialogKind::Connect);
    window.run();
    let end = if cfg!(windows) { "-K : `" } else { "-K: \\" };
    window.get_by_label_contains(&format!(
        "kcat -b 127.0.0.1:9192 -t orders -P {end}\n  -F /home/kim"
    ));
    click(&mut window, "Close");
    click(&mut window, "Connect a client to PLAINTEXT");
    window.get_by_label_contains("kcat -b 127.0.0.1:9092 -t orders -P -K:\n");
}

#[test]
fn a_copy_uses_a_plaintext_listener() {
    let mut snapshot = (*klar_source::SnapshotSource::latest(&secured_shop())).clone();
    snapshot.bootstrap = format!("127.0.0.1:{SECURE_PORT}");
    assert_eq!(
        plaintext_bootstrap(&snapshot).as_deref(),
        Some("127.0.0.1:9092")
    );
    snapshot.listeners.remove(0);
    assert_eq!(plaintext_bootstrap(&snapshot), None);
}

fn diagnoses(
    connections: Vec<ConnectionSnapshot>,
    security: SecuritySnapshot,
) -> Vec<ClientDiagnosis> {
    let (gone, connections) = connections
        .into_iter()
        .partition(|one| one.contact.ended.is_some());
    let snapshot = ClusterSnapshot {
        connections,
        gone,
        listeners: vec![secure_listener()],
        security: Arc::new(security),
        ..ClusterSnapshot::default()
    };
    let mut diagnoses = client_diagnoses(&snapshot, NOW);
    diagnoses.retain(|one| one.finding == ClientFinding::Refused);
    diagnoses
}

#[test]
fn the_doctor_names_the_setting_that_mends_each_failed_login() {
    use LoginFailure::*;
    let text = |text: &str| text.to_owned();
    let settings = "security.protocol=SASL_SSL and sasl.mechanism=SCRAM-SHA-256 or SCRAM-SHA-512";
    #[rustfmt::skip]
    let cases = [
        (PlaintextOnTlsPort, "plaintext to a TLS port", settings),
        (NoLogin { api: text("Metadata") }, "Metadata without logging in", "secure/java.properties"),
        (rejected(Some("UnknownCA"), None), "It does not trust the CA", "secure/ca.pem"),
        (rejected(None, Some("LOCALHOST")), "It probably does not trust the CA", "ssl.ca.location"),
        (rejected(None, None), "or it dialed a name other than localhost, 127.0.0.1", "ssl.ca.location"),
        (rejected(Some("BadCertificate"), Some("kafka")), "not for kafka. It may also be", "a certificate for kafka"),
        (rejected(Some("CertificateExpired"), None), "has expired", "Renew"),
        (ClientCertificateMissing, "no certificate", "ssl.keystore.location"),
        (ClientCertificateRejected { why: text("expired") }, "expired", "ssl.truststore.location"),
        (WrongMechanism { requested: text("GSSAPI"), enabled: vec![text("PLAIN")] }, "GSSAPI", "sasl.mechanism=PLAIN."),
        (UnknownUser { user: text("eve\n\u{1b}"), mechanism: text("PLAIN") }, "eve\\n\\u{1b}", "sasl.username"),
        (wrong_password(), "wrong SCRAM-SHA-512 password", "secure/password"),
        (TokenExpired { subject: text("eve"), expired_ms_ago: 9_000 }, "9 s ago", "a new token"),
        (InvalidToken { why: text("no sub") }, "no sub", "sub and exp"),
        (SessionExpired, "session expired", "connections.max.reauth.ms"),
        (TimedOut, "in time", settings),
    ];
    for (failure, means, remedy) in cases {
        // The name of a broker does not hide a client.
        let found = diagnoses(
            vec![connection("broker-2", 9, Some(failure))],
            SecuritySnapshot::default(),
        );
        let found = &found[0];
        assert!(
            found.means.contains(means) && found.remedy.contains(remedy),
            "{found:#?}"
        );
    }
}

#[test]
fn the_doctor_forgets_what_has_been_mended() {
    let failed = |ago_s| {
        vec![
            connection("", ago_s, Some(LoginFailure::PlaintextOnTlsPort)),
            connection("billing", ago_s, Some(wrong_password())),
            connection("billing", 20, None),
        ]
    };
    assert_eq!(diagnoses(failed(10), SecuritySnapshot::default()).len(), 2);
    assert_eq!(diagnoses(failed(30), SecuritySnapshot::default()), []);
    let denied = |acls: &[&str]| {
        let denials = Arc::new(vec![denial("alice", AclOperation::Write, "orders")]);
        diagnoses(
            vec![connection("billing", 20, None)],
            SecuritySnapshot {
                denials,
                ..with_acls(acls, false)
            },
        )
    };
    assert!(
        denied(&[])[0]
            .remedy
            .contains("Allow User:alice Write on topic orders")
    );
    assert_eq!(denied(&["Allow alice Write orders"]), []);
}
