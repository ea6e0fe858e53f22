//! What client ids and library names say about an application.

/// The ids that libraries send when the user has chosen none, without their numbers.
const DEFAULT_CLIENT_IDS: &[&str] = &[
    "aiokafka",
    "benthos",
    "brod",
    "faststream",
    "faust",
    "franz-go",
    "kafka-node-client",
    "kafka-python",
    "kafkajs",
    "karafka",
    "kgo",
    "racecar",
    "rdkafka",
    "rskafka",
    "ruby-kafka",
    "sarama",
    "waterdrop",
    "watermill",
];

/// How the default ids of NestJS and Quarkus begin, and that of kafka-go under `go run main.go`.
const DEFAULT_CLIENT_ID_PREFIXES: &[&str] = &[
    "nestjs-consumer",
    "kafka-consumer-",
    "kafka-producer-",
    "main@",
];

/// What frameworks append to an application's name for each of its clients.
const ROLE_WORDS: &[&str] = &[
    "admin",
    "adminclient",
    "consumer",
    "global",
    "producer",
    "restore",
    "stateupdater",
    "streamthread",
    "globalstreamthread",
];

/// A part of a library's name or default client id, and its language. The first match counts.
const LIBRARY_LANGUAGES: &[(&str, &str)] = &[
    ("python", "Python"),
    ("aiokafka", "Python"),
    ("javascript", "Node"),
    ("kafkajs", "Node"),
    ("nestjs", "Node"),
    ("node-rdkafka", "Node"),
    ("java", "Java"),
    ("dotnet", ".NET"),
    ("kafka-go", "Go"),
    ("kgo", "Go"),
    ("sarama", "Go"),
    ("rust", "Rust"),
    ("rskafka", "Rust"),
    ("ruby", "Ruby"),
];

const UUID_BYTES: usize = 36;

/// The name that the user gave a client, without what its library has appended: `billing` for
/// `billing-StreamThread-1-producer`. `None` for a default id, which says nothing.
pub fn chosen_name(client_id: &str) -> Option<&str> {
    let mut prefixes = DEFAULT_CLIENT_ID_PREFIXES.iter();
    if is_named_after_group(client_id) || prefixes.any(|prefix| client_id.starts_with(prefix)) {
        return None;
    }
    // Kafka's console tools are two programs.
    if is_console_tool(client_id) {
        return Some(client_id);
    }

    // kafka-go sends `program@host (library)`.
    let mut name = client_id.split('@').next().unwrap_or_default().trim();
    while let Some(shorter) = without_suffix(name) {
        name = shorter;
    }
    (!name.is_empty() && !DEFAULT_CLIENT_IDS.contains(&name)).then_some(name)
}

/// The client id if the user has chosen it, and otherwise the program if that is known.
pub fn id_or_program<'a>(client_id: &'a str, program: Option<&'a str>) -> &'a str {
    program
        .filter(|program| !program.is_empty() && chosen_name(client_id).is_none())
        .unwrap_or(client_id)
}

pub fn is_console_tool(client_id: &str) -> bool {
    matches!(client_id, "console-consumer" | "console-producer")
}

fn without_suffix(name: &str) -> Option<&str> {
    let uuid_at = name.len().checked_sub(UUID_BYTES);
    if let Some((rest, end)) = uuid_at.and_then(|at| name.split_at_checked(at))
        && uuid::Uuid::try_parse(end).is_ok()
    {
        return Some(rest.trim_end_matches('-'));
    }
    let (rest, last) = name.rsplit_once('-').unwrap_or(("", name));
    let is_role = ROLE_WORDS
        .iter()
        .any(|role| role.eq_ignore_ascii_case(last));
    (!name.is_empty() && (is_role || is_number(last))).then_some(rest)
}

fn is_number(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_digit() || c == '.')
}

/// Whether this is the default id of Java's consumer, `consumer-GROUP-1`.
pub fn is_named_after_group(client_id: &str) -> bool {
    let rest = client_id.strip_prefix("consumer-");
    let parts = rest.and_then(|rest| rest.rsplit_once('-'));
    parts.is_some_and(|(_, number)| is_number(number))
}

/// The connector for which a Kafka Connect worker runs this client: `files` for `connector-producer-files-0`.
pub fn connector_of(client_id: &str) -> Option<&str> {
    let rest = client_id.strip_prefix("connector-")?;
    let rest = rest.strip_prefix("dlq-").unwrap_or(rest);
    let (role, task) = rest.split_once('-')?;
    let (connector, number) = task.rsplit_once('-')?;
    (ROLE_WORDS.contains(&role) && is_number(number)).then_some(connector)
}

/// Whether a worker of this Connect cluster uses the client for the cluster's own topics.
pub fn is_connect_storage(client_id: &str, cluster: &str) -> bool {
    let endings = ["-offsets", "-configs", "-statuses", "-shared-admin"];
    client_id.starts_with(cluster) && endings.iter().any(|ending| client_id.ends_with(ending))
}

/// Whether libraries give such ids to their admin clients. A user may call any client `shop-admin`, too.
pub fn is_admin_id(client_id: &str) -> bool {
    let name = client_id.trim_end_matches(|c: char| c.is_ascii_digit() || c == '-');
    name == "adminclient" || name.ends_with("-admin") || name.contains("-adminclient-")
}

/// The language of a library, by the name that it reports or, if it reports none, by its default client id.
pub fn language_of(software: &str, client_id: &str) -> Option<&'static str> {
    let is_default = chosen_name(client_id).is_none() || client_id.ends_with("/kafka-go)");
    let name = if software.is_empty() && is_default {
        client_id
    } else {
        software
    };
    let known = LIBRARY_LANGUAGES
        .iter()
        .find(|(part, _)| name.contains(part));
    known.map(|(_, language)| *language)
}
