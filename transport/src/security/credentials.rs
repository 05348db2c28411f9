//! The `CredentialsSupplier` trait, which provides a client's credentials and its responses to
//! challenges.

use std::fmt;

/// Supplies a client's credentials to the archive or cluster that it connects to.
pub trait CredentialsSupplier: Send {
    /// Returns the credentials to send with the connect request.
    fn encoded_credentials(&mut self) -> Vec<u8>;

    /// Returns the response to a challenge.
    fn on_challenge(&mut self, encoded_challenge: &[u8]) -> Vec<u8>;
}

impl fmt::Debug for dyn CredentialsSupplier {
    /// Prints only the trait's name, never the credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CredentialsSupplier")
    }
}

/// Supplies fixed credentials, such as `user:password`, and responds to a challenge with no bytes.
impl CredentialsSupplier for Vec<u8> {
    fn encoded_credentials(&mut self) -> Vec<u8> {
        self.clone()
    }

    fn on_challenge(&mut self, _encoded_challenge: &[u8]) -> Vec<u8> {
        Self::new()
    }
}
