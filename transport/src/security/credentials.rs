//! The `CredentialsSupplier` trait, which provides a client's credentials and its responses to
//! challenges.

use std::fmt;

/// Gives a client's credentials to the archive or cluster that it connects to.
pub trait CredentialsSupplier: Send {
    /// What is shown with the connect request.
    fn encoded_credentials(&mut self) -> Vec<u8>;

    /// The answer to a challenge.
    fn on_challenge(&mut self, encoded_challenge: &[u8]) -> Vec<u8>;
}

impl fmt::Debug for dyn CredentialsSupplier {
    /// Says nothing of what it gives.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CredentialsSupplier")
    }
}

/// The same each time, such as `user:password`; a challenge gets an empty answer.
impl CredentialsSupplier for Vec<u8> {
    fn encoded_credentials(&mut self) -> Vec<u8> {
        self.clone()
    }

    fn on_challenge(&mut self, _encoded_challenge: &[u8]) -> Vec<u8> {
        Self::new()
    }
}
