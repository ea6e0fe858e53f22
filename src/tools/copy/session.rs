//! The connection to one cluster of a copy, with the requests that all stages use. Every failure names the cluster.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use klar_base::ids::BrokerId;
use klar_client::{AdminRequest, AdminResponse, ClientError, ConfigEntry};
pub use klar_cluster::clients::check_error_code;
use klar_cluster::clients::{
    AdminConnection, CallTimeout, ClientDriver, PartitionSpans, SchemaFinder, TopicDecoder,
    TopicRangeReader, find_spans,
};
use klar_model::{ExportEnd, ExportPlan, Failure, Isolation, TopicFormats};
use klar_protocol::ErrorCode;
use klar_protocol::messages::metadata::{MetadataResponse, MetadataResponseTopic};
use klar_registry::RegistryClient;
use tokio::time::{Instant, sleep};

use super::{CopyEndpoint, failure, with_location};

pub const CLIENT_ID: &str = "klar-copy";
/// How long a request is retried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A topic's settings by name.
pub type TopicSettingsMap = BTreeMap<String, String>;

/// The schema ids of the subjects that were listed so far. Topics may share a subject.
pub type SubjectIds = Rc<RefCell<BTreeMap<String, Vec<i32>>>>;

pub struct CopySession {
    pub endpoint: CopyEndpoint,
    pub cluster_id: String,
    pub brokers: Vec<BrokerId>,
    pub connection: AdminConnection,
    pub registry: Option<RegistryClient>,
    pub subject_ids: SubjectIds,
    finder: SchemaFinder,
}

impl CopySession {
    pub async fn open(endpoint: &CopyEndpoint) -> Result<CopySession, Failure> {
        check_connection(endpoint).await?;
        let timeout = CallTimeout {
            duration: REQUEST_TIMEOUT,
            shared_since: None,
            hint: "the broker could not be reached",
        };
        let registry = endpoint.access.registry.clone().map(RegistryClient::new);
        let mut session = CopySession {
            endpoint: endpoint.clone(),
            cluster_id: String::new(),
            brokers: Vec::new(),
            subject_ids: SubjectIds::default(),
            finder: SchemaFinder::for_registry(registry.clone()),
            registry,
            connection: AdminConnection::new(&endpoint.access, CLIENT_ID, timeout),
        };
        let metadata = session.metadata(Some(&[])).await?;
        session.cluster_id = metadata.cluster_id.unwrap_or_else(|| endpoint.name.clone());
        Ok(session)
    }

    /// Creates a driver with its own connections to this cluster.
    pub fn driver(&self) -> ClientDriver {
        ClientDriver::for_access(self.endpoint.access.clone())
    }

    /// A failure about `subject` on this cluster.
    pub fn failure_for(&self, subject: &str, error: &ClientError) -> Failure {
        with_location(
            &format!("{subject} on {}", self.endpoint.name),
            error.to_failure(),
        )
    }

    /// Retries a request while the broker responds with a retriable error.
    pub async fn with_retries<T>(
        &mut self,
        subject: &str,
        send: impl AsyncFn(&mut CopySession) -> Result<T, ClientError>,
    ) -> Result<T, Failure> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let is_retriable = |code| ErrorCode::from_code(code).is_some_and(|code| code.retriable());
        loop {
            match send(self).await {
                Err(ClientError::Broker { code, .. })
                    if is_retriable(code) && Instant::now() < deadline =>
                {
                    sleep(RETRY_BACKOFF).await;
                }
                result => return result.map_err(|error| self.failure_for(subject, &error)),
            }
        }
    }

    /// Fetches the metadata of these topics, or of all topics. It never auto-creates a topic.
    pub async fn metadata(&mut self, names: Option<&[&str]>) -> Result<MetadataResponse, Failure> {
        let response = self.connection.metadata(names).await;
        let response = response.map_err(|error| self.failure_for("metadata", &error))?;
        let brokers = response.brokers.iter();
        self.brokers = brokers.map(|broker| BrokerId(broker.node_id)).collect();
        Ok(response)
    }

    /// `None` if there is no such topic.
    pub async fn topic(&mut self, name: &str) -> Result<Option<MetadataResponseTopic>, Failure> {
        let topic = self.metadata(Some(&[name])).await?.topics.pop();
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        let topic = topic.filter(|topic| topic.error_code != unknown);
        let code = topic.as_ref().map_or(0, |topic| topic.error_code);
        check_error_code(code).map_err(|error| self.failure_for(name, &error))?;
        Ok(topic)
    }

    /// Waits for a topic that was just created.
    pub async fn await_topic(&mut self, name: &str) -> Result<MetadataResponseTopic, Failure> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        while Instant::now() < deadline {
            let topic = self.metadata(Some(&[name])).await?.topics.pop();
            if let Some(topic) = topic.filter(|topic| topic.error_code == 0) {
                return Ok(topic);
            }
            sleep(RETRY_BACKOFF).await;
        }
        let unknown = ClientError::broker(ErrorCode::UnknownTopicOrPartition.code(), None);
        Err(self.failure_for(name, &unknown))
    }

    /// Returns a topic's configs, or `None` if this user may not read them. Many users may only produce or consume.
    pub async fn configs(&mut self, topic: &str) -> Result<Option<Vec<ConfigEntry>>, Failure> {
        let denied = ErrorCode::TopicAuthorizationFailed.code();
        let describe = async |session: &mut CopySession| {
            let topic = topic.to_owned();
            match session
                .connection
                .request(AdminRequest::DescribeConfigs { topic })
                .await
            {
                Ok(AdminResponse::Configs(configs)) => Ok(Some(configs)),
                Err(ClientError::Broker { code, .. }) if code == denied => Ok(None),
                Ok(_) | Err(ClientError::Unsupported { .. }) => Ok(None),
                Err(error) => Err(error),
            }
        };
        self.with_retries(topic, describe).await
    }

    /// Returns a topic's effective settings, including defaults. They are empty if they cannot be read.
    pub async fn settings(&mut self, topic: &str) -> Result<TopicSettingsMap, Failure> {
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
    ) -> Result<PartitionSpans, Failure> {
        let [from, until] = times_ms.map(|ms| ms.map_or(ExportEnd::Log, ExportEnd::TimeMs));
        let range = ExportPlan {
            topic: topic.to_owned(),
            from,
            until,
            ..ExportPlan::default()
        };
        let spans = find_spans(&mut self.driver(), CLIENT_ID, &range, isolation).await;
        spans.map_err(|failure| self.locate(failure))
    }

    /// Returns each partition's range from the log start offset to the high watermark.
    pub async fn log_ranges(&self, topic: &str) -> Result<PartitionSpans, Failure> {
        self.spans(topic, [None; 2], Isolation::ReadUncommitted)
            .await
    }

    pub fn read(
        &self,
        topic: &str,
        spans: PartitionSpans,
        isolation: Isolation,
    ) -> TopicRangeReader {
        TopicRangeReader::new(self.driver(), CLIENT_ID, (topic, spans), isolation)
    }

    pub fn schemas(&self) -> SchemaFinder {
        // A resumed copy gives up the registry if its first run had none.
        match self.registry {
            Some(_) => self.finder.clone(),
            None => SchemaFinder::for_registry(None),
        }
    }

    pub fn decoder(&self, topic: &str) -> TopicDecoder {
        TopicDecoder::new(topic, TopicFormats::default(), self.schemas())
    }

    /// Adds this cluster's name to a failure.
    pub fn locate(&self, failure: Failure) -> Failure {
        with_location(&self.endpoint.name, failure)
    }

    /// Calls [`TopicRangeReader::wait`] and adds this cluster's name to a failure.
    pub async fn wait_for_records(
        &self,
        records: &mut TopicRangeReader,
        on_progress: impl Fn(u64),
    ) -> Result<bool, Failure> {
        let has_more = records.wait(on_progress).await;
        has_more.map_err(|failure| self.locate(failure))
    }
}

/// Connects once to detect a wrong password or address. The clients would retry until they time out, and lose the
/// reason.
async fn check_connection(endpoint: &CopyEndpoint) -> Result<(), Failure> {
    let what_to_do = "Check the address, and that the cluster is running";
    let mut last = failure("UNREACHABLE", "it has no address", what_to_do);
    for server in &endpoint.access.servers {
        let Err(error) = endpoint.access.dial(server).await else {
            return Ok(());
        };
        match klar_connection::dial_error(&error) {
            Some(trouble) if trouble.is_final => {
                return Err(with_location(&endpoint.name, trouble.failure.clone()));
            }
            Some(trouble) => last = trouble.failure.clone(),
            None => last = failure("UNREACHABLE", error.to_string(), what_to_do),
        }
    }
    Err(with_location(&endpoint.name, last))
}
