//! Splits a socket's bytes into frames.
//!
//! Memory grows with what was received, never with what was declared. An idle connection owns no buffer. A foreign
//! protocol is recognized at its fourth byte. The reader looks no further into a request than its API key, and not at
//! all into the responses of other brokers.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use klar_model::{CloseReason, ForeignProtocol};
use tokio::time::Instant;

use super::budget::{BudgetLease, FrameBudget};
use super::foreign_protocols::foreign_protocol;
use super::limits::*;
use super::slot::{ConnectionSlot, SlotReadiness};
use super::transport::Transport;

/// API key of Produce, the one API whose requests may be as long as the broker's setting says.
const PRODUCE: i16 = 0;
/// Bytes of the length before each frame.
const PREFIX_BYTES: usize = 4;

/// The buffer, budget and limits that all connections of a broker share for reading.
#[derive(Debug)]
pub struct FrameReadContext {
    scratch: RefCell<Box<[u8]>>,
    budget: Rc<FrameBudget>,
    /// `socket.request.max.bytes`, or the limit for responses from another broker.
    max_bytes: usize,
    kind: FrameKind,
}

/// The kind of frames to expect, which decides what their first bytes may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FrameKind {
    /// Requests from any client. A foreign protocol is recognized, and a long frame must be a Produce.
    Requests,
    /// Responses from another broker.
    Responses,
}

/// Why a connection's frames ended.
#[derive(Debug, thiserror::Error)]
pub enum FrameReadError {
    /// The client closed between two frames, or the broker wants the connection closed.
    #[error("the client closed the connection")]
    Closed,
    #[error("the client closed the connection in the middle of a request of {declared} bytes")]
    ClosedMidFrame { declared: usize },
    #[error("{}", CloseReason::ForeignProtocol(*.0))]
    ForeignProtocol(ForeignProtocol),
    #[error("it declared a request of {declared} bytes, the limit is {limit}")]
    TooLong { declared: i64, limit: usize },
    #[error("it stalled in a request of {declared} bytes for {} s", FRAME_STALL_TIMEOUT.as_secs())]
    Stalled { declared: usize },
    #[error("it sent a request of {declared} bytes too slowly while others waited for memory")]
    TooSlow { declared: usize },
    #[error("no memory became available for a request of {declared} bytes within {} s", BUDGET_TIMEOUT.as_secs())]
    NoMemory { declared: usize },
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl FrameReadError {
    /// True when the client did nothing wrong.
    pub fn is_benign(&self) -> bool {
        matches!(
            self,
            FrameReadError::Closed | FrameReadError::ClosedMidFrame { .. } | FrameReadError::Io(_)
        )
    }
}

/// One connection's read state between frames.
#[derive(Debug, Default)]
pub struct FrameReader {
    /// Bytes received beyond the last returned frame.
    read_ahead: Bytes,
    partial: Option<Box<PartialFrame>>,
    /// The size of the longest frame that this client has actually sent.
    max_frame_seen: usize,
    /// The recent frame size: that of the last frame or half the previous value, whichever is larger.
    recent_frame_bytes: usize,
    /// Whether the first four bytes have been checked.
    protocol_checked: bool,
    /// The client has yet to log in, so its frames must be small.
    pub needs_login: bool,
    /// How long the last frame took from its first read to its last.
    last_read_us: u32,
}

/// A frame that is partly received.
#[derive(Debug)]
struct PartialFrame {
    buffer: BytesMut,
    declared: usize,
    kind: FrameKind,
    lease: BudgetLease,
    rate: ReceiveRate,
    begun_at: Instant,
}

/// A frame's receive rate: the bytes received at two instants, the older at least a window ago.
#[derive(Debug)]
struct ReceiveRate {
    older: (Instant, usize),
    newer: (Instant, usize),
}

impl FrameReadContext {
    /// For the requests of clients and other brokers.
    pub fn new(request_max_bytes: usize) -> FrameReadContext {
        FrameReadContext::with_budget(
            FrameKind::Requests,
            request_max_bytes,
            FrameBudget::new(FRAMES_BUDGET_BYTES),
        )
    }

    /// For responses from other brokers, with a separate budget so that clients cannot starve replication.
    pub fn for_responses() -> FrameReadContext {
        let budget = FrameBudget::new(FRAMES_BUDGET_BYTES);
        FrameReadContext::with_budget(FrameKind::Responses, MAX_PEER_RESPONSE_BYTES, budget)
    }

    fn with_budget(kind: FrameKind, max_bytes: usize, budget: Rc<FrameBudget>) -> FrameReadContext {
        FrameReadContext {
            scratch: RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice()),
            budget,
            max_bytes,
            kind,
        }
    }
}

impl FrameReader {
    /// The next frame without its length prefix. Cancel-safe: what was received stays here.
    pub async fn next(
        &mut self,
        stream: &Transport,
        slot: &ConnectionSlot,
        read_context: &FrameReadContext,
    ) -> Result<Bytes, FrameReadError> {
        if let Some(put_back) = self
            .partial
            .take_if(|frame| frame.buffer.len() == frame.declared)
        {
            return Ok(put_back.buffer.freeze());
        }
        loop {
            if let Some(frame) = self.take_buffered_frame(read_context)? {
                return Ok(frame);
            }
            if self.partial.is_some() {
                // Boxed, so that the task of an idle connection stays small.
                return Box::pin(self.finish_partial(stream, slot, read_context)).await;
            }
            match slot.readable_or_closed(stream).await? {
                SlotReadiness::Closing => return Err(FrameReadError::Closed),
                SlotReadiness::Readable => {}
            }
            if let Some(frame) = self.receive(stream, read_context)? {
                return Ok(frame);
            }
        }
    }

    /// Makes [`FrameReader::next`] return the frame that it has just returned once more. Until then, the frame counts
    /// against the budget again.
    pub fn put_back(&mut self, frame: Bytes, read_context: &FrameReadContext) {
        let mut partial = PartialFrame::begin(frame.len(), frame.into(), read_context);
        if partial.declared > UNBUDGETED_FRAME_BYTES {
            // A frame that needed the budget has just released as much.
            partial.lease.try_grow_to(partial.declared);
        }
        self.partial = Some(partial);
    }

    /// Reads once through the shared buffer. The common case, one whole frame in one read, is one copy.
    fn receive(
        &mut self,
        stream: &Transport,
        read_context: &FrameReadContext,
    ) -> Result<Option<Bytes>, FrameReadError> {
        let mut scratch = read_context.scratch.borrow_mut();
        // When frames are long, read only a little through this buffer; the rest goes directly to the frame's own.
        let capacity = if self.recent_frame_bytes > SCRATCH_BYTES {
            LONG_FRAME_HEAD_BYTES
        } else {
            SCRATCH_BYTES
        };
        let received = match stream.try_read(&mut scratch[..capacity]) {
            Ok(0) if self.read_ahead.is_empty() => return Err(FrameReadError::Closed),
            Ok(0) => return Err(FrameReadError::ClosedMidFrame { declared: 0 }),
            Ok(received) => received,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let chunk = &scratch[..received];
        if self.read_ahead.is_empty() && chunk.len() >= PREFIX_BYTES {
            let declared = self.declared_length(chunk, read_context)?;
            if chunk.len() == PREFIX_BYTES + declared {
                self.record_frame_size(declared);
                return Ok(Some(Bytes::copy_from_slice(&chunk[PREFIX_BYTES..])));
            }
        }
        if self.read_ahead.is_empty() {
            self.read_ahead = Bytes::copy_from_slice(chunk);
        } else {
            let mut joined = BytesMut::with_capacity(self.read_ahead.len() + chunk.len());
            joined.extend_from_slice(&self.read_ahead);
            joined.extend_from_slice(chunk);
            self.read_ahead = joined.freeze();
        }
        Ok(None)
    }

    /// Takes a whole frame from what was read ahead, or starts a partial one with it.
    fn take_buffered_frame(
        &mut self,
        read_context: &FrameReadContext,
    ) -> Result<Option<Bytes>, FrameReadError> {
        if self.read_ahead.len() < PREFIX_BYTES {
            return Ok(None);
        }
        let declared = self.declared_length(&self.read_ahead.clone(), read_context)?;
        self.read_ahead.advance(PREFIX_BYTES);
        if self.read_ahead.len() >= declared {
            // Copied, so that a small frame kept for long does not keep its neighbours.
            let frame = Bytes::copy_from_slice(&self.read_ahead[..declared]);
            self.read_ahead.advance(declared);
            if self.read_ahead.is_empty() {
                self.read_ahead = Bytes::new();
            }
            self.record_frame_size(declared);
            return Ok(Some(frame));
        }
        let begun = std::mem::take(&mut self.read_ahead);
        self.partial = Some(PartialFrame::begin(
            declared,
            BytesMut::from(&begun[..]),
            read_context,
        ));
        Ok(None)
    }

    /// The length that a frame declares, if it is allowed.
    fn declared_length(
        &mut self,
        bytes: &[u8],
        read_context: &FrameReadContext,
    ) -> Result<usize, FrameReadError> {
        let prefix = [bytes[0], bytes[1], bytes[2], bytes[3]];
        if !self.protocol_checked && read_context.kind == FrameKind::Requests {
            if let Some(protocol) = foreign_protocol(prefix) {
                return Err(FrameReadError::ForeignProtocol(protocol));
            }
            self.protocol_checked = true;
        }
        let declared = i32::from_be_bytes(prefix);
        let mut limit = read_context.max_bytes;
        if self.needs_login {
            limit = limit.min(MAX_LOGIN_BYTES);
        }
        match usize::try_from(declared) {
            Ok(length) if length <= limit => Ok(length),
            _ => Err(FrameReadError::TooLong {
                declared: i64::from(declared),
                limit,
            }),
        }
    }

    /// Receives the rest of the partial frame directly into its own buffer.
    async fn finish_partial(
        &mut self,
        stream: &Transport,
        slot: &ConnectionSlot,
        read_context: &FrameReadContext,
    ) -> Result<Bytes, FrameReadError> {
        let max_frame_seen = self.max_frame_seen;
        let partial = self.partial.as_mut().expect("called with a partial frame");
        while partial.buffer.len() < partial.declared {
            partial.grow_buffer(max_frame_seen).await?;
            match partial.receive(stream) {
                Ok(0) => {
                    return Err(FrameReadError::ClosedMidFrame {
                        declared: partial.declared,
                    });
                }
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    partial.wait(stream, slot, &read_context.budget).await?;
                }
                Err(error) => return Err(error.into()),
            }
        }
        let partial = self
            .partial
            .take()
            .expect("the partial frame is still there");
        self.record_frame_size(partial.declared);
        let read_us = partial.begun_at.elapsed().as_micros();
        self.last_read_us = u32::try_from(read_us).unwrap_or(u32::MAX);
        Ok(partial.buffer.freeze())
    }

    /// How long the last frame took to arrive, in microseconds. It is 0 if one read brought it.
    pub fn last_read_us(&self) -> u64 {
        u64::from(self.last_read_us)
    }

    fn record_frame_size(&mut self, bytes: usize) {
        self.last_read_us = 0;
        self.max_frame_seen = self.max_frame_seen.max(bytes);
        self.recent_frame_bytes = bytes.max(self.recent_frame_bytes / 2);
    }
}

impl PartialFrame {
    fn begin(
        declared: usize,
        buffer: BytesMut,
        read_context: &FrameReadContext,
    ) -> Box<PartialFrame> {
        Box::new(PartialFrame {
            declared,
            kind: read_context.kind,
            lease: BudgetLease::empty(&read_context.budget),
            rate: ReceiveRate::begin(buffer.len()),
            begun_at: Instant::now(),
            buffer,
        })
    }

    /// Grows a full buffer to four times what has arrived, or to the longest frame that this client has sent, but never
    /// beyond the declared length.
    async fn grow_buffer(&mut self, max_frame_seen: usize) -> Result<(), FrameReadError> {
        let received = self.buffer.len();
        if received < self.buffer.capacity() {
            return Ok(());
        }
        self.check_api()?;
        let unproven = received.saturating_mul(4).max(UNBUDGETED_FRAME_BYTES);
        let target = self.declared.min(unproven.max(max_frame_seen));
        let granted =
            target <= UNBUDGETED_FRAME_BYTES || self.lease.grow_to(target, BUDGET_TIMEOUT).await;
        if !granted {
            return Err(FrameReadError::NoMemory {
                declared: self.declared,
            });
        }
        // Time spent waiting for memory does not count against the client.
        self.rate = ReceiveRate::begin(received);
        let mut larger = BytesMut::with_capacity(target);
        larger.extend_from_slice(&self.buffer);
        self.buffer = larger;
        Ok(())
    }

    /// Refuses a long frame whose API has only short ones.
    fn check_api(&self) -> Result<(), FrameReadError> {
        let short = self.declared <= MAX_UNCHECKED_FRAME_BYTES || self.buffer.len() < 2;
        if short || self.kind == FrameKind::Responses {
            return Ok(());
        }
        let api = i16::from_be_bytes([self.buffer[0], self.buffer[1]]);
        if api == PRODUCE || self.declared <= MAX_NON_PRODUCE_FRAME_BYTES {
            return Ok(());
        }
        Err(FrameReadError::TooLong {
            declared: i64::try_from(self.declared).unwrap_or(i64::MAX),
            limit: MAX_NON_PRODUCE_FRAME_BYTES,
        })
    }

    fn receive(&mut self, stream: &Transport) -> io::Result<usize> {
        let capacity =
            (self.buffer.capacity() - self.buffer.len()).min(self.declared - self.buffer.len());
        stream.try_read_buf(&mut (&mut self.buffer).limit(capacity))
    }

    /// Waits for more bytes, unless the client sends nothing, or too little while others need memory.
    async fn wait(
        &mut self,
        stream: &Transport,
        slot: &ConnectionSlot,
        budget: &FrameBudget,
    ) -> Result<(), FrameReadError> {
        let declared = self.declared;
        let deadline = Instant::now() + FRAME_STALL_TIMEOUT;
        loop {
            if self.is_slow() && budget.is_under_pressure() {
                return Err(FrameReadError::TooSlow { declared });
            }
            tokio::select! {
                ready = slot.readable_or_closed(stream) => return match ready? {
                    SlotReadiness::Readable => Ok(()),
                    SlotReadiness::Closing => Err(FrameReadError::Closed),
                },
                () = tokio::time::sleep_until(deadline) => {
                    return Err(FrameReadError::Stalled { declared });
                }
                () = budget.wait_for_pressure() => {}
                () = tokio::time::sleep(RATE_WINDOW), if budget.is_under_pressure() => {}
            }
        }
    }

    /// Whether the frame holds memory and arrives too slowly to keep it while others wait.
    fn is_slow(&mut self) -> bool {
        let held = self.lease.bytes() as u64;
        let needed = MIN_FRAME_BYTES_PER_S.max(held / MAX_FILL_TIME_S);
        held > 0
            && self
                .rate
                .is_below(needed, Instant::now(), self.buffer.len())
    }
}

impl ReceiveRate {
    fn begin(received: usize) -> ReceiveRate {
        let now = (Instant::now(), received);
        ReceiveRate {
            older: now,
            newer: now,
        }
    }

    /// Whether fewer than `needed` bytes per second arrived recently. It is always false in the first window.
    fn is_below(&mut self, needed: u64, now: Instant, received: usize) -> bool {
        if now - self.newer.0 >= RATE_WINDOW {
            self.older = self.newer;
            self.newer = (now, received);
        }
        let (since, before) = self.older;
        let expected = u128::from(needed) * (now - since).as_millis() / 1000;
        now - since >= RATE_WINDOW && ((received - before) as u128) < expected
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::AsyncWriteExt as _;

    use super::*;

    /// Kafka's default of `socket.request.max.bytes`.
    const REQUEST_MAX_BYTES: usize = 104_857_600;

    fn framed(body: &[u8]) -> Vec<u8> {
        let mut bytes = (body.len() as u32).to_be_bytes().to_vec();
        bytes.extend_from_slice(body);
        bytes
    }

    /// A Produce body of `len` bytes that differ.
    fn body(len: usize) -> Vec<u8> {
        let mut body: Vec<u8> = (0..len).map(|at| (at * 31 % 251) as u8).collect();
        body[..2].fill(0);
        body
    }

    /// Sends `bytes` in pieces of `step`, reads until an error, returns the frames and the error.
    async fn read_all(
        bytes: Vec<u8>,
        step: usize,
        read_context: &FrameReadContext,
    ) -> (Vec<Bytes>, FrameReadError) {
        let (mut client, server) = Transport::pair().await;
        let sending = async move {
            for piece in bytes.chunks(step) {
                // A refused client's socket may be closed already.
                if client.write_all(piece).await.is_err() {
                    break;
                }
                tokio::task::yield_now().await;
            }
        };
        let reading = async {
            let slot = ConnectionSlot::default();
            let mut reader = FrameReader::default();
            let mut frames = Vec::new();
            loop {
                match reader.next(&server, &slot, read_context).await {
                    Ok(frame) => frames.push(frame),
                    Err(error) => return (frames, error),
                }
            }
        };
        let ((), read) = tokio::join!(sending, reading);
        read
    }

    #[tokio::test]
    async fn frames_of_all_sizes_arrive_whole_however_they_are_split() {
        let bodies: Vec<Vec<u8>> = [8, 9, 70_000, 12, 300_000, 8, 65_532, 65_536, 2_000_000]
            .map(body)
            .into();
        let bytes: Vec<u8> = bodies.iter().flat_map(|body| framed(body)).collect();
        for step in [7_919, 65_540, 1_000_000, bytes.len()] {
            let read_context = FrameReadContext::new(REQUEST_MAX_BYTES);
            let (frames, end) = read_all(bytes.clone(), step, &read_context).await;
            assert!(matches!(end, FrameReadError::Closed), "{end}");
            assert!(frames.iter().eq(bodies.iter()), "step {step}");
        }
    }

    #[tokio::test]
    async fn a_frame_that_is_put_back_comes_first_and_counts_against_the_budget() {
        let budget = FrameBudget::new(30_000);
        let context = FrameReadContext::with_budget(
            FrameKind::Requests,
            REQUEST_MAX_BYTES,
            Rc::clone(&budget),
        );
        let (mut client, server) = Transport::pair().await;
        let bodies = [20_000, 8].map(body);
        let bytes = [framed(&bodies[0]), framed(&bodies[1])].concat();
        client.write_all(&bytes).await.unwrap();
        let (slot, mut reader) = (ConnectionSlot::default(), FrameReader::default());
        let first = reader.next(&server, &slot, &context).await.unwrap();
        reader.put_back(first, &context);
        assert!(!BudgetLease::empty(&budget).try_grow_to(20_000));
        for expected in bodies {
            assert_eq!(
                reader.next(&server, &slot, &context).await.unwrap(),
                expected
            );
        }
        assert!(BudgetLease::empty(&budget).try_grow_to(30_000));
    }

    #[tokio::test]
    async fn a_frame_byte_by_byte_is_still_one_frame() {
        let read_context = FrameReadContext::new(REQUEST_MAX_BYTES);
        let (frames, _) = read_all(framed(&body(40)), 1, &read_context).await;
        assert_eq!(frames, [body(40)]);
    }

    #[tokio::test]
    async fn foreign_protocols_and_long_frames_are_refused_at_their_fourth_byte() {
        let read_context = FrameReadContext::new(1_000_000);
        let cases: [(&[u8], &str); 4] = [
            (b"GET ", "HTTP"),
            (&[0x16, 3, 1, 2], "TLS"),
            (&[0, 0x10, 0, 0], "1048576 bytes, the limit is 1000000"),
            (&[0xff, 0xff, 0xff, 0xff], "-1 bytes"),
        ];
        for (bytes, expected) in cases {
            let (frames, error) = read_all(bytes.to_vec(), 4, &read_context).await;
            assert!(frames.is_empty());
            assert!(error.to_string().contains(expected), "{error}");
            assert!(!error.is_benign());
        }
    }

    #[tokio::test]
    async fn a_long_frame_of_an_api_with_short_ones_is_refused_once_its_header_is_there() {
        let read_context = FrameReadContext::new(REQUEST_MAX_BYTES);
        let mut bytes = (MAX_NON_PRODUCE_FRAME_BYTES as u32 + 1)
            .to_be_bytes()
            .to_vec();
        bytes.extend_from_slice(&[0, 3, 0, 12, 0, 0, 0, 1]);
        let (_, error) = read_all(bytes, 12, &read_context).await;
        assert!(matches!(error, FrameReadError::TooLong { .. }), "{error}");
    }

    #[tokio::test]
    async fn a_response_may_be_long_and_begin_with_any_number() {
        let read_context = FrameReadContext::for_responses();
        let long = vec![3; MAX_NON_PRODUCE_FRAME_BYTES + 1];
        let mut bytes = framed(&long);
        // In a request this length would be taken for a foreign protocol.
        bytes.extend_from_slice(b"GET ");
        let (frames, end) = read_all(bytes, 1_000_000, &read_context).await;
        assert_eq!(frames, [long]);
        assert!(matches!(end, FrameReadError::TooLong { .. }), "{end}");
    }

    #[tokio::test]
    async fn what_is_only_declared_is_not_allocated() {
        let (mut client, server) = Transport::pair().await;
        let read_context = FrameReadContext::new(REQUEST_MAX_BYTES);
        let slot = ConnectionSlot::default();
        let mut reader = FrameReader::default();
        let mut bytes = (REQUEST_MAX_BYTES as u32).to_be_bytes().to_vec();
        bytes.extend_from_slice(&body(20_000));
        client.write_all(&bytes).await.unwrap();
        let waited = tokio::time::timeout(
            Duration::from_millis(50),
            reader.next(&server, &slot, &read_context),
        );
        assert!(waited.await.is_err(), "the rest never comes");
        let partial = reader.partial.as_ref().unwrap();
        assert_eq!(partial.buffer.len(), 20_000);
        assert!(partial.buffer.capacity() <= 4 * 20_000);
        assert!(partial.lease.bytes() >= partial.buffer.capacity());
    }

    #[test]
    fn a_frame_that_came_quickly_once_is_slow_a_window_after_it_stalled() {
        let mut pace = ReceiveRate::begin(0);
        let begun = pace.older.0;
        let at = |ms: u64| begun + Duration::from_millis(ms);
        let received = 17 << 20;
        assert!(!pace.is_below(MIN_FRAME_BYTES_PER_S, at(900), received));
        assert!(!pace.is_below(MIN_FRAME_BYTES_PER_S, at(1_100), received));
        assert!(!pace.is_below(MIN_FRAME_BYTES_PER_S, at(1_900), received + 1));
        assert!(pace.is_below(MIN_FRAME_BYTES_PER_S, at(2_200), received + 2));
        // A frame that keeps arriving is not slow.
        let mut pace = ReceiveRate::begin(0);
        let begun = pace.older.0;
        for tenth in 0..100 {
            let now = begun + Duration::from_millis(100 * tenth);
            assert!(!pace.is_below(MIN_FRAME_BYTES_PER_S, now, 7_000 * tenth as usize));
        }
    }

    /// Three clients send the beginning of a long frame and then a byte now and then.
    #[tokio::test]
    async fn clients_that_hold_memory_and_stall_give_way_to_one_that_sends() {
        let read_context = FrameReadContext::with_budget(
            FrameKind::Requests,
            REQUEST_MAX_BYTES,
            FrameBudget::new(1_000_000),
        );
        let stall = async || {
            let (mut client, server) = Transport::pair().await;
            let mut begin = (10_000_000u32).to_be_bytes().to_vec();
            begin.extend_from_slice(&body(200_000));
            client.write_all(&begin).await.unwrap();
            let trickle = async {
                loop {
                    tokio::time::sleep(Duration::from_millis(200)).await;
                    let _ = client.write_all(&[0]).await;
                }
            };
            let slot = ConnectionSlot::default();
            let mut reader = FrameReader::default();
            tokio::select! {
                () = trickle => {}
                read = reader.next(&server, &slot, &read_context) => {
                    let error = read.expect_err("it never comes whole");
                    assert!(matches!(error, FrameReadError::TooSlow { .. }), "{error}");
                    drop(reader);
                    std::future::pending::<()>().await;
                }
            }
        };
        let honest = async {
            let budget = &read_context.budget;
            while !budget.is_under_pressure() && BudgetLease::empty(budget).try_grow_to(300_000) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            read_all(framed(&body(500_000)), 50_000, &read_context).await
        };
        tokio::select! {
            _ = async { tokio::join!(stall(), stall(), stall()) } => unreachable!("they never end"),
            read = tokio::time::timeout(klar_testing::TIMEOUT, honest) => {
                let (frames, _) = read.expect("the stalled clients give way");
                assert_eq!(frames.len(), 1);
            }
        }
    }

    #[test]
    fn an_idle_reader_is_small() {
        assert!(size_of::<FrameReader>() <= 64);
    }
}
