//! How brokers and klar's own clients prove to a broker who they are.
//!
//! They all run in one process and share a random key that never leaves it. The first bytes of such a connection are a proof:
//! the identity, a time, and an HMAC of both and of the connection's two addresses. The connection then needs neither TLS
//! nor a login, on any listener; its bytes never leave this machine.
//!
//! Another program could take the port of a dead broker and collect proofs. They are useless to it, because a broker accepts
//! only proofs that were issued after its port was last opened.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::LazyLock;
use std::task::Poll;
use std::time::Instant;

use klar_broker::ConnectionIdentity;
use ring::hmac;
use ring::rand::SystemRandom;
use socket2::SockRef;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};

/// The first bytes of a proof. As the length of a Kafka request they would be negative.
pub(crate) const PROOF_MAGIC: [u8; 4] = *b"\xffklr";
/// The magic, the kind of identity, the time, and the length of the user's name.
const HEADER_BYTES: usize = 14;
const TAG_BYTES: usize = 32;
pub(crate) const MAX_PROOF_BYTES: usize = HEADER_BYTES + u8::MAX as usize + TAG_BYTES;
const KIND_BROKER: u8 = 0;
const KIND_OWN_CLIENT: u8 = 1;
const KIND_USER: u8 = 2;

static KEY: LazyLock<hmac::Key> = LazyLock::new(|| {
    let key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new());
    key.expect("the system has a random number generator")
});
static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

/// A time on this process's monotonic clock, in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct ProofTime(u64);

impl ProofTime {
    pub fn now() -> ProofTime {
        ProofTime(u64::try_from(EPOCH.elapsed().as_micros()).unwrap_or(u64::MAX))
    }
}

/// The client's and the broker's address.
type ConnectionAddresses = [SocketAddr; 2];

/// Connects to a broker of this process, and proves `identity` to it.
///
/// # Errors
/// The broker is down, or the name of the user is longer than 255 bytes.
pub async fn connect_internally(
    broker: SocketAddr,
    identity: &ConnectionIdentity,
) -> io::Result<TcpStream> {
    let socket = match broker {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // The broker runs on this machine, so its address is one of ours.
    socket.bind(SocketAddr::new(broker.ip(), 0))?;
    klar_os::disable_connect_retries(&SockRef::from(&socket));
    socket.set_nodelay(true)?;
    let proof = issue_proof(identity, [socket.local_addr()?, broker], ProofTime::now())?;
    let duplicate = SockRef::from(&socket).try_clone()?;
    let mut connecting = pin!(socket.connect(broker));
    let first_poll =
        std::future::poll_fn(|context| Poll::Ready(connecting.as_mut().poll(context))).await;
    // A connection on one machine is usually complete at once. Sending the proof before yielding keeps the broker from
    // listing a connection that is dropped meanwhile as a silent external client.
    let sent = match (&first_poll, duplicate.send(&proof)) {
        (_, Ok(sent)) => sent,
        (Poll::Pending, Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
            return Err(error);
        }
        (_, Err(_)) => 0,
    };
    drop(duplicate);
    let mut stream = match first_poll {
        Poll::Ready(connected) => connected?,
        Poll::Pending => connecting.await?,
    };
    stream.write_all(&proof[sent..]).await?;
    Ok(stream)
}

fn issue_proof(
    identity: &ConnectionIdentity,
    addresses: ConnectionAddresses,
    now: ProofTime,
) -> io::Result<Vec<u8>> {
    let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidInput, why);
    let (kind, user) = match identity {
        ConnectionIdentity::Broker => (KIND_BROKER, ""),
        ConnectionIdentity::OwnClient { user: None } => (KIND_OWN_CLIENT, ""),
        ConnectionIdentity::OwnClient { user: Some(user) } => (KIND_USER, user.as_str()),
        ConnectionIdentity::Certificate { .. } => {
            return Err(invalid("only TLS can prove a certificate"));
        }
    };
    let length = u8::try_from(user.len())
        .map_err(|_| invalid("the name of the user has more than 255 bytes"))?;
    let mut proof = [
        &PROOF_MAGIC[..],
        &[kind],
        &now.0.to_be_bytes(),
        &[length],
        user.as_bytes(),
    ]
    .concat();
    let tag = hmac::sign(&KEY, &signed_bytes(&proof, addresses));
    proof.extend_from_slice(tag.as_ref());
    Ok(proof)
}

/// For a server other than a broker: the length of the proof at the start of `bytes`, if it is that of klar itself.
pub fn own_client_proof_bytes(
    bytes: &[u8],
    addresses: [SocketAddr; 2],
    opened_at: ProofTime,
) -> Option<usize> {
    let (identity, length) = verify_proof(bytes, addresses, opened_at)?;
    matches!(identity, ConnectionIdentity::OwnClient { user: None }).then_some(length)
}

/// Checks the proof at the start of `bytes`. Returns the identity and the length of the proof.
pub(crate) fn verify_proof(
    bytes: &[u8],
    addresses: ConnectionAddresses,
    opened_at: ProofTime,
) -> Option<(ConnectionIdentity, usize)> {
    let [_, _, _, _, kind, time @ .., user_bytes] = *bytes.first_chunk::<HEADER_BYTES>()?;
    let (claim, rest) = bytes.split_at_checked(HEADER_BYTES + usize::from(user_bytes))?;
    hmac::verify(
        &KEY,
        &signed_bytes(claim, addresses),
        rest.get(..TAG_BYTES)?,
    )
    .ok()?;
    let user = String::from_utf8_lossy(&claim[HEADER_BYTES..]).into_owned();
    let identity = match kind {
        KIND_BROKER => ConnectionIdentity::Broker,
        _ => ConnectionIdentity::OwnClient {
            user: (kind == KIND_USER).then_some(user),
        },
    };
    (ProofTime(u64::from_be_bytes(time)) >= opened_at)
        .then_some((identity, claim.len() + TAG_BYTES))
}

fn signed_bytes(claim: &[u8], addresses: ConnectionAddresses) -> Vec<u8> {
    // A listener on `::` sees an IPv4 connection as `::ffff:127.0.0.1`.
    let [client, broker] =
        addresses.map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()));
    [format!("{client} {broker} ").as_bytes(), claim].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(client_port: u16, broker_port: u16) -> ConnectionAddresses {
        [client_port, broker_port].map(|port| SocketAddr::from(([127, 0, 0, 1], port)))
    }

    #[test]
    fn a_proof_holds_only_unchanged_on_its_own_connection_and_in_the_run_of_its_broker() {
        let (own, issued) = (addresses(50_000, 9092), ProofTime(7));
        for identity in [
            ConnectionIdentity::Broker,
            ConnectionIdentity::OwnClient { user: None },
            ConnectionIdentity::OwnClient {
                user: Some("zoë".to_owned()),
            },
        ] {
            let proof = issue_proof(&identity, own, issued).unwrap();
            let followed = [&proof[..], b"a request"].concat();
            assert_eq!(
                verify_proof(&followed, own, issued),
                Some((identity, proof.len()))
            );
            assert_eq!(verify_proof(&proof, own, ProofTime(8)), None);
            assert_eq!(verify_proof(&proof, addresses(50_001, 9092), issued), None);
            assert_eq!(verify_proof(&proof, addresses(50_000, 9093), issued), None);
            for at in 0..proof.len() {
                let mut changed = followed.clone();
                changed[at] ^= 1;
                assert_eq!(verify_proof(&changed, own, issued), None, "byte {at}");
                assert_eq!(verify_proof(&proof[..at], own, issued), None, "{at} bytes");
            }
        }
    }
}
