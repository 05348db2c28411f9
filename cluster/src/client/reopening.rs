//! Opens a new session for an exactly-once client whose session has ended.

use taranis_runtime::clock::Now;

use super::{
    connect::Connect,
    error::ClusterError,
    event::Reconnection,
    opener::{Failure, Opener, may_pass},
    session::ClusterSession,
};

/// These auto traits belong to the released interface.
const _: () = {
    use std::panic::{RefUnwindSafe, UnwindSafe};
    const fn has_auto_traits<T: Send + Sync + UnwindSafe + RefUnwindSafe>() {}
    has_auto_traits::<super::Requester>();
};

/// The attempts to replace a closed session, and the report on them.
#[derive(Debug, Default)]
pub(crate) struct Reopening {
    opener: Opener,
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
        if !self.opener.is_connecting() && session.aeron.is_closed() {
            return Err(ClusterError::Closed { why });
        }
        if self.opener.is_due(now) {
            let context = session.context().clone();
            let mut connect = Connect::with_learned(context, &session.endpoints, now)?;
            connect.credentials = session.credentials.get().take();
            self.opener.begin(connect, now);
            return Ok(false);
        }
        match self.opener.poll(&session.aeron, now) {
            Ok(new) => Ok(new.map(|new| self.replace(session, new, why)).is_some()),
            Err(Failure { error, credentials }) => {
                *session.credentials.get() = credentials;
                may_pass(&error).then_some(false).ok_or(error)
            }
        }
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
