//! The states through which an agent adds a publication, subscription or counter without blocking.
//! The archive and the cluster share them. They are not part of the documented API.

use super::{error::ClientError, pending::Pending};

/// A resource that has been requested once, and is kept after the driver has added it.
#[derive(Debug)]
pub enum Adding<T> {
    /// The driver has not responded yet.
    Pending(Pending<T>),
    /// The resource is ready to use.
    Added(T),
}

impl<T> Adding<T> {
    /// Polls for the driver's response. Takes `self` by value because a failed request cannot be
    /// polled again.
    ///
    /// # Errors
    /// The request's error from the driver or the client conductor, or `ClientError::Closed` if the
    /// client is closed.
    pub fn poll(mut self) -> Result<Self, ClientError> {
        self.poll_mut()?;
        Ok(self)
    }

    /// Polls for the driver's response, and returns the resource if it is ready.
    ///
    /// # Errors
    /// The request's error from the driver or the client conductor, or `ClientError::Closed` if the
    /// client is closed. Discard `self` after an error.
    pub fn poll_mut(&mut self) -> Result<Option<&mut T>, ClientError> {
        if let Self::Pending(pending) = self
            && let Some(added) = pending.poll()?
        {
            *self = Self::Added(added);
        }
        Ok(match self {
            Self::Pending(_) => None,
            Self::Added(added) => Some(added),
        })
    }
}

/// A request for a resource that is sent again whenever the response is a temporary error, such as
/// while the driver is still closing an earlier publication on the channel.
///
/// An error in sending the request is returned even if it is temporary. The request then remains
/// unsent, so the caller may either give up or carry on polling.
#[derive(Debug)]
pub struct RetriedRequest<T>(Option<Pending<T>>);

impl<T> RetriedRequest<T> {
    /// Creates a request that has yet to be sent.
    pub const fn unsent() -> Self {
        Self(None)
    }

    /// Returns whether the request has been sent, and does not need to be sent again.
    pub const fn is_sent(&self) -> bool {
        self.0.is_some()
    }

    /// Takes one step: sends the request with `send` if it is unsent, and otherwise polls for the
    /// response. Returns the resource once, when the driver has added it.
    ///
    /// # Errors
    /// Any error from `send`, and a response that is a permanent error.
    pub fn poll<E: From<ClientError>>(
        &mut self,
        send: impl FnOnce() -> Result<Pending<T>, E>,
    ) -> Result<Option<T>, E> {
        if self.is_sent() {
            return Ok(self.poll_response()?);
        }
        self.send(send)?;
        Ok(None)
    }

    /// Sends the request with `send`, unless it is already sent.
    ///
    /// # Errors
    /// Any error from `send`.
    pub fn send<E>(&mut self, send: impl FnOnce() -> Result<Pending<T>, E>) -> Result<(), E> {
        if !self.is_sent() {
            self.0 = Some(send()?);
        }
        Ok(())
    }

    /// Returns the resource once, when the driver has added it. A temporary error makes the request
    /// unsent again.
    ///
    /// # Errors
    /// A response that is a permanent error.
    pub fn poll_response(&mut self) -> Result<Option<T>, ClientError> {
        match self.0.as_mut().map_or(Ok(None), Pending::poll) {
            Err(error) if error.is_temporary() => {
                self.0 = None;
                Ok(None)
            }
            polled => polled,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Adding, ClientError, Pending, RetriedRequest};
    use crate::command::ErrorCode;

    fn must_not_send() -> Result<Pending<i32>, ClientError> {
        panic!("the request was sent while a response was outstanding")
    }

    #[test]
    fn a_request_is_sent_again_in_the_poll_after_a_temporary_error() {
        let mut request = RetriedRequest::unsent();
        let (reply, first) = Pending::new(1, None);
        assert!(matches!(
            request.poll(|| Ok::<_, ClientError>(first)),
            Ok(None)
        ));
        assert!(matches!(request.poll(must_not_send), Ok(None)));
        let code = ErrorCode::ResourceTemporarilyUnavailable;
        reply.fail(ClientError::registration(1, code, b"still closing"));
        assert!(matches!(request.poll(must_not_send), Ok(None)));

        // The poll that sends the request does not see the response, even if it has arrived.
        let (reply, second) = Pending::new(2, None);
        reply.done(7);
        assert!(matches!(
            request.poll(|| Ok::<_, ClientError>(second)),
            Ok(None)
        ));
        assert!(matches!(request.poll(must_not_send), Ok(Some(7))));
    }

    #[test]
    fn errors_in_sending_and_permanent_errors_are_returned() {
        let mut request = RetriedRequest::unsent();
        let polled = request.poll(|| Err(ClientError::Busy { capacity: 1 }));
        assert!(matches!(polled, Err(ClientError::Busy { .. })));
        assert!(!request.is_sent());

        let (reply, pending) = Pending::new(1, None);
        assert!(request.send(|| Ok::<_, ClientError>(pending)).is_ok());
        reply.fail(ClientError::Reentrant);
        let polled = request.poll(must_not_send);
        assert!(matches!(polled, Err(ClientError::Reentrant)));
    }

    #[test]
    fn an_added_resource_is_kept() {
        let (reply, pending) = Pending::<i32>::new(1, None);
        let mut adding = Adding::Pending(pending);
        assert!(matches!(adding.poll_mut(), Ok(None)));
        reply.done(7);
        assert!(matches!(adding.poll_mut(), Ok(Some(&mut 7))));
        assert!(matches!(adding.poll(), Ok(Adding::Added(7))));
    }
}
