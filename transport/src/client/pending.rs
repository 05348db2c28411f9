//! The result of an asynchronous request (`Pending`), which the caller polls until the driver's
//! response arrives.

use std::sync::{Arc, Weak};

use crossbeam_channel::{Receiver, Sender, TryRecvError, bounded};

use super::{alarm::ConductorWaker, conductor, error::ClientError};

/// A request that awaits the driver's response. Poll it once per duty cycle until it completes.
///
/// Dropping it abandons the request. A publication, subscription or counter that arrives afterwards
/// is removed from the driver.
///
/// A response arrives only while the client conductor runs. The conductor fails the request after
/// the driver timeout. A caller that owns its thread may block in [`Pending::wait`].
#[derive(Debug)]
#[must_use = "dropping a `Pending` abandons the request"]
pub struct Pending<T> {
    registration_id: i64,
    answer: Receiver<Result<T, ClientError>>,
    /// Wakes the conductor's thread when the driver has sent events. The reference is weak, so that
    /// an abandoned `Pending` does not keep the CnC file mapped.
    alarm: Weak<ConductorWaker>,
}

impl<T> Pending<T> {
    pub(super) fn new(
        registration_id: i64,
        alarm: Option<&Arc<ConductorWaker>>,
    ) -> (Reply<T>, Self) {
        let (reply, answer) = bounded(1);
        (
            Reply(reply),
            Self {
                registration_id,
                answer,
                alarm: alarm.map(Arc::downgrade).unwrap_or_default(),
            },
        )
    }

    /// Returns the id of the request, which is also the registration id of the resource it creates.
    pub fn registration_id(&self) -> i64 {
        self.registration_id
    }

    /// Returns the response if it has arrived. The response is returned only once.
    ///
    /// # Errors
    /// The error from the driver or the conductor. [`ClientError::Closed`] if the client is closed
    /// or the response was already returned.
    pub fn poll(&mut self) -> Result<Option<T>, ClientError> {
        match self.answer.try_recv() {
            Ok(answer) => answer.map(Some),
            Err(TryRecvError::Empty) => {
                if let Some(alarm) = self.alarm.upgrade() {
                    alarm.wake_if_new_events();
                }
                Ok(None)
            }
            Err(TryRecvError::Disconnected) => Err(ClientError::Closed),
        }
    }

    /// Blocks until the response arrives, calling `crank` between polls. `crank` should run a duty
    /// cycle of the conductor and of any other agents on this thread, or sleep if the conductor has
    /// its own thread. Never call this from an agent.
    ///
    /// # Errors
    /// As [`Self::poll`], and any error from `crank`. [`ClientError::Reentrant`] if called from one
    /// of the client's handlers, where the response could never arrive.
    pub fn wait(
        mut self,
        mut crank: impl FnMut() -> Result<(), ClientError>,
    ) -> Result<T, ClientError> {
        if conductor::is_in_duty_cycle() {
            return Err(ClientError::Reentrant);
        }
        loop {
            if let Some(answer) = self.poll()? {
                return Ok(answer);
            }
            crank()?;
        }
    }
}

/// The conductor's end of a [`Pending`], through which it sends the response.
#[derive(Debug)]
pub(crate) struct Reply<T>(Sender<Result<T, ClientError>>);

impl<T> Reply<T> {
    /// Sends the response. If the `Pending` is gone, the response is dropped, which releases any
    /// resource in it.
    pub(super) fn done(self, answer: T) {
        // The channel has capacity for the one response, so this fails only if the `Pending` is
        // gone.
        let _ = self.0.try_send(Ok(answer));
    }

    pub(super) fn fail(self, error: ClientError) {
        let _ = self.0.try_send(Err(error));
    }
}
