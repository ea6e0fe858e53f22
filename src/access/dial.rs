//! The steps from an address to a connection that is ready: look up, connect, TLS, ApiVersions, log in.

use std::io;
use std::sync::atomic::Ordering;

use klar_client::Address;
use klar_wire::ApiKey;
use klar_wire::messages::metadata::MetadataRequest;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::exchange::Exchange;
use super::explain::{Fault, explain};
use super::{Access, Stream, Trouble, sasl};

/// Addresses of one host name that are tried.
const MAX_HOST_ADDRESSES: usize = 4;

/// The same failure means something else at each step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Lookup,
    Connect,
    Tls,
    FirstAnswer,
    Login,
}

/// One attempt, and how far it has come.
pub struct Dial<'a> {
    pub access: &'a Access,
    pub to: &'a Address,
    pub step: Step,
}

impl Dial<'_> {
    pub async fn run(access: &Access, to: &Address) -> Result<Stream, Trouble> {
        let step = Step::Lookup;
        let mut dial = Dial { access, to, step };
        let opened = timeout(access.timeout, dial.open()).await;
        let opened = opened.unwrap_or(Err(Fault::TimedOut));
        opened.map_err(|fault| explain(&dial, fault))
    }

    async fn open(&mut self) -> Result<Stream, Fault> {
        let access = self.access;
        let stream = self.transport().await?;
        let is_proven = access.is_proven.load(Ordering::Relaxed);
        if is_proven && access.tls.is_none() && access.login.is_none() {
            return Ok(stream);
        }
        // TLS 1.3 reports a rejected client certificate only with the first read.
        let mut exchange = Exchange::begin(stream).await?;
        if let Some(login) = &access.login {
            self.step = Step::Login;
            sasl::log_in(&mut exchange, login).await?;
        } else if !is_proven && let Err(fault) = ask_without_login(&mut exchange).await {
            let offered = self.offered_mechanisms().await;
            self.step = Step::FirstAnswer;
            return Err(offered.map_or(fault, Fault::WantsLogin));
        }
        access.is_proven.store(true, Ordering::Relaxed);
        Ok(exchange.stream)
    }

    async fn transport(&mut self) -> Result<Stream, Fault> {
        let socket = self.connect().await?;
        socket.set_nodelay(true)?;
        self.step = Step::Tls;
        let stream = match &self.access.tls {
            Some(tls) => Stream::Tls(Box::new(tls.connect(&self.to.host, socket).await?)),
            None => Stream::Plain(socket),
        };
        self.step = Step::FirstAnswer;
        Ok(stream)
    }

    /// Gives each of the host's addresses a share of the time, so that one without a route does not hide the others.
    async fn connect(&mut self) -> Result<TcpStream, Fault> {
        self.step = Step::Lookup;
        let found = lookup_host((self.to.host.as_str(), self.to.port)).await?;
        let found: Vec<_> = found.take(MAX_HOST_ADDRESSES).collect();
        let mut fault = Fault::Io(io::ErrorKind::NotFound.into());
        for address in &found {
            self.step = Step::Connect;
            let share = self.access.timeout / found.len() as u32;
            let failed = match timeout(share, TcpStream::connect(address)).await {
                Ok(Ok(socket)) => return Ok(socket),
                Ok(Err(error)) => Fault::Io(error),
                Err(_) => Fault::TimedOut,
            };
            // The system lists the most promising address first.
            if address == &found[0] {
                fault = failed;
            }
        }
        Err(fault)
    }

    /// Asks on a second connection whether the listener wants SASL.
    async fn offered_mechanisms(&mut self) -> Option<Vec<String>> {
        let mut exchange = Exchange::begin(self.transport().await.ok()?).await.ok()?;
        match sasl::handshake(&mut exchange, "").await {
            Err(Fault::OtherMechanisms(offered)) => Some(offered),
            _ => None,
        }
    }
}

/// A listener that wants SASL answers ApiVersions, and hangs up on any other request without saying why.
async fn ask_without_login(exchange: &mut Exchange) -> Result<(), Fault> {
    let key = ApiKey::Metadata;
    let Some(version) = exchange.version(key, 1..=12) else {
        return Ok(());
    };
    let request = MetadataRequest {
        topics: Some(Vec::new()),
        ..MetadataRequest::default()
    };
    let asked = exchange.ask(key, version, |writer| request.encode(writer, version));
    asked.await.map(drop)
}
