//! The steps from an address to a connection that is ready: look up, connect, TLS, ApiVersions, log in.

use std::io;
use std::sync::atomic::Ordering;

use klar_client::BrokerAddress;
use klar_os::connect_tcp;
use klar_protocol::ApiKey;
use klar_protocol::messages::metadata::MetadataRequest;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::exchange::SetupConnection;
use super::explain::{DialFault, explain};
use super::{ClusterAccess, DialError, MaybeTlsStream, SessionRenewal, sasl};

/// The maximum number of addresses tried per host name.
const MAX_HOST_ADDRESSES: usize = 4;

/// The stage of opening a connection. The same error means something different at each stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DialStage {
    Lookup,
    Connect,
    Tls,
    FirstResponse,
    Login,
}

/// One connection attempt and its current stage.
pub struct DialAttempt<'a> {
    pub access: &'a ClusterAccess,
    pub to: &'a BrokerAddress,
    pub stage: DialStage,
}

impl DialAttempt<'_> {
    pub async fn run(
        access: &ClusterAccess,
        to: &BrokerAddress,
    ) -> Result<(MaybeTlsStream, Option<SessionRenewal>), DialError> {
        let stage = DialStage::Lookup;
        let mut dial = DialAttempt { access, to, stage };
        let opened = timeout(access.timeout, dial.open()).await;
        let opened = opened.unwrap_or(Err(DialFault::TimedOut));
        opened.map_err(|fault| explain(&dial, fault))
    }

    async fn open(&mut self) -> Result<(MaybeTlsStream, Option<SessionRenewal>), DialFault> {
        let access = self.access;
        let stream = self.open_transport().await?;
        let is_proven = access.is_protocol_verified.load(Ordering::Relaxed);
        if is_proven && access.tls.is_none() && access.login.is_none() {
            return Ok((stream, None));
        }
        // TLS 1.3 reports a rejected client certificate only with the first read.
        let mut exchange = SetupConnection::begin(stream).await?;
        let mut lifetime_ms = 0;
        if let Some(login) = &access.login {
            self.stage = DialStage::Login;
            sasl::handshake(&mut exchange, login.mechanism).await?;
            lifetime_ms = sasl::prove_identity(&mut exchange, login).await?;
        } else if !is_proven && let Err(fault) = probe_without_login(&mut exchange).await {
            let offered = self.offered_mechanisms().await;
            self.stage = DialStage::FirstResponse;
            return Err(offered.map_or(fault, DialFault::LoginRequired));
        }
        access.is_protocol_verified.store(true, Ordering::Relaxed);
        let renewal = SessionRenewal::after_login(self, exchange.versions, lifetime_ms);
        Ok((exchange.stream, renewal))
    }

    async fn open_transport(&mut self) -> Result<MaybeTlsStream, DialFault> {
        let socket = self.connect().await?;
        socket.set_nodelay(true)?;
        self.stage = DialStage::Tls;
        let stream = match &self.access.tls {
            Some(tls) => MaybeTlsStream::Tls(Box::new(tls.connect(&self.to.host, socket).await?)),
            None => MaybeTlsStream::Plain(socket),
        };
        self.stage = DialStage::FirstResponse;
        Ok(stream)
    }

    /// Gives each of the host's addresses a share of the time, so that one without a route does not hide the others.
    async fn connect(&mut self) -> Result<TcpStream, DialFault> {
        self.stage = DialStage::Lookup;
        let found = lookup_host((self.to.host.as_str(), self.to.port)).await?;
        let found: Vec<_> = found.take(MAX_HOST_ADDRESSES).collect();
        let mut fault = DialFault::Io(io::ErrorKind::NotFound.into());
        for address in &found {
            self.stage = DialStage::Connect;
            let share = self.access.timeout / found.len() as u32;
            let failed = match timeout(share, connect_tcp(*address)).await {
                Ok(Ok(socket)) => return Ok(socket),
                Ok(Err(error)) => DialFault::Io(error),
                Err(_) => DialFault::TimedOut,
            };
            // The system lists the most promising address first.
            if address == &found[0] {
                fault = failed;
            }
        }
        Err(fault)
    }

    /// Checks on a second connection whether the listener requires SASL, and returns its mechanisms.
    async fn offered_mechanisms(&mut self) -> Option<Vec<String>> {
        let mut exchange = SetupConnection::begin(self.open_transport().await.ok()?)
            .await
            .ok()?;
        match sasl::handshake(&mut exchange, "").await {
            Err(DialFault::UnsupportedMechanism(offered)) => Some(offered),
            _ => None,
        }
    }
}

/// A listener that requires SASL responds to ApiVersions, but closes the connection on any other request without a
/// reason.
async fn probe_without_login(exchange: &mut SetupConnection) -> Result<(), DialFault> {
    let key = ApiKey::Metadata;
    let Some(version) = exchange.version(key, 1..=12) else {
        return Ok(());
    };
    let request = MetadataRequest {
        topics: Some(Vec::new()),
        ..MetadataRequest::default()
    };
    let response = exchange.request(key, version, |writer| request.encode(writer, version));
    response.await.map(drop)
}
