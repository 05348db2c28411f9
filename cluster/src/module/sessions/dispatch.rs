//! The calls through which the consensus module drives the parts of the session table, apart from
//! the log's events and the ingress.

use taranis_runtime::{clock::Now, cycle::Rng, sbe::Malformed};

use super::{
    admin::SnapshotRequest,
    backups::{NodeRequests, node_request::NodeRequest},
    callers::Callers,
    log_publisher::LogPublisher,
    pending::{Admission, ids::Entropy},
    queries::{self, Batch},
    table::{Sessions, Time},
    transfer::Handover,
};
use crate::{
    consensus::{
        codecs::{CloseReason, ingress::ChallengeResponse, query::AnswerCode},
        exactly_once::TornEntry,
        identity::Identity,
    },
    storage::recording_log::layout::Entry,
};

impl Sessions {
    /// Sends pending redirects and rejections to clients that have connected, and drops those that
    /// have timed out. Does nothing while the leader is unknown. Returns the work count.
    pub(super) fn send_answers(&mut self, time: Time) -> usize {
        if self.leader_member_id().is_none() {
            return 0;
        }
        self.answers.send(&mut self.messenger, time.mono_ns)
    }

    /// Does the leader's periodic work on sessions, and returns the work count.
    ///
    /// It opens sessions for connected and authenticated clients, closes sessions that have timed
    /// out or are closing, and sends pending events to the other clients. One call handles a
    /// bounded number of sessions, and the next call continues with the others.
    pub(super) fn check(&mut self, log: &mut LogPublisher, time: Time) -> usize {
        if !log.has_begun() {
            return 0;
        }
        // Both passes end before either begins again, or they could keep each other going.
        let begins = !self.is_check_behind();
        if begins {
            self.connecting.begin_pass();
        }
        let admission = Admission {
            authentication: &mut self.authentication,
            answers: &mut self.answers,
            open: &mut self.open,
            upkeep: &mut self.upkeep,
            messenger: &mut self.messenger,
        };
        let ended = self.connecting.check(admission, log, time);
        if begins {
            self.upkeep.begin_pass();
        }
        let (open, messenger) = (&mut self.open, &mut self.messenger);
        let closed = self.upkeep.check(open, messenger, log, time);
        ended + closed + self.upkeep.send_events(open, messenger, &self.handover)
    }

    /// Returns whether the last `check` left work that did not fit into its slices.
    pub(crate) const fn is_check_behind(&self) -> bool {
        self.connecting.is_behind() || self.upkeep.is_behind()
    }

    /// Returns whether an open or close event waits for room in the log.
    #[inline]
    pub(crate) fn awaits_log(&self) -> bool {
        self.connecting.awaits_log() || self.upkeep.has_closing()
    }

    /// Returns whether `check` has work other than timeouts.
    pub(crate) fn awaits_check(&self) -> bool {
        self.pending() > 0 || self.upkeep.has_pending()
    }

    /// Returns whether a redirect, a rejection or a final `HandingOver` message is unsent.
    pub(crate) const fn has_unsent_answers(&self) -> bool {
        !self.answers.is_empty() || self.handover.has_notices()
    }

    /// Returns the cluster identity that clients are told.
    pub(crate) const fn identity(&self) -> Option<Identity> {
        self.messenger.identity
    }

    /// Sets the cluster's identity. A leader tells its clients a new one.
    pub(super) fn set_identity(&mut self, identity: Option<Identity>) {
        let is_new = std::mem::replace(&mut self.messenger.identity, identity) != identity;
        if is_new && self.messenger.leads() {
            (self.open.iter()).for_each(|session| session.send_identity(&self.messenger));
        }
    }

    /// Marks all sessions as closing, so that this member contacts none of their clients when it leads.
    pub(super) fn close_all(&mut self) {
        (self.open).for_each_mut(|session| self.upkeep.close(session, CloseReason::Timeout));
    }

    /// See [`OpenSessions::has_opened_before`](super::open::OpenSessions::has_opened_before).
    pub(in crate::module) fn has_opened_before(&self, position: i64) -> bool {
        self.open.has_opened_before(position)
    }

    /// Enables resume tokens, and secret session ids if clients are authenticated.
    pub(super) fn use_secret_ids(&mut self, entropy: Entropy, seeded: &mut Rng) {
        self.ids.use_key(entropy.key(seeded));
    }

    /// Removes and returns the pending snapshot requests.
    pub(super) fn take_snapshot_requests(&mut self) -> Vec<SnapshotRequest> {
        self.admin.take()
    }

    /// Responds to a snapshot request. `is_taken` is whether the snapshot will be taken.
    pub(super) fn answer_snapshot_request(&self, request: SnapshotRequest, is_taken: bool) {
        request.answer(&self.open, is_taken);
    }

    /// Handles a request from a backup or standby node.
    pub(super) fn on_node_request(&mut self, request: NodeRequest, time: Time) {
        self.nodes
            .on_request(request, &mut self.authentication, &mut self.messenger, time);
    }

    /// Handles a challenge response from a backup or standby node on the consensus stream.
    pub(super) fn on_challenge_response(&mut self, response: &ChallengeResponse<'_>, time: Time) {
        let requests = self.nodes.iter_mut();
        self.authentication
            .on_challenge_response(requests, None, response, time);
    }

    /// Advances each backup and standby request, and returns the work count. `answer` encodes the
    /// backup response for a correlation id and a maximum snapshot position, with or without the voters.
    pub(super) fn answer_backups(
        &mut self,
        time: Time,
        answer: impl Fn(i64, i64, bool) -> Vec<u8>,
    ) -> usize {
        self.nodes
            .poll(&mut self.authentication, &mut self.messenger, time, answer)
    }

    /// Returns the requests of backup and standby nodes, and what is known from them.
    pub(in crate::module) const fn nodes(&self) -> &NodeRequests {
        &self.nodes
    }

    /// Loads the known backups from the text of their file.
    pub(super) fn load_known_backups(&mut self, text: &str, now: Now) {
        self.nodes.known_mut().load(text, now);
    }

    /// Returns the text for the file of the known backups, if that is to be written.
    pub(super) fn take_known_backups(&mut self, now: Now) -> Option<String> {
        self.nodes.known_mut().take_text(now)
    }

    /// See [`NodeRequests::next_standby_snapshot`].
    pub(super) fn next_standby_snapshot(
        &mut self,
        applied: i64,
        now_ns: i64,
        delay_ns: i64,
    ) -> Option<Vec<Entry>> {
        self.nodes.next_standby_snapshot(applied, now_ns, delay_ns)
    }

    /// See [`Handover::announce`].
    pub(super) fn announce_transfer(&self) {
        Handover::announce(&self.open, self.messenger.leadership_term_id());
    }

    /// See [`Handover::take_leave`].
    pub(super) fn take_leave(&mut self, time: Time, are_answers_pending: bool) {
        let term = self.messenger.leadership_term_id();
        self.handover
            .take_leave(&mut self.open, term, are_answers_pending, time.mono_ns);
    }

    /// See [`Handover::retry_notices`].
    pub(super) fn retry_handover_notices(&mut self, time: Time) -> usize {
        self.handover.retry_notices(&self.messenger, time.mono_ns)
    }

    /// See [`Handover::get_ready`].
    pub(super) fn get_ready(&mut self, registration_id: Option<i64>) {
        self.handover
            .get_ready(&mut self.open, &self.messenger, registration_id);
    }

    /// See [`Handover::invite`].
    pub(super) fn invite(&mut self) -> usize {
        self.handover.invite(&mut self.open, &self.messenger)
    }

    /// See [`Handover::stand_down`].
    pub(super) fn stand_down(&mut self) {
        self.handover.stand_down(&mut self.open, &self.messenger);
    }

    /// Returns whether queries wait to be taken.
    #[inline]
    pub(in crate::module) fn has_queries(&self) -> bool {
        self.queries.has_arrivals()
    }

    /// Accepts the queries whose sessions a follower has learned of since they arrived.
    pub(super) fn review_early_queries(&mut self, now_ns: i64) {
        self.queries.review_early(&self.open, now_ns);
    }

    /// Takes the oldest batch of queries. It counts against the limit until it is released.
    pub(super) fn take_queries(&mut self) -> Option<Batch> {
        self.queries.take()
    }

    pub(super) fn release_queries(&mut self, batch: Batch) {
        self.queries.give_back(batch);
    }

    /// Tells a client why its queries are refused, and releases them.
    pub(super) fn refuse_queries(&mut self, batch: Batch, code: AnswerCode, detail: &str) {
        queries::refuse(&batch, &mut self.open, &mut self.messenger, code, detail);
        self.release_queries(batch);
    }

    /// Returns the exactly-once callers, which the log and snapshots feed.
    pub(in crate::module) const fn callers(&self) -> &Callers {
        &self.callers
    }

    /// See [`Callers::on_entry`].
    #[inline]
    pub(super) fn on_caller_entry(&mut self, entry: &[u8]) -> Result<(), Malformed> {
        self.callers.on_entry(entry)
    }

    /// Ends a poll of the log that began with [`Callers::torn_entry`].
    #[inline]
    pub(super) fn on_log_polled(&mut self, watcher: TornEntry) {
        self.callers.table.on_polled(watcher);
    }

    /// See [`Callers::load`].
    pub(super) fn load_caller(&mut self, record: &[u8]) -> Result<(), Malformed> {
        self.callers.load(record)
    }

    /// Sets whether a client without a principal gets that of its key (09 §19.4 Y 18).
    #[inline]
    pub(super) const fn set_names_keys(&mut self, names_keys: bool) {
        self.names_keys = names_keys;
    }
}
