//! Why a connection did not open, as a helpful message.

use std::io;

use klar_inspect::Failure;

/// What dialing ran into. It travels inside an [`io::Error`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", failure.sentence())]
pub struct Trouble {
    pub failure: Failure,
    /// Trying again does not help: a wrong password, a certificate that is not trusted.
    pub is_final: bool,
}

impl From<Trouble> for io::Error {
    fn from(trouble: Trouble) -> io::Error {
        io::Error::other(trouble)
    }
}

/// The trouble inside an error of [`Access::dial`](super::Access::dial).
pub fn failure(error: &io::Error) -> Option<&Trouble> {
    error.get_ref()?.downcast_ref()
}
