//! The control sessions of all clients (06 §5). An idle session runs only when its next ping is
//! due, or when its client has gone.

use std::collections::{BTreeSet, VecDeque};

use taranis_runtime::{
    clock::Now,
    idmap::IdMap,
    mem::counters::CountersReader,
    readiness::{Due, Readiness, Schedule},
    scheduler::{Depth, Probe},
};
use taranis_transport::{
    client::{Aeron, ImageInfo},
    security::AccessControl,
    uri::ChannelUri,
};

use super::{
    counters::session_counter,
    owner::{OwnerName, refusal_reason},
    remote_channels::{allowed_response, pinned},
    store::CatalogStore,
};
use crate::{
    catalog::Mark,
    client::Signal,
    codecs::{
        ARCHIVE, ControlRequest,
        control::{AuthConnectRequest, ChallengeResponse},
    },
    control::{ClientRequest, Connecting, ControlSession, channel},
    error::Refusal,
    publication::PendingPublication,
    settings::ArchiveSettings,
};

/// The due time of a session that must run in every duty cycle.
const ALWAYS: i64 = i64::MIN;
/// The maximum number of sessions whose timers are served in one duty cycle.
const TIMERS_PER_TURN: usize = 32;
/// A thread that does not park looks for disconnected clients in one of this many checks for work.
const CHECKS_PER_SCAN: u32 = 64;

/// The control sessions, and the schedule on which they run.
pub(crate) struct Sessions {
    sessions: IdMap<Scheduled>,
    /// The due time and the id of each session.
    schedule: BTreeSet<(i64, i64)>,
    /// The first due time in `schedule`.
    next_ns: i64,
    /// The ids of the sessions that run in this duty cycle. It is kept for its allocation.
    due: Vec<i64>,
    checks: u32,
    /// Responses that are held back until the catalog writes that they depend on have completed.
    /// Each entry holds the last write to wait for, the request, and the response's relevant id.
    held: VecDeque<(Mark, ClientRequest, i64)>,
    access_control: AccessControl,
    owner: OwnerName,
}

struct Scheduled {
    session: ControlSession,
    due_ns: i64,
}

/// A client's connect request, and the id for its session.
pub(crate) struct NewSession<'a> {
    pub(super) id: i64,
    pub(super) request: &'a AuthConnectRequest<'a>,
    /// The image on which the request arrived.
    pub(super) image: &'a ImageInfo,
}

impl Sessions {
    pub(super) fn new(access_control: AccessControl, owner: OwnerName) -> Self {
        Self {
            sessions: IdMap::new(),
            schedule: BTreeSet::new(),
            next_ns: i64::MAX,
            due: Vec::new(),
            checks: 0,
            held: VecDeque::new(),
            access_control,
            owner,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.sessions.len()
    }

    pub(super) fn get(&self, id: i64) -> Option<&ControlSession> {
        self.sessions.get(id).map(|one| &one.session)
    }

    /// Returns a session if it still exists, and makes it due so that it sends what the caller
    /// queues.
    pub(super) fn get_mut(&mut self, id: i64) -> Option<&mut ControlSession> {
        self.reschedule(id, ALWAYS);
        self.sessions.get_mut(id).map(|one| &mut one.session)
    }

    /// Opens a session, or returns the reason why the request is refused.
    pub(super) fn connect(
        &mut self,
        NewSession { id, request, image }: NewSession<'_>,
        settings: &ArchiveSettings,
        aeron: &Aeron,
        archive_id: i64,
        now: Now,
    ) -> Result<(), String> {
        refusal_reason((self.owner)().as_deref(), request.response_channel).map_or(Ok(()), Err)?;
        let term_length = settings.control_term_buffer_length.0;
        let (mtu, is_sparse) = (
            settings.control_mtu_length.0,
            settings.control_term_buffer_sparse,
        );
        let uri = ChannelUri::parse(request.response_channel)
            .and_then(|uri| allowed_response(uri, image))
            .and_then(|uri| channel::answering(uri, image.correlation_id()))
            .and_then(|uri| channel::response(&uri, term_length, mtu, is_sparse))
            .map_err(|error| error.to_string())?;
        let publication =
            PendingPublication::ask(aeron, pinned(&uri, image), request.response_stream_id)
                .map_err(|error| error.to_string())?;
        let connecting = Connecting {
            id,
            request_image_id: image.correlation_id(),
            correlation_id: request.correlation_id,
            version: request.version,
            timeout_ns: settings.connect_timeout.0,
            ping_interval_ns: settings.session_liveness_check_interval.0,
        };
        let counter = session_counter(aeron, archive_id, id, request.client_info, image);
        let mut session = ControlSession::new(connecting, publication, counter, now.mono_ns);
        if let Some(authenticator) = &mut self.access_control.authenticator {
            session.introduce(request.encoded_credentials, &mut **authenticator, now);
        }
        let due_ns = i64::MAX;
        self.sessions.insert(id, Scheduled { session, due_ns });
        self.reschedule(id, ALWAYS);
        Ok(())
    }

    /// Closes a session, if the request has arrived on the image that the session connected on.
    pub(super) fn close(&mut self, id: i64, image_id: i64) {
        let session = self.get_mut(id);
        if let Some(session) = session.filter(|one| one.request_image_id == image_id) {
            session.close();
        }
    }

    /// Closes the sessions whose request image is not among `images`.
    pub(super) fn close_orphans(&mut self, images: &BTreeSet<i64>) {
        let all = self.sessions.iter();
        let all = all.map(|(id, one)| (id, one.session.request_image_id));
        let orphans: Vec<_> = all.filter(|(_, image)| !images.contains(image)).collect();
        for (id, image_id) in orphans {
            self.close(id, image_id);
        }
    }

    pub(super) fn answer_challenge(
        &mut self,
        response: &ChallengeResponse<'_>,
        image_id: i64,
        now: Now,
    ) {
        let found = self.sessions.get_mut(response.control_session_id);
        if let Some(Scheduled { session, .. }) = found
            && session.request_image_id == image_id
            && let Some(authenticator) = &mut self.access_control.authenticator
        {
            session.answer_challenge(response, &mut **authenticator, now);
        }
    }

    /// Returns whether the session's client is authorised to make this request (06 §5.6).
    pub(super) fn is_authorised(&mut self, id: i64, request: &ControlRequest<'_>) -> bool {
        let (Some(authorisation), Some(one)) = (
            &mut self.access_control.authorisation,
            self.sessions.get(id),
        ) else {
            return true;
        };
        let (schema, template) = (ARCHIVE.id.into(), request.template_id().into());
        authorisation.is_authorised(schema, template, None, &one.session.principal)
    }

    /// Sends a response. Like all messages, it is dropped if the session has closed.
    pub(super) fn ok(&mut self, client_request: ClientRequest, relevant_id: i64) {
        if let Some(session) = self.get_mut(client_request.session_id) {
            session.ok(client_request.correlation_id, relevant_id);
        }
    }

    /// Responds once the catalog file has reached `mark`. The client may rely on the response, so a
    /// crash must not undo the change.
    pub(super) fn ok_once_written(
        &mut self,
        mark: Mark,
        client_request: ClientRequest,
        relevant_id: i64,
    ) {
        self.held.push_back((mark, client_request, relevant_id));
    }

    /// Makes a session's further messages wait for an unwritten catalog edit that they may show.
    pub(super) fn hold_until(&mut self, id: i64, unwritten: Option<Mark>) {
        if let Some(mark) = unwritten
            && let Some(one) = self.sessions.get_mut(id)
        {
            one.session.hold_until(mark);
        }
    }

    pub(super) fn refuse(&mut self, client_request: ClientRequest, refusal: &Refusal) {
        if let Some(session) = self.get_mut(client_request.session_id) {
            session.error(client_request.correlation_id, refusal.code, &refusal.words);
        }
    }

    pub(super) fn recording_unknown(&mut self, client_request: ClientRequest, recording_id: i64) {
        if let Some(session) = self.get_mut(client_request.session_id) {
            session.recording_unknown(client_request.correlation_id, recording_id);
        }
    }

    pub(super) fn signal(&mut self, id: i64, signal: Signal) {
        if let Some(session) = self.get_mut(id) {
            session.signal(signal);
        }
    }

    /// Queues the held responses whose catalog writes have completed, and returns their number.
    pub(super) fn release_held(&mut self, store: &CatalogStore) -> usize {
        let mut work = 0;
        while let Some(&(mark, client_request, relevant_id)) = self.held.front()
            && store.is_written(mark)
        {
            self.held.pop_front();
            self.ok(client_request, relevant_id);
            work += 1;
        }
        work
    }

    /// Runs the sessions that are due, and returns the work count. `written` is the mark that the catalog
    /// file has reached.
    pub(super) fn turn(&mut self, probe: Probe, written: Mark, counters: &CountersReader) -> usize {
        let now_ns = probe.now.mono_ns;
        let mut due = std::mem::take(&mut self.due);
        if probe.depth == Depth::Audit {
            due.extend(self.sessions.keys());
        } else {
            let mut timers = 0;
            let is_due = |(due_ns, _): &&(i64, i64)| {
                timers += usize::from(*due_ns != ALWAYS);
                *due_ns <= now_ns && timers <= TIMERS_PER_TURN
            };
            due.extend(self.schedule.iter().take_while(is_due).map(|(_, id)| *id));
        }
        let work = due
            .drain(..)
            .map(|id| self.run(id, probe.now, written, counters));
        let work = work.sum();
        self.due = due;
        work
    }

    fn run(&mut self, id: i64, now: Now, written: Mark, counters: &CountersReader) -> usize {
        let Some(Scheduled { session, due_ns }) = self.sessions.get_mut(id) else {
            return 0;
        };
        session.show(counters);
        let turned = session.turn(
            now,
            written,
            self.access_control.authenticator.as_deref_mut(),
        );
        if let Some(authenticator) = &mut self.access_control.authenticator {
            session.settle(turned.is_err(), &mut **authenticator);
        }
        match turned {
            Ok(work) => {
                let due_ns = session.idle_until_ns().unwrap_or(ALWAYS);
                self.reschedule(id, due_ns);
                work
            }
            Err(why) => {
                tracing::info!("control session {id} ended: {why}");
                self.schedule.remove(&(*due_ns, id));
                self.sessions.remove(id);
                self.find_next();
                1
            }
        }
    }

    fn reschedule(&mut self, id: i64, due_ns: i64) {
        if let Some(one) = self.sessions.get_mut(id)
            && one.due_ns != due_ns
        {
            self.schedule.remove(&(one.due_ns, id));
            self.schedule.insert((due_ns, id));
            one.due_ns = due_ns;
            self.find_next();
        }
    }

    fn find_next(&mut self) {
        let first = self.schedule.first();
        self.next_ns = first.map_or(i64::MAX, |(due_ns, _)| *due_ns);
    }
}

impl Readiness for Sessions {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        // A session that is connecting, closing, or has messages to send is always due.
        let is_always_due = self.next_ns == ALWAYS;
        schedule.add(Due::busy_if(is_always_due || !self.held.is_empty()));
        if !is_always_due {
            schedule.add(Due::At(self.next_ns));
        } else if let Some((due_ns, _)) = self.schedule.range((ALWAYS + 1, i64::MIN)..).next() {
            schedule.add(Due::At(*due_ns));
        }
    }

    #[inline]
    fn has_input(&mut self, probe: Probe) -> bool {
        // This finds an idle session whose client has disconnected, and makes it due.
        self.checks = self.checks.wrapping_add(1);
        if probe.depth <= Depth::Quick && !self.checks.is_multiple_of(CHECKS_PER_SCAN) {
            return self.next_ns == ALWAYS;
        }
        let mut sessions = self.sessions.iter();
        let lost = sessions.find_map(|(id, one)| one.session.is_disconnected().then_some(id));
        lost.inspect(|id| self.reschedule(*id, ALWAYS)).is_some()
    }
}
