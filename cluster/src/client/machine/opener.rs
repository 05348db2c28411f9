//! The repeated attempts to open a session.

use std::sync::PoisonError;

use taranis_runtime::clock::Now;
use taranis_transport::client::{Aeron, ClientError};

use crate::{
    archive_ops::login::Credentials,
    client::{
        connect::{Connect, SESSION_LIMIT},
        context::ClusterContext,
        endpoints::Endpoints,
        error::ClusterError,
        session::ClusterSession,
    },
};

/// The pause after a failed attempt, and the least time between the starts of two attempts.
const PAUSE_NS: i64 = 250_000_000;

/// A value that is reached only through `&mut self`, so that its owner stays `Sync` and unwind
/// safe although a credentials supplier is neither.
#[derive(Debug, Default)]
#[expect(clippy::disallowed_types, reason = "the mutex is never locked")]
pub(crate) struct Unshared<T>(std::sync::Mutex<T>);

impl<T> Unshared<T> {
    pub(crate) fn get(&mut self) -> &mut T {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The attempt in progress, or the pause before the next one.
#[derive(Debug, Default)]
pub(super) struct Opener {
    credentials: Unshared<Option<Credentials>>,
    connect: Unshared<Option<Box<Connect>>>,
    pause_until_ns: Option<i64>,
    /// Why the last attempt has failed.
    failure: Unshared<Option<ClusterError>>,
}

impl Opener {
    pub(super) fn set_credentials(&mut self, credentials: Credentials) {
        *self.credentials.get() = Some(credentials);
    }

    pub(super) fn take_failure(&mut self) -> Option<ClusterError> {
        self.failure.get().take()
    }

    /// Returns the cluster's reason, if it has refused the last attempt.
    pub(super) fn refusal(&mut self) -> Option<&str> {
        match self.failure.get() {
            Some(ClusterError::Refused { detail }) => Some(detail),
            _ => None,
        }
    }

    /// Returns the step at which the last attempt has timed out, or else that of the one in progress.
    pub(super) fn waiting_for(&mut self) -> Option<&'static str> {
        match self.failure.get() {
            Some(ClusterError::Timeout { waiting_for, .. }) => Some(*waiting_for),
            _ => self.connect.get().as_ref().map(|it| it.waiting_for()),
        }
    }

    /// Begins or advances an attempt, and returns the session once it is open. The `old` session
    /// provides the endpoints and the cluster identity that it has learned, and its credentials if there are no others.
    ///
    /// # Errors
    /// Returns only the failures that a further attempt would meet again.
    pub(super) fn poll(
        &mut self,
        aeron: &Aeron,
        context: &ClusterContext,
        mut old: Option<&mut ClusterSession>,
        now: Now,
    ) -> Result<Option<ClusterSession>, ClusterError> {
        if self.is_due(now) && !aeron.is_closed() {
            let none = Endpoints::default();
            let learned = old.as_ref().map_or(&none, |it| it.endpoints());
            let identity = old.as_ref().and_then(|it| it.cluster_identity());
            let mut connect = Connect::with_learned(context.clone(), learned, identity, now)?;
            let given = self.credentials.get().as_ref().map(Credentials::supplier);
            connect.credentials = given.or_else(|| old.as_mut()?.take_credentials());
            self.begin(connect, now);
        }
        let attempt = self.connect.get();
        let error = match attempt.as_mut().map_or(Ok(None), |it| it.poll(aeron, now)) {
            Ok(session) => {
                return Ok(session.inspect(|_| (*attempt, *self.failure.get()) = (None, None)));
            }
            Err(error) => error,
        };
        if matches!(error, ClusterError::Timeout { .. })
            && attempt.as_mut().is_some_and(|it| it.prolong(now))
        {
            *self.failure.get() = Some(error);
            return Ok(None);
        }
        let credentials = attempt.take().and_then(|it| it.credentials);
        self.pause_until_ns = Some(now.mono_ns.saturating_add(PAUSE_NS));
        let is_absent = old.is_some() && error.is_unknown_host();
        if let Some(old) = old {
            old.keep_credentials(credentials);
        }
        if !is_absent && !may_pass(&error) {
            return Err(error);
        }
        *self.failure.get() = Some(error);
        Ok(None)
    }

    /// Returns whether the next attempt may begin.
    fn is_due(&mut self, now: Now) -> bool {
        let is_paused = self.pause_until_ns.is_some_and(|it| now.mono_ns < it);
        self.connect.get().is_none() && !is_paused
    }

    fn begin(&mut self, connect: Connect, now: Now) {
        *self.connect.get() = Some(Box::new(connect));
        // A service may close each session at once.
        self.pause_until_ns = Some(now.mono_ns.saturating_add(PAUSE_NS));
    }
}

/// Returns whether a failure to connect can end without a change to the client's settings.
fn may_pass(error: &ClusterError) -> bool {
    match error {
        ClusterError::Timeout { .. } | ClusterError::Client(ClientError::NoResponse { .. }) => true,
        ClusterError::Refused { detail } => detail == SESSION_LIMIT,
        ClusterError::Client(error) => error.is_fatal() || error.is_temporary(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
