//! What a client tells its application about the sessions that it has replaced.

use crate::{
    client::{egress::Egress, event::Reconnection, session::ClusterSession},
    consensus::codecs::EventCode,
};

#[derive(Debug, Default)]
pub(super) struct Reports {
    /// The reason that the cluster gave when it closed the current session.
    close_detail: Option<String>,
    /// The report on a lost session, until it is known what was lost with it.
    unsettled: Option<Reconnection>,
    /// The report that the application has yet to take.
    settled: Option<Reconnection>,
}

impl Reports {
    #[inline]
    pub(super) fn on_egress(&mut self, egress: Egress<'_>) {
        if let Egress::Session { code, detail, .. } = egress
            && code == EventCode::Closed
        {
            self.close_detail = Some(detail.to_owned());
        }
    }

    pub(super) fn on_replaced(
        &mut self,
        old: &ClusterSession,
        new: &ClusterSession,
        why: &str,
        resends_request: bool,
    ) {
        let detail = self.close_detail.take();
        let report = self.unsettled.get_or_insert_with(|| Reconnection {
            why: detail.map_or_else(|| why.to_owned(), |detail| format!("{why}: {detail}")),
            old_session_id: old.cluster_session_id(),
            new_session_id: -1,
            offered: 0,
            resends_request,
        });
        report.new_session_id = new.cluster_session_id();
        report.offered += old.offered();
    }

    /// Completes the report on a lost session, if there is one.
    #[inline]
    pub(super) fn settle(&mut self, may_have_lost: bool) {
        let Some(mut report) = self.unsettled.take() else {
            return;
        };
        if may_have_lost {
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

    #[inline]
    pub(super) const fn take(&mut self) -> Option<Reconnection> {
        self.settled.take()
    }
}
