//! The sample programs of the Connect dialog, with the settings that a listener requires.
//!
//! No program contains a password. For the listener of `--secure` they read the generated files; for any other, what
//! klar cannot know is a placeholder in angle brackets. `tests/clients/snippets.rs` runs them.

use klar_model::{ListenerRequirements, shell_word};

/// Topic the snippets use when none is selected.
pub const DEFAULT_TOPIC: &str = "orders";

/// The mechanisms that every client has, the preferred one first.
const MECHANISMS: [&str; 4] = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", "OAUTHBEARER"];
const CA_PLACEHOLDER: &str = "<ca.pem>";
/// Continues a command on the next line, in the shell that [`shell_word`] quotes for.
const LINE_CONTINUATION: &str = if cfg!(windows) { " `\n" } else { " \\\n" };

/// One language's sample program.
pub struct ClientSnippet {
    pub name: &'static str,
    /// How to get the client.
    pub install: &'static str,
    /// The text, in which `BOOTSTRAP`, `TOPIC` and the parts of [`SnippetSecurity`] are replaced.
    template: &'static str,
    security: fn(&SnippetLogin<'_>) -> SnippetSecurity,
}

pub const SNIPPETS: &[ClientSnippet] = &[
    ClientSnippet {
        name: "kcat",
        install: "apt-get install kcat   or   brew install kcat",
        template: if cfg!(windows) {
            include_str!("snippets/kcat_powershell.txt")
        } else {
            include_str!("snippets/kcat.txt")
        },
        security: kcat,
    },
    ClientSnippet {
        name: "Python",
        install: "pip install confluent-kafka",
        template: include_str!("snippets/python.txt"),
        security: python,
    },
    ClientSnippet {
        name: "Java",
        install: "org.apache.kafka:kafka-clients:4.1.0 in pom.xml or build.gradle",
        template: include_str!("snippets/java.txt"),
        security: java,
    },
    ClientSnippet {
        name: "Go",
        install: "go mod init hello && go get github.com/twmb/franz-go/pkg/kgo",
        template: include_str!("snippets/go.txt"),
        security: go,
    },
    ClientSnippet {
        name: "Node",
        install: "npm install kafkajs",
        template: include_str!("snippets/node.txt"),
        security: node,
    },
];

impl ClientSnippet {
    /// The program for a listener with these requirements.
    pub fn program(&self, bootstrap: &str, topic: &str, needs: &ListenerRequirements) -> String {
        // Kafka allows only characters in topic names that need no escaping in any language's strings or in a shell.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        let is_valid = !topic.is_empty() && topic.chars().all(is_plain);
        let security = (self.security)(&SnippetLogin::new(needs));
        let template = self.template.trim_end().replace("BOOTSTRAP", bootstrap);
        template
            .replace("TOPIC", if is_valid { topic } else { DEFAULT_TOPIC })
            .replace("@IMPORTS", &security.imports)
            .replace("@SETUP", &security.setup)
            .replace("@OPTIONS", &security.options)
    }
}

/// What a program gains for a secured listener. Each line starts with its line break.
#[derive(Default)]
struct SnippetSecurity {
    imports: String,
    setup: String,
    options: String,
}

/// What a program needs to get into a listener.
struct SnippetLogin<'a> {
    needs: &'a ListenerRequirements,
    /// The file of the CA's certificate, if the listener has TLS.
    ca: Option<&'a str>,
    mechanism: Option<&'a str>,
    user: &'a str,
    password_file: Option<&'a str>,
}

impl<'a> SnippetLogin<'a> {
    fn new(needs: &'a ListenerRequirements) -> SnippetLogin<'a> {
        let files = needs.client_files.as_ref();
        let is_enabled = |name: &&str| needs.mechanisms.iter().any(|enabled| enabled == name);
        let mechanism = files.map(|files| files.mechanism.as_str());
        let mechanism = mechanism.or_else(|| MECHANISMS.into_iter().find(is_enabled));
        let ca = files.map_or(CA_PLACEHOLDER, |files| &files.ca_certificate);
        SnippetLogin {
            needs,
            ca: needs.protocol.has_tls().then_some(ca),
            mechanism: mechanism.filter(|_| needs.protocol.has_sasl()),
            user: files.map_or("<user>", |files| &files.user),
            password_file: files.map(|files| files.password_file.as_str()),
        }
    }

    /// The settings of librdkafka, without a password that is in a file.
    fn librdkafka_settings(&self) -> Vec<(&'static str, &'a str)> {
        let mut all = Vec::new();
        if self.ca.is_some() || self.mechanism.is_some() {
            all.push(("security.protocol", self.needs.protocol.name()));
        }
        all.extend(self.ca.map(|ca| ("ssl.ca.location", ca)));
        if self.needs.needs_client_certificate {
            all.push(("ssl.certificate.location", "<client.pem>"));
            all.push(("ssl.key.location", "<client.key>"));
        }
        all.extend(self.mechanism.map(|name| ("sasl.mechanism", name)));
        match self.mechanism {
            None => {}
            Some("OAUTHBEARER") => {
                all.push(("enable.sasl.oauthbearer.unsecure.jwt", "true"));
                all.push(("sasl.oauthbearer.config", "principal=<user>"));
            }
            Some(_) if self.password_file.is_some() => all.push(("sasl.username", self.user)),
            Some(_) => all.extend([
                ("sasl.username", self.user),
                ("sasl.password", "<password>"),
            ]),
        }
        all
    }
}

/// A string literal that Python, Java, Go and JavaScript read alike.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn lines(indent: &str, lines: &[String]) -> String {
    let indented = lines.iter().flat_map(|line| ["\n", indent, line]);
    indented.collect()
}

fn kcat(login: &SnippetLogin<'_>) -> SnippetSecurity {
    let setting = |(key, value)| {
        format!(
            "{LINE_CONTINUATION}  -X {}",
            shell_word(&format!("{key}={value}"))
        )
    };
    let options = match &login.needs.client_files {
        Some(files) => format!("{LINE_CONTINUATION}  -F {}", shell_word(&files.kcat_config)),
        None => login
            .librdkafka_settings()
            .into_iter()
            .map(setting)
            .collect(),
    };
    SnippetSecurity {
        options,
        ..SnippetSecurity::default()
    }
}

fn python(login: &SnippetLogin<'_>) -> SnippetSecurity {
    let settings = login.librdkafka_settings().into_iter();
    let mut options: Vec<String> = settings
        .map(|(key, value)| format!("\"{key}\": {},", quoted(value)))
        .collect();
    if let Some(file) = login.password_file {
        options.push(format!(
            "\"sasl.password\": open({}).read().strip(),",
            quoted(file)
        ));
    }
    SnippetSecurity {
        options: lines("    ", &options),
        ..SnippetSecurity::default()
    }
}

fn java(login: &SnippetLogin<'_>) -> SnippetSecurity {
    if let Some(files) = &login.needs.client_files {
        let file = quoted(&files.java_properties);
        let setup = format!("\n    config.load(new java.io.FileInputStream({file}));");
        return SnippetSecurity {
            setup,
            ..SnippetSecurity::default()
        };
    }
    let mut all = Vec::new();
    if login.ca.is_some() || login.mechanism.is_some() {
        all.push(("security.protocol", login.needs.protocol.name()));
    }
    if let Some(ca) = login.ca {
        all.extend([
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", ca),
        ]);
    }
    if login.needs.needs_client_certificate {
        all.push(("ssl.keystore.type", "PEM"));
        all.push(("ssl.keystore.location", "<client-key-and-certificate.pem>"));
    }
    let credentials = "username='<user>' password='<password>'";
    let (module, options) = match login.mechanism {
        Some("OAUTHBEARER") => (
            "oauthbearer.OAuthBearer",
            "unsecuredLoginStringClaim_sub='<user>'",
        ),
        Some("PLAIN") => ("plain.Plain", credentials),
        _ => ("scram.Scram", credentials),
    };
    let jaas = format!("org.apache.kafka.common.security.{module}LoginModule required {options};");
    if let Some(mechanism) = login.mechanism {
        all.extend([("sasl.mechanism", mechanism), ("sasl.jaas.config", &jaas)]);
    }
    let put = |(key, value)| format!("config.put(\"{key}\", {});", quoted(value));
    let options: Vec<String> = all.into_iter().map(put).collect();
    SnippetSecurity {
        options: lines("    ", &options),
        ..SnippetSecurity::default()
    }
}

fn go(login: &SnippetLogin<'_>) -> SnippetSecurity {
    let (mut imports, mut setup, mut options) = (Vec::new(), Vec::new(), Vec::new());
    let checked = |call: String| format!("{call}\n\tif err != nil {{\n\t\tpanic(err)\n\t}}");
    if let Some(ca) = login.ca {
        imports.extend(["crypto/tls", "crypto/x509", "os"].map(quoted));
        setup.push(checked(format!("ca, err := os.ReadFile({})", quoted(ca))));
        setup.push("secure := &tls.Config{RootCAs: x509.NewCertPool()}".to_owned());
        setup.push("secure.RootCAs.AppendCertsFromPEM(ca)".to_owned());
        if login.needs.needs_client_certificate {
            setup.push(checked(
                r#"own, err := tls.LoadX509KeyPair("<client.pem>", "<client.key>")"#.to_owned(),
            ));
            setup.push("secure.Certificates = []tls.Certificate{own}".to_owned());
        }
        options.push("kgo.DialTLSConfig(secure),".to_owned());
    }
    let mut password = quoted("<password>");
    if let Some(file) = login.password_file {
        setup.push(checked(format!(
            "password, err := os.ReadFile({})",
            quoted(file)
        )));
        password = "strings.TrimSpace(string(password))".to_owned();
    }
    if let Some(mechanism) = login.mechanism {
        let credentials = format!("User: {}, Pass: {password}", quoted(login.user));
        let (package, fields, variant) = match mechanism {
            "OAUTHBEARER" => ("oauth", r#"Token: "<token>""#, ""),
            "PLAIN" => ("plain", credentials.as_str(), ""),
            "SCRAM-SHA-256" => ("scram", credentials.as_str(), "Sha256"),
            _ => ("scram", credentials.as_str(), "Sha512"),
        };
        imports.push(quoted(&format!(
            "github.com/twmb/franz-go/pkg/sasl/{package}"
        )));
        options.push(format!(
            "kgo.SASL({package}.Auth{{{fields}}}.As{variant}Mechanism()),"
        ));
    }
    SnippetSecurity {
        imports: lines("\t", &imports),
        setup: lines("\t", &setup),
        options: lines("\t\t", &options),
    }
}

fn node(login: &SnippetLogin<'_>) -> SnippetSecurity {
    let read = |file: &str| format!("fs.readFileSync({}, \"utf8\")", quoted(file));
    let (mut imports, mut options) = (Vec::new(), Vec::new());
    if let Some(ca) = login.ca {
        imports.push("const fs = require(\"fs\");".to_owned());
        let mut files = format!("ca: {}", read(ca));
        if login.needs.needs_client_certificate {
            files = format!(
                "{files}, cert: {}, key: {}",
                read("<client.pem>"),
                read("<client.key>")
            );
        }
        options.push(format!("ssl: {{ {files} }},"));
    }
    if let Some(mechanism) = login.mechanism {
        options.push("sasl: {".to_owned());
        options.push(format!(
            "  mechanism: {},",
            quoted(&mechanism.to_lowercase())
        ));
        if mechanism == "OAUTHBEARER" {
            options
                .push(r#"  oauthBearerProvider: async () => ({ value: "<token>" }),"#.to_owned());
        } else {
            let password = login
                .password_file
                .map(|file| format!("{}.trim()", read(file)));
            options.push(format!("  username: {},", quoted(login.user)));
            options.push(format!(
                "  password: {},",
                password.unwrap_or_else(|| quoted("<password>"))
            ));
        }
        options.push("},".to_owned());
    }
    SnippetSecurity {
        imports: lines("", &imports),
        setup: String::new(),
        options: lines("    ", &options),
    }
}
