//! Sequences of requests as text.
//!
//! ```text
//! = what the sequence is about
//! # A comment.
//! CreateTopics {topics: [{name: t, num_partitions: 1, replication_factor: 1}]}
//! ListOffsets v* {topics: [{name: t,
//!     partitions: [{timestamp: -1}]}]}
//! b! JoinGroup {group_id: g}
//! b?
//! ```
//!
//! A request without a version uses the highest advertised one. `v*` and `v2-5` make one step per version. An indented
//! line continues the line above it. `b` names the client that asks; each client has its own connection. `b!` sends
//! without waiting for the response, and `b?` takes it later. A client asks broker 1, unless its name ends with another
//! id: `b3`. `pause 3` stops broker 3 as SIGSTOP does, until `resume 3` or the end of the sequence. `close b` closes that
//! client's connection, and `sleep 500` lets as many milliseconds pass. `acls.rs` has the steps `acls` and `needs`.

use std::time::Duration;

use klar_model::AclBinding;
use serde_json::{Value, json};

use crate::model::MessageDef;
use crate::{acls, notation, protocol};

/// Client of steps that name none.
pub const FIRST_CLIENT: &str = "a";

#[derive(Debug, Clone)]
pub struct RequestSequence {
    pub name: String,
    pub steps: Vec<SequenceStep>,
}

#[derive(Debug, Clone)]
pub struct SequenceStep {
    pub client: String,
    pub action: StepAction,
}

#[derive(Debug, Clone)]
pub enum StepAction {
    Call(SequenceRequest),
    Send(SequenceRequest),
    Receive,
    Close,
    Sleep(Duration),
    Pause(i64),
    Resume(i64),
    ReplaceAcls(Vec<AclBinding>),
}

#[derive(Debug, Clone)]
pub struct SequenceRequest {
    pub api: &'static MessageDef,
    pub version: i16,
    pub body: Value,
}

/// All sequences of one file.
pub fn parse(text: &str) -> Result<Vec<RequestSequence>, String> {
    let mut all: Vec<RequestSequence> = Vec::new();
    for (number, line) in whole_lines(text) {
        let fail = |why: String| format!("line {number}: {why}");
        if let Some(name) = line.strip_prefix("= ") {
            all.push(RequestSequence {
                name: name.trim().to_owned(),
                steps: Vec::new(),
            });
            continue;
        }
        let sequence = all
            .last_mut()
            .ok_or_else(|| fail("no sequence has begun".to_owned()))?;
        sequence.steps.extend(steps(&line).map_err(fail)?);
    }
    Ok(all)
}

/// The lines without comments, with continuation lines joined to the one above.
fn whole_lines(text: &str) -> Vec<(usize, String)> {
    let mut whole: Vec<(usize, String)> = Vec::new();
    for (at, line) in text.lines().enumerate() {
        if line.trim().is_empty() || line.trim_start().starts_with('#') {
            continue;
        }
        match whole.last_mut() {
            Some((_, above)) if line.starts_with(' ') => {
                above.push('\n');
                above.push_str(line);
            }
            _ => whole.push((at + 1, line.to_owned())),
        }
    }
    whole
}

fn steps(line: &str) -> Result<Vec<SequenceStep>, String> {
    let (first, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    if let Some(client) = first.strip_suffix('?') {
        return Ok(vec![SequenceStep {
            client: client.to_owned(),
            action: StepAction::Receive,
        }]);
    }
    if first == "close" {
        let (client, action) = (rest.trim().to_owned(), StepAction::Close);
        return Ok(vec![SequenceStep { client, action }]);
    }
    if first == "sleep" {
        let duration_ms = rest
            .trim()
            .parse()
            .map_err(|_| "sleep needs milliseconds")?;
        let action = StepAction::Sleep(Duration::from_millis(duration_ms));
        let client = FIRST_CLIENT.to_owned();
        return Ok(vec![SequenceStep { client, action }]);
    }
    if let "acls" | "needs" = first {
        return acl_steps(first, rest);
    }
    if let "pause" | "resume" = first {
        // Broker 1 is Apache Kafka's only controller.
        let broker = rest.trim().parse().ok().filter(|broker| *broker > 1);
        let broker = broker.ok_or_else(|| format!("{first} needs a broker's id above 1"))?;
        let action = if first == "pause" {
            StepAction::Pause(broker)
        } else {
            StepAction::Resume(broker)
        };
        let client = FIRST_CLIENT.to_owned();
        return Ok(vec![SequenceStep { client, action }]);
    }
    let (client, waits, asked) = match (first.strip_suffix(':'), first.strip_suffix('!')) {
        (Some(client), _) => (client, true, rest),
        (_, Some(client)) => (client, false, rest),
        _ => (FIRST_CLIENT, true, line),
    };
    let step = |request| SequenceStep {
        client: client.to_owned(),
        action: if waits {
            StepAction::Call(request)
        } else {
            StepAction::Send(request)
        },
    };
    Ok(requests(asked)?.into_iter().map(step).collect())
}

fn acl_steps(keyword: &str, text: &str) -> Result<Vec<SequenceStep>, String> {
    let (list, rest) = acls::parse_list(text)?;
    let (sets, requests) = match keyword {
        "needs" => (acls::variations(&list), requests(rest)?),
        _ => (vec![list], Vec::new()),
    };
    let calls = requests.into_iter().map(StepAction::Call);
    let actions = sets.into_iter().flat_map(|set| {
        [StepAction::ReplaceAcls(set)]
            .into_iter()
            .chain(calls.clone())
    });
    let step = |action| SequenceStep {
        client: acls::USER_CLIENT.to_owned(),
        action,
    };
    Ok(actions.map(step).collect())
}

fn requests(text: &str) -> Result<Vec<SequenceRequest>, String> {
    let (name, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    let api = protocol::definition(name).ok_or_else(|| format!("no API is called {name}"))?;
    let known = api
        .api
        .as_ref()
        .ok_or_else(|| format!("{name} is no API"))?;
    let rest = rest.trim();
    let (versions, body) = match rest.strip_prefix('v') {
        Some(after) => after.split_once(char::is_whitespace).unwrap_or((after, "")),
        None => ("", rest),
    };
    let number = |text: &str| {
        text.parse::<i16>()
            .map_err(|_| format!("v{versions} is no version"))
    };
    let (from, to) = match (versions, versions.split_once('-')) {
        ("", _) => (known.advertised_to, known.advertised_to),
        ("*", _) => (api.versions.from, known.advertised_to),
        (_, Some((from, to))) => (number(from)?, number(to)?),
        _ => (number(versions)?, number(versions)?),
    };
    let body = match body.trim() {
        "" => json!({}),
        body => notation::parse(body)?,
    };
    let unknown = protocol::unknown_fields(api, protocol::root(api), &body);
    if !unknown.is_empty() {
        return Err(format!("no version has {}", unknown.join(", ")));
    }
    let request = |version| SequenceRequest {
        api,
        version,
        body: body.clone(),
    };
    Ok((from..=to).map(request).collect())
}

impl RequestSequence {
    /// As [`parse`] reads it.
    pub fn print(&self) -> String {
        let mut text = format!("= {}\n", self.name);
        for step in &self.steps {
            let client = &step.client;
            text.push_str(&match &step.action {
                StepAction::Call(request) => format!("{client}: {}\n", request.print()),
                StepAction::Send(request) => format!("{client}! {}\n", request.print()),
                StepAction::Receive => format!("{client}?\n"),
                StepAction::Close => format!("close {client}\n"),
                StepAction::Sleep(duration) => format!("sleep {}\n", duration.as_millis()),
                StepAction::Pause(broker) => format!("pause {broker}\n"),
                StepAction::Resume(broker) => format!("resume {broker}\n"),
                StepAction::ReplaceAcls(list) => format!("acls {}\n", acls::print_list(list)),
            });
        }
        text
    }
}

impl SequenceRequest {
    /// As [`parse`] reads it.
    pub fn print(&self) -> String {
        format!(
            "{} v{} {}",
            self.api.name,
            self.version,
            notation::print(&self.body)
        )
    }
}

/// One request in the notation of a step.
pub fn request(text: &str) -> SequenceRequest {
    requests(text)
        .and_then(|mut all| all.pop().ok_or_else(|| "no version".to_owned()))
        .expect("it is written here")
}
