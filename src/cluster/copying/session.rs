//! One cluster of a copy, and the questions that all stages ask it. Every failure names the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use klar_base::ids::{BrokerId, Time};
use klar_client::{AdminAnswer, AdminRequest, CallError, ConfigEntry};
use klar_inspect::{BrowseQuery, ExportEnd, ExportPlan, Failure, Isolation};
use klar_wire::ErrorCode;
use klar_wire::messages::metadata::{MetadataResponse, MetadataResponseTopic};
use tokio::time::{Instant, sleep};

use super::{CopyEnd, at, failure};
use crate::admin::connection::{AdminConnection, CallTimeout};
use crate::browse::Filter;
use crate::transfers::reading::{Source, Spans, find_spans};
use crate::way::Driver;

pub const CLIENT_ID: &str = "klar-copy";
/// How long a question is tried.
const PATIENCE: Duration = Duration::from_secs(30);
/// Between two tries.
const PAUSE: Duration = Duration::from_millis(100);

/// A topic's settings by name.
pub type Settings = BTreeMap<String, String>;

pub struct Session {
    pub end: CopyEnd,
    pub cluster_id: String,
    pub brokers: Vec<BrokerId>,
    pub connection: AdminConnection,
}

impl Session {
    pub async fn open(end: &CopyEnd) -> Result<Session, Failure> {
        knock(end).await?;
        let timeout = CallTimeout {
            duration: PATIENCE,
            shared_since: None,
            hint: "the broker was not reached",
        };
        let mut session = Session {
            end: end.clone(),
            cluster_id: String::new(),
            brokers: Vec::new(),
            connection: AdminConnection::new(&end.access, CLIENT_ID, timeout),
        };
        let metadata = session.metadata(Some(&[])).await?;
        session.cluster_id = metadata.cluster_id.unwrap_or_else(|| end.name.clone());
        Ok(session)
    }

    /// Separate connections to this cluster.
    pub fn driver(&self) -> Driver {
        Driver::to(self.end.access.clone())
    }

    pub fn now(&self) -> Time {
        self.connection.now()
    }

    /// A failure about `subject` on this cluster.
    pub fn failed(&self, subject: &str, error: &CallError) -> Failure {
        at(
            &format!("{subject} on {}", self.end.name),
            error.to_failure(),
        )
    }

    /// Repeats a question while the broker answers with a temporary error.
    pub async fn insist<T>(
        &mut self,
        subject: &str,
        ask: impl AsyncFn(&mut Session) -> Result<T, CallError>,
    ) -> Result<T, Failure> {
        let deadline = Instant::now() + PATIENCE;
        let passes = |code| ErrorCode::from_code(code).is_some_and(|code| code.retriable());
        loop {
            match ask(self).await {
                Err(CallError::Broker { code, .. })
                    if passes(code) && Instant::now() < deadline =>
                {
                    sleep(PAUSE).await;
                }
                ended => return ended.map_err(|error| self.failed(subject, &error)),
            }
        }
    }

    /// Of these topics, or of all. It creates none.
    pub async fn metadata(&mut self, names: Option<&[&str]>) -> Result<MetadataResponse, Failure> {
        let answer = self.connection.metadata(names).await;
        let answer = answer.map_err(|error| self.failed("metadata", &error))?;
        let brokers = answer.brokers.iter();
        self.brokers = brokers.map(|broker| BrokerId(broker.node_id)).collect();
        Ok(answer)
    }

    /// `None` if there is no such topic.
    pub async fn topic(&mut self, name: &str) -> Result<Option<MetadataResponseTopic>, Failure> {
        let topic = self.metadata(Some(&[name])).await?.topics.pop();
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        let topic = topic.filter(|topic| topic.error_code != unknown);
        let code = topic.as_ref().map_or(0, |topic| topic.error_code);
        accepted(code).map_err(|error| self.failed(name, &error))?;
        Ok(topic)
    }

    /// Waits for a topic that was just created.
    pub async fn await_topic(&mut self, name: &str) -> Result<MetadataResponseTopic, Failure> {
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            let topic = self.metadata(Some(&[name])).await?.topics.pop();
            if let Some(topic) = topic.filter(|topic| topic.error_code == 0) {
                return Ok(topic);
            }
            sleep(PAUSE).await;
        }
        let unknown = CallError::broker(ErrorCode::UnknownTopicOrPartition.code(), None);
        Err(self.failed(name, &unknown))
    }

    /// `None` if this user may not read them: many may only read or write records.
    pub async fn configs(&mut self, topic: &str) -> Result<Option<Vec<ConfigEntry>>, Failure> {
        let denied = ErrorCode::TopicAuthorizationFailed.code();
        let describe = async |session: &mut Session| {
            let topic = topic.to_owned();
            match session
                .connection
                .request(AdminRequest::DescribeConfigs { topic })
                .await
            {
                Ok(AdminAnswer::Configs(configs)) => Ok(Some(configs)),
                Err(CallError::Broker { code, .. }) if code == denied => Ok(None),
                Ok(_) | Err(CallError::Unsupported { .. }) => Ok(None),
                Err(error) => Err(error),
            }
        };
        self.insist(topic, describe).await
    }

    /// The settings in force, defaults included; empty if they cannot be read.
    pub async fn settings(&mut self, topic: &str) -> Result<Settings, Failure> {
        let configs = self.configs(topic).await?.into_iter().flatten();
        Ok(configs
            .filter_map(|one| Some((one.name, one.value?)))
            .collect())
    }

    /// The offsets between two times; `None` is the log's start or end.
    pub async fn spans(
        &self,
        topic: &str,
        times_ms: [Option<i64>; 2],
        isolation: Isolation,
    ) -> Result<Spans, Failure> {
        let [from, until] = times_ms.map(|ms| ms.map_or(ExportEnd::Log, ExportEnd::TimeMs));
        let range = ExportPlan {
            topic: topic.to_owned(),
            from,
            until,
            ..ExportPlan::default()
        };
        let spans = find_spans(&mut self.driver(), CLIENT_ID, &range, isolation).await;
        spans.map_err(|failure| at(&self.end.name, failure))
    }

    /// From each partition's log start to its high watermark.
    pub async fn logs(&self, topic: &str) -> Result<Spans, Failure> {
        self.spans(topic, [None; 2], Isolation::ReadUncommitted)
            .await
    }

    /// Reads the records that contain `find`.
    pub fn read(&self, topic: &str, spans: Spans, find: &str, isolation: Isolation) -> Source {
        let filter = Filter::new(&BrowseQuery {
            filter: find.to_owned(),
            ..BrowseQuery::default()
        });
        Source::over(self.driver(), CLIENT_ID, (topic, spans), filter, isolation)
    }

    /// [`Source::wait_showing`] on records of this cluster.
    pub async fn wait(&self, records: &mut Source, show: impl Fn(u64)) -> Result<bool, Failure> {
        let has_more = records.wait_showing(show).await;
        has_more.map_err(|failure| at(&self.end.name, failure))
    }
}

pub fn accepted(code: i16) -> Result<(), CallError> {
    match code {
        0 => Ok(()),
        _ => Err(CallError::broker(code, None)),
    }
}

/// Dials once: the clients would retry a wrong password or address until they time out, and lose the reason.
async fn knock(end: &CopyEnd) -> Result<(), Failure> {
    let what_to_do = "Check the address, and that the cluster is running";
    let mut last = failure("UNREACHABLE", "it has no address", what_to_do);
    for server in &end.access.servers {
        let Err(error) = end.access.dial(server).await else {
            return Ok(());
        };
        match klar_access::failure(&error) {
            Some(trouble) if trouble.is_final => {
                return Err(at(&end.name, trouble.failure.clone()));
            }
            Some(trouble) => last = trouble.failure.clone(),
            None => last = failure("UNREACHABLE", error.to_string(), what_to_do),
        }
    }
    Err(at(&end.name, last))
}
