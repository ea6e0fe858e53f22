//! The five compression codecs: their names and numbers, compression, and streaming decompression.
//!
//! Decompression holds only a decoder's window; the caller decides when to stop.

use std::fmt;
use std::io::{self, Read, Write};

use super::lz4_frame::Lz4FrameReader;
use super::snappy_stream::SnappyReader;

/// How the records of a batch are compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum CompressionCodec {
    #[default]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// Largest window a zstd frame may ask for, as a power of two: the 128 MiB of level 22. The decoder reserves the window
/// at once, but uses only as much of it as it has decompressed, so the caller's limit bounds the memory in use.
const MAX_ZSTD_WINDOW_LOG: u32 = 27;

/// The kind of error with which a decoder refuses a block that is larger than its caller's limit.
pub(super) const OVER_LIMIT: io::ErrorKind = io::ErrorKind::FileTooLarge;

/// Bytes per xerial snappy chunk this writer makes, as snappy-java does.
const SNAPPY_CHUNK_BYTES: usize = 32 * 1024;

impl CompressionCodec {
    /// Every codec, in the order of its number on the wire.
    pub const ALL: [CompressionCodec; 5] = [
        CompressionCodec::None,
        CompressionCodec::Gzip,
        CompressionCodec::Snappy,
        CompressionCodec::Lz4,
        CompressionCodec::Zstd,
    ];

    /// Kafka's name for it in `compression.type`.
    pub fn name(self) -> &'static str {
        ["none", "gzip", "snappy", "lz4", "zstd"][self as usize]
    }

    /// Reads Kafka's name.
    pub fn parse(name: &str) -> Option<CompressionCodec> {
        CompressionCodec::ALL
            .into_iter()
            .find(|codec| codec.name() == name)
    }

    /// The number that batch attributes carry in their low three bits.
    pub fn bits(self) -> i16 {
        self as i16
    }

    pub(super) fn from_bits(bits: i16) -> Option<CompressionCodec> {
        CompressionCodec::ALL
            .get(usize::try_from(bits).ok()?)
            .copied()
    }

    /// An upper bound on the decompressed size; `None` if the bytes do not begin like this codec's output. It looks at
    /// only a few bytes.
    pub(super) fn max_decompressed_size(self, compressed: &[u8]) -> Option<usize> {
        const GZIP_MAGIC: [u8; 3] = [0x1f, 0x8b, 8];
        let (has_magic, expansion) = match self {
            CompressionCodec::None => (true, 1),
            // Deflate spends two bits on 258 bytes.
            CompressionCodec::Gzip => (compressed.starts_with(&GZIP_MAGIC), 1_032),
            CompressionCodec::Snappy
                if !compressed.starts_with(&super::snappy_stream::XERIAL_MAGIC) =>
            {
                // A raw block says first how long it is, and a byte of it stands for 22 at most.
                let declared = snap::raw::decompress_len(compressed).ok()?;
                return (declared > 0).then(|| declared.min(compressed.len().saturating_mul(22)));
            }
            CompressionCodec::Snappy => (true, 22),
            CompressionCodec::Lz4 => (compressed.starts_with(&super::lz4_frame::MAGIC), 255),
            // A block of 4 bytes repeats one byte 128 KiB times.
            CompressionCodec::Zstd => (is_zstd(compressed), 32 * 1024),
        };
        has_magic.then(|| compressed.len().saturating_mul(expansion))
    }

    /// A reader of the decompressed bytes, for a caller that stops after `limit` of them.
    pub(super) fn decompress<'a>(
        self,
        compressed: &'a [u8],
        limit: usize,
    ) -> io::Result<Box<dyn Read + 'a>> {
        Ok(match self {
            CompressionCodec::None => Box::new(compressed),
            CompressionCodec::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(compressed)),
            CompressionCodec::Snappy => Box::new(SnappyReader::new(compressed, limit)),
            CompressionCodec::Lz4 => Box::new(Lz4FrameReader::new(compressed)?),
            CompressionCodec::Zstd => {
                let mut decoder = zstd::stream::read::Decoder::with_buffer(compressed)?;
                decoder.window_log_max(MAX_ZSTD_WINDOW_LOG)?;
                Box::new(decoder)
            }
        })
    }

    /// Compresses `plain`, appending to `out`.
    pub(super) fn compress(self, plain: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        self.compress_with_level(None, plain, out)
    }

    /// Compresses `plain` at a level, appending to `out`. Snappy and lz4 ignore the level.
    pub(super) fn compress_with_level(
        self,
        level: Option<i32>,
        plain: &[u8],
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        match self {
            CompressionCodec::None => out.extend_from_slice(plain),
            CompressionCodec::Gzip => {
                let level = level.and_then(|level| u32::try_from(level).ok());
                let level = level.map_or_else(Default::default, flate2::Compression::new);
                let mut encoder = flate2::write::GzEncoder::new(&mut *out, level);
                encoder.write_all(plain)?;
                encoder.finish()?;
            }
            CompressionCodec::Snappy => compress_xerial_snappy(plain, out)?,
            CompressionCodec::Lz4 => {
                let frame = lz4_flex::frame::FrameInfo::new()
                    .block_size(lz4_flex::frame::BlockSize::Max64KB)
                    .block_mode(lz4_flex::frame::BlockMode::Independent);
                let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(frame, &mut *out);
                encoder.write_all(plain)?;
                encoder.finish().map_err(io::Error::other)?;
            }
            CompressionCodec::Zstd => match level {
                None => zstd::stream::copy_encode(plain, &mut *out, 0)?,
                // Bulk compression knows the size, so even high levels need no larger window than that.
                Some(level) => out.extend_from_slice(&zstd::bulk::compress(plain, level)?),
            },
        }
        Ok(())
    }
}

/// Whether these bytes begin with a zstd frame or with one that decoders skip (RFC 8878, 3.1).
fn is_zstd(compressed: &[u8]) -> bool {
    let Some(magic) = compressed.first_chunk::<4>() else {
        return false;
    };
    matches!(
        u32::from_le_bytes(*magic),
        0xfd2f_b528 | 0x184d_2a50..=0x184d_2a5f
    )
}

/// Writes the framing that the Java client reads and writes (raw snappy has none).
fn compress_xerial_snappy(plain: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.extend_from_slice(&super::snappy_stream::XERIAL_MAGIC);
    out.extend_from_slice(&1i32.to_be_bytes());
    out.extend_from_slice(&1i32.to_be_bytes());
    let mut encoder = snap::raw::Encoder::new();
    for chunk in plain.chunks(SNAPPY_CHUNK_BYTES) {
        let compressed = encoder.compress_vec(chunk).map_err(io::Error::other)?;
        out.extend_from_slice(&(compressed.len() as i32).to_be_bytes());
        out.extend_from_slice(&compressed);
    }
    Ok(())
}

impl fmt::Display for CompressionCodec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
