//! The compression types that forms offer.

use klar_model::Compression;

/// Compressions in the order they are offered.
pub const COMPRESSIONS: &[(Compression, &str)] = &[
    (Compression::None, "none"),
    (Compression::Gzip, "gzip"),
    (Compression::Snappy, "snappy"),
    (Compression::Lz4, "lz4"),
    (Compression::Zstd, "zstd"),
];
