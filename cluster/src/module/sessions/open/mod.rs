//! The sessions whose open event is in the log, and their rollback when an election begins
//! (09 §6.5, §12).

pub(super) mod check;
mod uncommitted;

use taranis_runtime::idmap::IdMap;
use taranis_transport::client::{ImageInfo, origin_of};

use super::{
    fault::SessionFault, ingress::image_index::ImageIndex, messenger::Messenger,
    session::ClusterSession,
};
use crate::consensus::codecs::{EventCode, resumption::ResumeToken};
use uncommitted::Uncommitted;

/// The most sessions whose invariants are checked, so that a large table slows no duty cycle.
const CHECKED_SESSIONS: usize = 32;

/// The open and closing sessions.
#[derive(Debug, Default)]
pub(crate) struct OpenSessions {
    by_id: IdMap<ClusterSession>,
    /// The sessions that are bound to an ingress image.
    by_image: ImageIndex,
    uncommitted: Uncommitted,
    /// The commit position of the log.
    committed: i64,
}

impl OpenSessions {
    #[inline]
    pub(super) fn get(&self, id: i64) -> Option<&ClusterSession> {
        self.by_id.get(id)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, id: i64) -> Option<&mut ClusterSession> {
        self.by_id.get_mut(id)
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &ClusterSession> {
        self.by_id.values()
    }

    pub(super) fn for_each_mut(&mut self, mut visit: impl FnMut(&mut ClusterSession)) {
        self.by_id.for_each_mut(|_, session| visit(session));
    }

    pub(super) const fn committed(&self) -> i64 {
        self.committed
    }

    /// Returns whether a session from the log before `position` is open, or its close is not committed.
    pub(super) fn has_opened_before(&self, position: i64) -> bool {
        let mut all = self.iter().chain(self.uncommitted.closed_sessions());
        all.any(|session| session.opened_log_position() <= position)
    }

    /// Adds a session whose open event is committed.
    pub(super) fn insert(&mut self, session: ClusterSession) {
        self.by_image.add(session.ingress_image(), session.id());
        self.by_id.insert(session.id(), session);
        // Each session can be claimed once after an election.
        self.by_image.reserve(self.by_id.len());
    }

    pub(super) fn remove(&mut self, id: i64) -> Option<ClusterSession> {
        let session = self.by_id.remove(id)?;
        self.by_image.remove(session.ingress_image(), id);
        Some(session)
    }

    /// Visits the open sessions that are bound to `image`.
    pub(super) fn for_each_of_image(
        &mut self,
        image: i64,
        mut visit: impl FnMut(&mut ClusterSession),
    ) {
        for id in self.by_image.ids(image) {
            if let Some(session) = self.by_id.get_mut(id).filter(|session| session.is_open()) {
                visit(session);
            }
        }
    }

    /// Releases all sessions from their images, because clients open new ones for a new leader.
    pub(super) fn unbind_all(&mut self) {
        self.by_image.clear();
        self.for_each_mut(ClusterSession::unbind);
    }

    /// See [`ClusterSession::on_token`].
    pub(super) fn on_token(&mut self, message: &ResumeToken, image: i64, messenger: &Messenger) {
        let Some(session) = self.by_id.get_mut(message.cluster_session_id) else {
            return;
        };
        let was_unbound = session.ingress_image().is_none();
        session.on_token(message, image, messenger);
        if was_unbound {
            self.by_image.add(session.ingress_image(), session.id());
        }
    }

    /// Adds a session whose open event this leader has appended.
    pub(super) fn on_open_appended(&mut self, session: ClusterSession) {
        self.uncommitted
            .opened(session.opened_log_position(), session.id());
        self.insert(session);
    }

    /// Removes a session whose close event this leader has appended up to `position`.
    pub(super) fn on_close_appended(&mut self, id: i64, position: i64) {
        if let Some(session) = self.remove(id) {
            self.uncommitted.closed(position, session);
        }
    }

    /// Returns the open session `id` if it is bound to `image`. A session is bound to the image of
    /// its connect request. After an election, it is bound to the image that returns the session's
    /// secret token or, if it has none, to the first image that uses its id.
    #[inline]
    pub(super) fn of_sender(
        &mut self,
        id: i64,
        image: &ImageInfo,
        messenger: &mut Messenger,
    ) -> Option<&mut ClusterSession> {
        let session = self.by_id.get_mut(id).filter(|session| session.is_open())?;
        let sender = image.correlation_id();
        if session.is_claimable() && origin_of(image).may_act_for(&session.response().channel) {
            session.claim(sender);
            self.by_image.add(Some(sender), id);
        }
        if session.ingress_image() == Some(sender) {
            return Some(session);
        }
        if messenger.has_room_for_fault() && session.on_foreign_sender() {
            let sender = image.source_identity().to_owned();
            messenger.report(SessionFault::Foreign { id, sender });
        }
        None
    }

    /// Advances the commit position. Returns the next session id there, if that has changed.
    pub(super) fn sweep(&mut self, committed: i64) -> Option<i64> {
        self.committed = self.committed.max(committed);
        self.uncommitted.sweep(committed)
    }

    /// Asserts that a bound session is found by its image, and that a rollback would find its
    /// entries in log order.
    pub(super) fn check_invariants(&self) {
        for session in self.iter().take(CHECKED_SESSIONS) {
            let (id, image) = (session.id(), session.ingress_image());
            assert!(
                image.is_none_or(|image| self.by_image.contains(image, id)),
                "session {id} is not indexed by its image {image:?}"
            );
        }
        assert!(
            self.uncommitted.is_in_log_order(),
            "uncommitted opens or closes are out of order: {:?}",
            self.uncommitted
        );
    }

    /// Closes the sessions opened after `log_position`, and undoes the closes appended after it.
    /// Returns the next session id at that position, if that has changed.
    pub(super) fn roll_back(
        &mut self,
        log_position: i64,
        keeps_egress: bool,
        messenger: &Messenger,
    ) -> Option<i64> {
        self.by_id.retain(|id, session| {
            if session.opened_log_position() > log_position {
                messenger.send_event(
                    session.egress(),
                    id,
                    session.correlation_id(),
                    EventCode::Closed,
                    "election",
                );
                return false;
            }
            if !keeps_egress {
                session.disconnect();
            }
            true
        });
        self.unbind_all();
        let (next, restored) = self.uncommitted.restore(log_position);
        for session in restored {
            self.insert(session);
        }
        self.for_each_mut(ClusterSession::take_back_timeout);
        next
    }
}
