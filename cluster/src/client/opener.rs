//! The repeated attempts to open a session, which every client that reconnects makes in this way.

use std::sync::PoisonError;

use taranis_runtime::clock::Now;
use taranis_transport::{client::Aeron, security::CredentialsSupplier};

use super::{
    connect::{Connect, SESSION_LIMIT},
    error::ClusterError,
    session::ClusterSession,
};

/// The pause after a failed attempt, and the least time between the starts of two attempts.
const PAUSE_NS: i64 = 250_000_000;

/// A value that is reached only through `&mut self`, so that its owner stays `Sync` and unwind
/// safe although a credentials supplier is neither.
#[derive(Debug, Default)]
#[expect(clippy::disallowed_types, reason = "the mutex is never locked")]
pub(crate) struct Unshared<T>(std::sync::Mutex<T>);

impl<T> Unshared<T> {
    pub(super) fn get(&mut self) -> &mut T {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The attempt in progress, or the pause before the next one.
#[derive(Debug, Default)]
pub(super) struct Opener {
    connect: Unshared<Option<Box<Connect>>>,
    pause_until_ns: Option<i64>,
}

/// The end of an attempt that has opened no session.
pub(super) struct Failure {
    pub(super) error: ClusterError,
    pub(super) credentials: Option<Box<dyn CredentialsSupplier>>,
}

impl Opener {
    pub(super) fn is_connecting(&mut self) -> bool {
        self.connect.get().is_some()
    }

    /// Returns whether the next attempt may begin.
    pub(super) fn is_due(&mut self, now: Now) -> bool {
        !self.is_connecting() && self.pause_until_ns <= Some(now.mono_ns)
    }

    pub(super) fn begin(&mut self, connect: Connect, now: Now) {
        *self.connect.get() = Some(Box::new(connect));
        // A service may close each session at once.
        self.pause_until_ns = Some(now.mono_ns.saturating_add(PAUSE_NS));
    }

    /// Advances the attempt, if there is one, and returns the session once it is open.
    pub(super) fn poll(
        &mut self,
        aeron: &Aeron,
        now: Now,
    ) -> Result<Option<ClusterSession>, Failure> {
        let attempt = self.connect.get();
        match attempt.as_mut().map_or(Ok(None), |it| it.poll(aeron, now)) {
            Ok(session) => Ok(session.inspect(|_| *attempt = None)),
            Err(error) => {
                let credentials = attempt.take().and_then(|it| it.credentials);
                self.pause_until_ns = Some(now.mono_ns.saturating_add(PAUSE_NS));
                Err(Failure { error, credentials })
            }
        }
    }
}

/// Returns whether a failure to connect can end without a change to the client's settings.
pub(super) fn may_pass(error: &ClusterError) -> bool {
    match error {
        ClusterError::Timeout { .. } => true,
        ClusterError::Refused { detail } => detail == SESSION_LIMIT,
        ClusterError::Client(error) => error.is_fatal() || error.is_temporary(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::ClusterContext;

    #[test]
    fn a_session_that_is_closed_at_once_is_replaced_only_after_a_pause() {
        let at = |mono_ns| Now {
            mono_ns,
            epoch_ns: 0,
        };
        let mut opener = Opener::default();
        assert!(opener.is_due(at(0)));
        let context = ClusterContext::new("0=localhost:9002");
        opener.begin(Connect::new(context, at(0)).unwrap(), at(0));
        assert!(!opener.is_due(at(PAUSE_NS)));
        *opener.connect.get() = None;
        assert!(!opener.is_due(at(PAUSE_NS - 1)));
        assert!(opener.is_due(at(PAUSE_NS)));
    }
}
