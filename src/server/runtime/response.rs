//! Writes a response's parts to its socket.
//!
//! One vectored write takes the whole response when the socket has room. A slow reader gets it in several writes, and
//! is disconnected when it reads nothing for [`WRITE_STALL_TIMEOUT`]. Parts are never copied.

use std::io::{self, IoSlice};

use bytes::{Buf, Bytes};
use tokio::time::timeout;

use super::limits::{MAX_WRITE_PARTS, WRITE_STALL_TIMEOUT, YIELD_AFTER_BYTES};
use super::transport::Transport;

/// The unwritten parts of one frame.
#[derive(Debug)]
pub struct FrameWriter {
    parts: Vec<Bytes>,
    /// The first part not wholly written.
    next: usize,
}

impl FrameWriter {
    pub fn new(parts: Vec<Bytes>) -> FrameWriter {
        let mut response = FrameWriter { parts, next: 0 };
        response.skip_empty();
        response
    }

    /// Writes everything, waiting for the socket as needed.
    ///
    /// # Errors
    /// The socket's errors, and `TimedOut` when the client reads nothing for too long.
    pub async fn write_to(mut self, stream: &Transport) -> io::Result<usize> {
        let written = match self.try_write(stream) {
            Ok(written) => written,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            Err(error) => return Err(error),
        };
        if self.is_done() && stream.try_flush().is_ok() {
            return Ok(written);
        }
        // The slow path is boxed, so that the task of an idle connection stays small.
        Box::pin(self.write_rest(stream, written)).await
    }

    async fn write_rest(mut self, stream: &Transport, mut written: usize) -> io::Result<usize> {
        let mut bytes_since_yield = written;
        while !self.is_done() {
            match self.try_write(stream) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(taken) => {
                    written += taken;
                    bytes_since_yield += taken;
                    if bytes_since_yield >= YIELD_AFTER_BYTES && !self.is_done() {
                        bytes_since_yield = 0;
                        tokio::task::yield_now().await;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    bytes_since_yield = 0;
                    timeout(WRITE_STALL_TIMEOUT, stream.writable()).await??;
                }
                Err(error) => return Err(error),
            }
        }
        loop {
            match stream.try_flush() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    timeout(WRITE_STALL_TIMEOUT, stream.writable()).await??;
                }
                flushed => return flushed.map(|()| written),
            }
        }
    }

    fn is_done(&self) -> bool {
        self.next == self.parts.len()
    }

    fn try_write(&mut self, stream: &Transport) -> io::Result<usize> {
        if self.is_done() {
            return Ok(0);
        }
        let mut slices = [IoSlice::new(&[]); MAX_WRITE_PARTS];
        let mut used = 0;
        for (slice, part) in slices.iter_mut().zip(&self.parts[self.next..]) {
            *slice = IoSlice::new(part);
            used += 1;
        }
        let taken = stream.try_write_vectored(&slices[..used])?;
        self.advance(taken);
        Ok(taken)
    }

    fn advance(&mut self, mut taken: usize) {
        while taken > 0 {
            let part = &mut self.parts[self.next];
            if taken < part.len() {
                part.advance(taken);
                return;
            }
            taken -= part.len();
            *part = Bytes::new();
            self.next += 1;
        }
        self.skip_empty();
    }

    fn skip_empty(&mut self) {
        while self.next < self.parts.len() && self.parts[self.next].is_empty() {
            self.next += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn a_response_larger_than_the_socket_arrives_whole_and_in_order() {
        let (mut reader, writer) = Transport::pair().await;
        let parts: Vec<Bytes> = (0..300u32)
            .map(|part| Bytes::from(vec![part as u8; (part as usize * 137) % 90_000]))
            .collect();
        let expected = parts.concat();
        let mut got = vec![0; expected.len()];
        let (written, read) = tokio::join!(
            FrameWriter::new(parts).write_to(&writer),
            reader.read_exact(&mut got)
        );
        assert_eq!(written.unwrap(), expected.len());
        read.unwrap();
        assert!(got == expected);
    }

    #[test]
    fn empty_parts_are_never_offered_to_the_socket() {
        let mut response =
            FrameWriter::new(vec![Bytes::new(), Bytes::from_static(b"ab"), Bytes::new()]);
        assert_eq!(response.next, 1);
        response.advance(1);
        assert!(!response.is_done());
        response.advance(1);
        assert!(response.is_done());
    }
}
