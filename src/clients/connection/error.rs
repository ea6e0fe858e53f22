//! The error for a connection that failed to open, with a helpful message.

use std::io;

use klar_model::Failure;

/// Why connecting to a broker failed. It is carried inside an [`io::Error`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", failure.sentence())]
pub struct DialError {
    pub failure: Failure,
    /// Retrying does not help, as with a wrong password or an untrusted certificate.
    pub is_final: bool,
}

impl From<DialError> for io::Error {
    fn from(error: DialError) -> io::Error {
        io::Error::other(error)
    }
}

/// Extracts the [`DialError`] from an error of [`ClusterAccess::dial`](super::ClusterAccess::dial).
pub fn dial_error(error: &io::Error) -> Option<&DialError> {
    error.get_ref()?.downcast_ref()
}
