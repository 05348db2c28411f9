//! Helpers with which applications modify a channel URI, for example to set its initial position or
//! session id (05 §5.2).

use super::{error::UriError, grammar::ChannelUri, keys};
use crate::frame::limits::{FRAME_ALIGNMENT, is_term_length};

/// Methods with which applications modify a channel.
impl ChannelUri {
    /// Sets `init-term-id`, `term-id`, `term-offset` and `term-length` so that a publication starts
    /// at `position`.
    ///
    /// # Errors
    /// Returns [`UriError::Position`] if `position` is negative or not a multiple of 32, and
    /// [`UriError::TermLength`] unless `term_length` is a power of two from 64 KiB to 1 GiB.
    pub fn set_initial_position(
        &mut self,
        position: i64,
        initial_term_id: i32,
        term_length: i32,
    ) -> Result<(), UriError> {
        if position < 0 || position & i64::from(FRAME_ALIGNMENT.wrapping_sub(1)) != 0 {
            return Err(UriError::Position { position });
        }
        if !is_term_length(term_length) {
            return Err(UriError::TermLength {
                rule: "term length is a power of 2 from 65536 to 1073741824",
                length: u64::try_from(term_length).unwrap_or(0),
            });
        }
        // Term ids wrap around, so only the low 32 bits of the term count are added.
        let count = (position >> term_length.trailing_zeros()) as i32;
        let offset = position & i64::from(term_length.wrapping_sub(1));
        self.put(keys::INIT_TERM_ID, &initial_term_id.to_string())?;
        self.put(
            keys::TERM_ID,
            &initial_term_id.wrapping_add(count).to_string(),
        )?;
        self.put(keys::TERM_OFFSET, &offset.to_string())?;
        self.put(keys::TERM_LENGTH, &term_length.to_string())?;
        Ok(())
    }

    /// Sets `session-id`.
    ///
    /// # Errors
    /// Never fails in practice, because a number is always a valid parameter value.
    pub fn set_session_id(&mut self, session_id: i32) -> Result<(), UriError> {
        self.put(keys::SESSION_ID, &session_id.to_string())
            .map(drop)
    }

    /// Replaces port 0 in `endpoint` with the port of `resolved`. If there is no `endpoint`, sets
    /// it to `resolved`.
    ///
    /// # Errors
    /// Returns [`UriError::Host`] if `resolved` has no port or port 0.
    pub fn replace_endpoint_wildcard_port(&mut self, resolved: &str) -> Result<(), UriError> {
        let (_, port) = resolved
            .rsplit_once(':')
            .filter(|(_, port)| *port != "0")
            .ok_or_else(|| UriError::host(keys::ENDPOINT, resolved))?;
        let endpoint = match self.get(keys::ENDPOINT) {
            None => resolved.to_owned(),
            Some(endpoint) => match endpoint.strip_suffix(":0") {
                Some(host) => format!("{host}:{port}"),
                None => return Ok(()),
            },
        };
        self.put(keys::ENDPOINT, &endpoint).map(drop)
    }

    /// Returns a destination URI that has only this channel's media and interface, and `endpoint`.
    ///
    /// # Errors
    /// Returns [`UriError::Unwritable`] if `endpoint` cannot be represented in a URI.
    pub fn destination(&self, endpoint: &str) -> Result<Self, UriError> {
        let mut destination = Self::new(self.media());
        destination.put(keys::ENDPOINT, endpoint)?;
        if let Some(interface) = self.get(keys::INTERFACE) {
            destination.put(keys::INTERFACE, interface)?;
        }
        Ok(destination)
    }
}
