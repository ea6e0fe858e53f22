//! Recognizes the protocol of a client that came to the wrong port, from the first four bytes it sent.
//!
//! Only a connection's very first bytes are checked; later ones are always lengths.

use klar_model::ForeignProtocol::{self, Http, Http2, Ssh, Tls};

/// The first bytes of other protocols.
const FOREIGN_PREFIXES: &[(&[u8], ForeignProtocol)] = &[
    (b"GET ", Http),
    (b"POST", Http),
    (b"HEAD", Http),
    (b"PUT ", Http),
    (b"DELE", Http),
    (b"OPTI", Http),
    (b"PATC", Http),
    (b"CONN", Http),
    (b"TRAC", Http),
    (b"PRI ", Http2),
    (b"SSH-", Ssh),
    (&[0x16, 0x03, 0x00], Tls),
    (&[0x16, 0x03, 0x01], Tls),
    (&[0x16, 0x03, 0x02], Tls),
    (&[0x16, 0x03, 0x03], Tls),
    (&[0x16, 0x03, 0x04], Tls),
];

/// The protocol that begins with these four bytes; `None` if they may be the length of a Kafka request.
pub fn foreign_protocol(first: [u8; 4]) -> Option<ForeignProtocol> {
    FOREIGN_PREFIXES
        .iter()
        .find(|(prefix, _)| first.starts_with(prefix))
        .map(|(_, protocol)| *protocol)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_protocols_are_recognized_and_lengths_are_not() {
        assert_eq!(foreign_protocol(*b"GET "), Some(Http));
        assert_eq!(foreign_protocol(*b"PRI "), Some(Http2));
        assert_eq!(foreign_protocol([0x16, 0x03, 0x01, 0x02]), Some(Tls));
        assert_eq!(foreign_protocol([0, 0, 0, 35]), None);
        assert_eq!(foreign_protocol([0x06, 0x40, 0, 0]), None);
    }
}
