//! The TLS session of one client connection, on a socket that never blocks.
//!
//! An idle session holds no buffer of ciphertext. A failed handshake becomes a [`LoginFailure`] that the doctor explains.

use std::io::{self, BufRead as _, IoSlice, Write as _};

use bytes::{Buf as _, BufMut, BytesMut};
use klar_connection::{TlsServer, explain_client_certificate};
use klar_model::LoginFailure;
use rustls::{AlertDescription, ProtocolVersion, ServerConnection};
use tokio::net::TcpStream;

use super::limits::{MAX_LOGIN_BYTES, TLS_READ_BYTES, TLS_WRITE_BYTES};

/// An unencrypted record of TLS 1.2 with the fatal alert `bad_certificate`.
const BAD_CERTIFICATE_ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 42];

/// The state of TLS on one connection.
#[derive(Debug)]
pub struct TlsSession {
    connection: ServerConnection,
    /// Ciphertext that rustls has not taken yet. It takes 4 KiB at a time, which is too little for one system call.
    incoming: BytesMut,
    received_bytes: usize,
}

/// Lets rustls write to a socket.
struct SocketWriter<'a>(&'a TcpStream);

impl io::Write for SocketWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl TlsSession {
    /// Runs the server's side of the handshake. The caller limits its time.
    pub async fn accept(
        socket: &TcpStream,
        server: &TlsServer,
    ) -> Result<TlsSession, LoginFailure> {
        let connection =
            ServerConnection::new(server.config()).map_err(|error| tls_failure(&error))?;
        let mut session = TlsSession {
            connection,
            incoming: BytesMut::new(),
            received_bytes: 0,
        };
        session.connection.set_buffer_limit(Some(TLS_WRITE_BYTES));
        match session.handshake(socket).await {
            Ok(()) => Ok(session),
            Err(error) => {
                let failure = session.explain(&error);
                // The alert tells the client why. It is lost if the socket is full or closed.
                let _ = session.try_send_alert(socket, &failure);
                Err(failure)
            }
        }
    }

    fn try_send_alert(&mut self, socket: &TcpStream, failure: &LoginFailure) -> io::Result<()> {
        let is_tls_1_2 = self.connection.protocol_version() == Some(ProtocolVersion::TLSv1_2);
        if is_tls_1_2 && matches!(failure, LoginFailure::ClientCertificateMissing) {
            // rustls would send `certificate_required`, which only TLS 1.3 has. Nothing is encrypted yet.
            return socket.try_write(&BAD_CERTIFICATE_ALERT).map(drop);
        }
        self.try_flush(socket)
    }

    async fn handshake(&mut self, socket: &TcpStream) -> io::Result<()> {
        while self.connection.is_handshaking() || self.connection.wants_write() {
            let is_writing = self.connection.wants_write();
            let step = if is_writing {
                self.try_flush(socket)
            } else {
                self.try_receive(socket)
            };
            match step {
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Err(_) if is_writing => socket.writable().await?,
                Err(_) => socket.readable().await?,
                Ok(())
                    if self.connection.is_handshaking()
                        && self.received_bytes > MAX_LOGIN_BYTES =>
                {
                    let why = format!("the client sent more than {MAX_LOGIN_BYTES} bytes");
                    return Err(io::Error::other(rustls::Error::General(why)));
                }
                Ok(()) => {}
            }
        }
        Ok(())
    }

    fn explain(&self, error: &io::Error) -> LoginFailure {
        use AlertDescription::*;
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(rustls::Error::AlertReceived(
                alert @ (BadCertificate
                | CertificateExpired
                | CertificateRevoked
                | CertificateUnknown
                | DecryptError
                | UnknownCA
                | UnsupportedCertificate),
            )) => self.certificate_rejection(Some(format!("{alert:?}"))),
            Some(error) => tls_failure(error),
            // The certificate goes out with the choice of the cipher suite.
            None if self.connection.negotiated_cipher_suite().is_some() => {
                self.certificate_rejection(None)
            }
            None => LoginFailure::TlsFailed {
                why: "the client disconnected".to_owned(),
            },
        }
    }

    pub fn certificate_rejection(&self, alert: Option<String>) -> LoginFailure {
        let server_name = self.connection.server_name().map(str::to_owned);
        LoginFailure::CertificateRejected { alert, server_name }
    }

    /// The client's verified certificate, in DER.
    pub fn client_certificate(&self) -> Option<&[u8]> {
        Some(self.connection.peer_certificates()?.first()?)
    }

    /// Whether a read can make progress without the socket.
    pub fn has_buffered_input(&self) -> bool {
        !self.incoming.is_empty() || !self.connection.wants_read()
    }

    /// Decrypts as much as has arrived and fits. Returns 0 at the end of the stream.
    pub fn try_read(&mut self, socket: &TcpStream, buffer: &mut impl BufMut) -> io::Result<usize> {
        let mut read = 0;
        while buffer.has_remaining_mut() {
            let mut reader = self.connection.reader();
            let step = match reader.fill_buf() {
                Ok([]) => break,
                Ok(plaintext) => {
                    let length = plaintext.len().min(buffer.remaining_mut());
                    buffer.put_slice(&plaintext[..length]);
                    reader.consume(length);
                    read += length;
                    Ok(())
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.try_receive(socket),
                Err(error) => Err(error),
            };
            match step {
                Ok(()) => {}
                // Frames carry their length, so a missing `close_notify` hides no truncation.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && read > 0 => break,
                Err(error) => return Err(error),
            }
        }
        Ok(read)
    }

    /// Passes some ciphertext to rustls.
    fn try_receive(&mut self, socket: &TcpStream) -> io::Result<()> {
        if self.incoming.is_empty() {
            let mut received = BytesMut::with_capacity(TLS_READ_BYTES);
            if socket.try_read_buf(&mut received)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.incoming = received;
        }
        let taken = self.connection.read_tls(&mut &self.incoming[..])?;
        if taken == 0 {
            // The client has sent `close_notify`.
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.received_bytes = self.received_bytes.saturating_add(taken);
        self.incoming.advance(taken);
        if self.incoming.is_empty() {
            self.incoming = BytesMut::new();
        }
        self.connection
            .process_new_packets()
            .map_err(io::Error::other)?;
        Ok(())
    }

    /// Encrypts the start of `parts` and returns its length. Ciphertext that the socket does not take waits for
    /// [`TlsSession::try_flush`].
    pub fn try_write(&mut self, socket: &TcpStream, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.try_flush(socket)?;
        let taken = self.connection.writer().write_vectored(parts)?;
        match self.try_flush(socket) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            _ => Ok(taken),
        }
    }

    pub fn try_flush(&mut self, socket: &TcpStream) -> io::Result<()> {
        while self.connection.wants_write() {
            if self.connection.write_tls(&mut SocketWriter(socket))? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    /// Announces an orderly close, if the socket has space for it.
    pub fn close(&mut self, socket: &TcpStream) {
        self.connection.send_close_notify();
        let _ = self.try_flush(socket);
    }
}

fn tls_failure(error: &rustls::Error) -> LoginFailure {
    match error {
        rustls::Error::NoCertificatesPresented => LoginFailure::ClientCertificateMissing,
        rustls::Error::InvalidCertificate(why) => LoginFailure::ClientCertificateRejected {
            why: explain_client_certificate(error).unwrap_or_else(|| why.to_string()),
        },
        rustls::Error::General(why) => LoginFailure::TlsFailed { why: why.clone() },
        other => LoginFailure::TlsFailed {
            why: other.to_string(),
        },
    }
}
