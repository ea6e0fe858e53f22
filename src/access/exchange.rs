//! One request and its answer at a time, for the few requests that open a connection.

use std::io;
use std::ops::RangeInclusive;

use klar_wire::messages::api_versions::ApiVersionsResponse;
use klar_wire::request::RequestHeader;
use klar_wire::{ApiKey, EncodeError, Reader, Writer, response};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Stream;
use super::explain::Fault;

/// Largest answer while a connection opens. Kafka allows its clients as much before they have logged in.
const MAX_ANSWER_BYTES: u32 = 512 * 1024;

/// A connection to something that answered ApiVersions.
pub struct Exchange {
    pub stream: Stream,
    versions: ApiVersionsResponse,
    correlation_id: i32,
}

impl Exchange {
    pub async fn begin(stream: Stream) -> Result<Exchange, Fault> {
        let mut exchange = Exchange {
            stream,
            versions: ApiVersionsResponse::default(),
            correlation_id: 0,
        };
        let mut answer = exchange.ask(ApiKey::ApiVersions, 0, |_| Ok(())).await?;
        exchange.versions = ApiVersionsResponse::decode(&mut answer, 0)?;
        Ok(exchange)
    }

    /// The highest of these versions that the broker speaks.
    pub fn version(&self, key: ApiKey, ours: RangeInclusive<i16>) -> Option<i16> {
        let mut apis = self.versions.api_keys.iter();
        let api = apis.find(|api| api.api_key == key as i16)?;
        let theirs = api.min_version..=api.max_version;
        ours.rev().find(|version| theirs.contains(version))
    }

    /// Returns a reader at the answer's body.
    pub async fn ask(
        &mut self,
        api_key: ApiKey,
        api_version: i16,
        body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<Reader, Fault> {
        self.correlation_id += 1;
        let header = RequestHeader {
            api_key,
            api_version,
            correlation_id: self.correlation_id,
            client_id: Some("klar".into()),
        };
        let mut writer = Writer::new();
        let written = header.encode(&mut writer).and_then(|()| body(&mut writer));
        written.map_err(io::Error::other)?;
        let sent = self.send(&writer.finish_frame().concat()).await;
        // A server that has hung up may have said why.
        let mut answer = self.receive().await?;
        sent?;
        if response::decode_header(&mut answer, api_key, api_version)? == self.correlation_id {
            Ok(answer)
        } else {
            Err(Fault::NotKafka("an answer to another request"))
        }
    }

    async fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        self.stream.write_all(frame).await?;
        self.stream.flush().await
    }

    async fn receive(&mut self) -> Result<Reader, Fault> {
        let length = self.stream.read_u32().await?;
        match &length.to_be_bytes() {
            [0x15 | 0x16, 3, ..] => return Err(Fault::WantsTls),
            b"HTTP" => return Err(Fault::NotKafka("HTTP")),
            b"SSH-" => return Err(Fault::NotKafka("SSH")),
            _ if length > MAX_ANSWER_BYTES => return Err(Fault::NotKafka("an oversized frame")),
            _ => {}
        }
        let mut frame = vec![0; length as usize];
        self.stream.read_exact(&mut frame).await?;
        Ok(Reader::new(frame.into()))
    }
}
