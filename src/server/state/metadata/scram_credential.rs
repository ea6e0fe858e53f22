//! What the metadata log keeps of a SCRAM password.

use std::fmt;

/// One user's credential for one mechanism (RFC 5802). The salt and the keys are empty in a record of a klar that kept only the
/// iterations, and nobody can log in with such a credential.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoredScramCredential {
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: i32,
}

/// The keys would let a reader test guesses of the password (invariant A2).
impl fmt::Debug for StoredScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}
