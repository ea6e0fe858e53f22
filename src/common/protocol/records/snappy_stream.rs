//! Snappy as Kafka clients write it: raw (librdkafka, Go) or in xerial frames (Java), distinguished by the first bytes.
//!
//! A frame is decompressed chunk by chunk. A chunk's declared size is trusted only up to snappy's maximum ratio. A raw
//! block cannot be decompressed in parts, so one above the caller's limit is rejected.

use std::io::{self, Read};

use super::codec::OVER_LIMIT;

/// What xerial framing begins with; two version numbers follow.
pub const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];

/// Bytes of the magic and the two version numbers.
const XERIAL_HEADER_BYTES: usize = 16;

/// Most bytes one byte of snappy can stand for: a 3-byte copy makes 64.
const MAX_EXPANSION: usize = 22;

/// Bytes a block may expand to whatever the limit, so that a caller can read the first records of it.
const FREE_BLOCK_BYTES: usize = 4 * 1024 * 1024;

/// Unpacks either form.
pub struct SnappyReader<'a> {
    input: &'a [u8],
    framed: bool,
    max_block_bytes: usize,
    block: Vec<u8>,
    block_position: usize,
}

impl<'a> SnappyReader<'a> {
    pub fn new(input: &'a [u8], limit: usize) -> SnappyReader<'a> {
        let framed =
            input.len() >= XERIAL_HEADER_BYTES && input[..XERIAL_MAGIC.len()] == XERIAL_MAGIC;
        SnappyReader {
            input,
            framed,
            max_block_bytes: limit.max(FREE_BLOCK_BYTES),
            block: Vec::new(),
            block_position: 0,
        }
    }

    /// Cuts the next block off the input; `None` at its end.
    fn next_block(&mut self) -> io::Result<Option<&'a [u8]>> {
        if !self.framed {
            let all = std::mem::take(&mut self.input);
            return Ok((!all.is_empty()).then_some(all));
        }
        // Frames may be concatenated: a header can stand where a chunk length would.
        while self.input.starts_with(&XERIAL_MAGIC) {
            let Some(rest) = self.input.get(XERIAL_HEADER_BYTES..) else {
                return Err(invalid("the snappy frame ends in its header"));
            };
            self.input = rest;
        }
        if self.input.is_empty() {
            return Ok(None);
        }
        let (length, rest) = self
            .input
            .split_first_chunk::<4>()
            .ok_or_else(|| invalid("the snappy frame ends in a length"))?;
        let length = usize::try_from(i32::from_be_bytes(*length))
            .map_err(|_| invalid("a snappy chunk has a negative length"))?;
        let (block, rest) = rest
            .split_at_checked(length)
            .ok_or_else(|| invalid("the snappy frame ends in a chunk"))?;
        self.input = rest;
        Ok(Some(block))
    }

    fn decompress_block(&mut self, block: &[u8]) -> io::Result<()> {
        let declared = snap::raw::decompress_len(block)?;
        let possible = block.len().saturating_mul(MAX_EXPANSION);
        if declared > possible {
            return Err(invalid("a snappy block declares too much"));
        }
        if declared > self.max_block_bytes {
            return Err(OVER_LIMIT.into());
        }
        // Growing by doubling could reserve twice the limit.
        self.block.clear();
        self.block.reserve_exact(declared);
        self.block_position = 0;
        self.block.resize(declared, 0);
        let written = snap::raw::Decoder::new().decompress(block, &mut self.block)?;
        self.block.truncate(written);
        Ok(())
    }
}

impl Read for SnappyReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.block_position == self.block.len() {
            match self.next_block()? {
                Some(block) => self.decompress_block(block)?,
                None => return Ok(0),
            }
        }
        let n = out.len().min(self.block.len() - self.block_position);
        out[..n].copy_from_slice(&self.block[self.block_position..self.block_position + n]);
        self.block_position += n;
        Ok(n)
    }
}

fn invalid(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
