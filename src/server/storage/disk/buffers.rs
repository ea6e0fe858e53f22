//! Reusable buffers for reads from files.
//!
//! A fresh megabyte costs more in page faults than the read into it. A buffer comes back when the last
//! slice of its bytes is dropped, whichever thread drops it; a channel carries it, so nothing is locked.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use bytes::Bytes;

/// Buffers kept for the next read.
const MAX_POOLED_BUFFERS: usize = 8;
/// The read sizes that use pooled buffers. Smaller ones are not worth it, and larger ones would hold too much memory.
const POOLED_SIZES: std::ops::RangeInclusive<usize> = 32 * 1024..=2 * 1024 * 1024;

/// Buffers for one disk.
#[derive(Debug)]
pub struct BufferPool {
    sender: SyncSender<Vec<u8>>,
    receiver: Receiver<Vec<u8>>,
}

/// A read buffer that returns to its pool on drop, if it has one.
#[derive(Debug)]
pub struct PooledBuffer {
    bytes: Vec<u8>,
    /// Bytes of it that hold what was read.
    filled: usize,
    return_to: Option<SyncSender<Vec<u8>>>,
}

impl Default for BufferPool {
    fn default() -> BufferPool {
        let (sender, receiver) = sync_channel(MAX_POOLED_BUFFERS);
        BufferPool { sender, receiver }
    }
}

impl BufferPool {
    /// A buffer of at least `len` bytes, whose contents do not matter.
    pub fn take(&self, len: usize) -> PooledBuffer {
        let pooled = POOLED_SIZES.contains(&len);
        let mut bytes = if pooled {
            self.receiver.try_recv().unwrap_or_default()
        } else {
            Vec::new()
        };
        if bytes.len() < len {
            bytes = vec![0; len];
        }
        PooledBuffer {
            bytes,
            filled: 0,
            return_to: pooled.then(|| self.sender.clone()),
        }
    }
}

impl PooledBuffer {
    /// The whole buffer, to read into.
    pub fn as_mut_slice(&mut self) -> &mut [u8] {
        &mut self.bytes
    }

    /// Its first `filled` bytes, shared; the buffer goes back when nobody holds them any more.
    pub fn into_bytes(mut self, filled: usize) -> Bytes {
        self.filled = filled.min(self.bytes.len());
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[..self.filled]
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        if let Some(back) = &self.return_to {
            // If the pool is full or dropped, the buffer is freed.
            let _ = back.try_send(std::mem::take(&mut self.bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_comes_back_only_when_its_last_slice_is_gone() {
        let buffers = BufferPool::default();
        let mut first = buffers.take(64 * 1024);
        first.as_mut_slice()[..3].copy_from_slice(b"abc");
        let shared = first.into_bytes(3);
        let slice = shared.slice(1..);
        drop(shared);
        let mut second = buffers.take(64 * 1024);
        second.as_mut_slice()[..3].copy_from_slice(b"xyz");
        assert_eq!(&slice[..], b"bc", "still held, so not lent again");
        drop(slice);
        let third = buffers.take(40 * 1024);
        assert_eq!(&third.bytes[..3], b"abc", "lent again");
    }

    #[test]
    fn no_more_are_kept_than_allowed() {
        let buffers = BufferPool::default();
        let many: Vec<_> = (0..3 * MAX_POOLED_BUFFERS)
            .map(|_| buffers.take(1 << 16))
            .collect();
        drop(many);
        assert_eq!(buffers.receiver.try_iter().count(), MAX_POOLED_BUFFERS);
        drop(buffers.take(1 << 24));
        drop(buffers.take(16));
        assert_eq!(buffers.receiver.try_iter().count(), 0);
    }
}
