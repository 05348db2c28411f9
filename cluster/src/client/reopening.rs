//! Opens a new session for an exactly-once client whose session has ended.

use std::sync::PoisonError;

use taranis_runtime::clock::Now;

use super::{
    connect::Connect,
    error::ClusterError,
    event::Reconnection,
    non_blocking::{PAUSE_NS, may_pass},
    session::ClusterSession,
};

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

/// These auto traits belong to the released interface.
const _: () = {
    use std::panic::{RefUnwindSafe, UnwindSafe};
    const fn has_auto_traits<T: Send + Sync + UnwindSafe + RefUnwindSafe>() {}
    has_auto_traits::<super::Requester>();
};

/// The attempts to replace a closed session, and the report on them.
#[derive(Debug, Default)]
pub(crate) struct Reopening {
    connect: Unshared<Option<Box<Connect>>>,
    pause_until_ns: Option<i64>,
    /// The report on a lost session, until the leader has said what was lost with it.
    unsettled: Option<Reconnection>,
    /// The report that the application has yet to take.
    pub(super) settled: Option<Reconnection>,
}

impl Reopening {
    /// Advances the replacement of `session`, which has ended for the reason `why`. Returns whether
    /// `session` is the new one.
    ///
    /// # Errors
    /// Fails if the Aeron client is closed, or if the cluster refuses the session for good.
    pub(super) fn poll(
        &mut self,
        session: &mut ClusterSession,
        why: &'static str,
        now: Now,
    ) -> Result<bool, ClusterError> {
        let polled = match self.connect.get() {
            Some(connect) => connect.poll(&session.aeron, now),
            None if session.aeron.is_closed() => return Err(ClusterError::Closed { why }),
            None if self.pause_until_ns > Some(now.mono_ns) => Ok(None),
            None => return self.begin(session, now).map(|()| false),
        };
        match polled {
            Ok(None) => Ok(false),
            Ok(Some(new)) => {
                *self.connect.get() = None;
                self.replace(session, new, why);
                Ok(true)
            }
            Err(error) => {
                let failed = self.connect.get().take();
                *session.credentials.get() = failed.and_then(|it| it.credentials);
                self.pause_until_ns = Some(now.mono_ns.saturating_add(PAUSE_NS));
                may_pass(&error).then_some(false).ok_or(error)
            }
        }
    }

    fn begin(&mut self, session: &mut ClusterSession, now: Now) -> Result<(), ClusterError> {
        let context = session.context().clone();
        let mut connect = Connect::with_learned(context, &session.endpoints, now)?;
        connect.credentials = session.credentials.get().take();
        *self.connect.get() = Some(Box::new(connect));
        // A service may close each session at once.
        self.pause_until_ns = Some(now.mono_ns.saturating_add(PAUSE_NS));
        Ok(())
    }

    fn replace(&mut self, session: &mut ClusterSession, new: ClusterSession, why: &str) {
        let old = std::mem::replace(session, new);
        let report = self.unsettled.get_or_insert_with(|| Reconnection {
            why: why.to_owned(),
            old_session_id: old.cluster_session_id(),
            new_session_id: -1,
            offered: 0,
            resends_request: false,
        });
        report.new_session_id = session.cluster_session_id();
        report.offered += old.offered;
        session.numbering = old.numbering;
        if let Some(numbering) = &mut session.numbering {
            numbering.on_session_lost();
        }
    }

    /// Completes the report on a lost session, now that the new one is bound.
    pub(super) fn on_bound(&mut self, has_lost: bool) {
        let Some(mut report) = self.unsettled.take() else {
            return;
        };
        if has_lost {
            tracing::warn!("{report}");
        } else {
            report.offered = 0;
            tracing::info!("{report}");
        }
        if let Some(earlier) = self.settled.take() {
            report.old_session_id = earlier.old_session_id;
            report.offered += earlier.offered;
        }
        self.settled = Some(report);
    }
}
