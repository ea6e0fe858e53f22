//! Sends one request at a time and awaits its response, for the few requests that open a connection.

use std::io;
use std::ops::RangeInclusive;

use klar_protocol::messages::api_versions::ApiVersionsResponse;
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, EncodeError, WireReader, WireWriter, response};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::MaybeTlsStream;
use super::explain::DialFault;

/// The maximum response size while a connection opens. Kafka applies the same limit to its clients before they have
/// logged in.
const MAX_RESPONSE_BYTES: u32 = 512 * 1024;

/// A connection to a server that has responded to ApiVersions.
pub struct SetupConnection {
    pub stream: MaybeTlsStream,
    pub versions: ApiVersionsResponse,
    correlation_id: i32,
}

impl SetupConnection {
    pub async fn begin(stream: MaybeTlsStream) -> Result<SetupConnection, DialFault> {
        let mut connection = SetupConnection::resume(stream, ApiVersionsResponse::default(), 0);
        let mut response = connection
            .request(ApiKey::ApiVersions, 0, |_| Ok(()))
            .await?;
        connection.versions = ApiVersionsResponse::decode(&mut response, 0)?;
        Ok(connection)
    }

    /// Continues on a connection with no request in flight, whose last one had this correlation id.
    pub fn resume(
        stream: MaybeTlsStream,
        versions: ApiVersionsResponse,
        correlation_id: i32,
    ) -> SetupConnection {
        SetupConnection {
            stream,
            versions,
            correlation_id,
        }
    }

    /// The highest of these versions that the broker speaks.
    pub fn version(&self, key: ApiKey, ours: RangeInclusive<i16>) -> Option<i16> {
        let mut apis = self.versions.api_keys.iter();
        let api = apis.find(|api| api.api_key == key as i16)?;
        let theirs = api.min_version..=api.max_version;
        ours.rev().find(|version| theirs.contains(version))
    }

    /// Sends a request and returns a reader positioned at the response body.
    pub async fn request(
        &mut self,
        api_key: ApiKey,
        api_version: i16,
        body: impl FnOnce(&mut WireWriter) -> Result<(), EncodeError>,
    ) -> Result<WireReader, DialFault> {
        self.correlation_id += 1;
        let frame = request_frame(api_key, api_version, self.correlation_id, body);
        let sent = self.send(&frame.map_err(io::Error::other)?).await;
        // Read even if sending failed: a server that closed the connection may have sent a reason.
        let mut response = self.receive().await?;
        sent?;
        if response::decode_header(&mut response, api_key, api_version)? == self.correlation_id {
            Ok(response)
        } else {
            Err(DialFault::NotKafka("a response to another request"))
        }
    }

    async fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        self.stream.write_all(frame).await?;
        self.stream.flush().await
    }

    async fn receive(&mut self) -> Result<WireReader, DialFault> {
        let length = self.stream.read_u32().await?;
        match &length.to_be_bytes() {
            [0x15 | 0x16, 3, ..] => return Err(DialFault::TlsRequired),
            b"HTTP" => return Err(DialFault::NotKafka("HTTP")),
            b"SSH-" => return Err(DialFault::NotKafka("SSH")),
            _ if length > MAX_RESPONSE_BYTES => {
                return Err(DialFault::NotKafka("an oversized frame"));
            }
            _ => {}
        }
        let mut frame = vec![0; length as usize];
        self.stream.read_exact(&mut frame).await?;
        Ok(WireReader::new(frame.into()))
    }
}

/// A whole request with its length prefix.
pub fn request_frame(
    api_key: ApiKey,
    api_version: i16,
    correlation_id: i32,
    body: impl FnOnce(&mut WireWriter) -> Result<(), EncodeError>,
) -> Result<Vec<u8>, EncodeError> {
    let header = RequestHeader {
        api_key,
        api_version,
        correlation_id,
        client_id: Some("klar".into()),
    };
    let mut writer = WireWriter::new();
    header.encode(&mut writer)?;
    body(&mut writer)?;
    Ok(writer.finish_frame().concat())
}
