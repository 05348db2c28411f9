//! The sessions of a member's admin agent, whose number and rate are limited.

use std::ops::ControlFlow;

use taranis_runtime::{clock::Now, cycle::Cycle, sbe::Decode as _};
use taranis_transport::client::{Aeron, ImageInfo};

use super::{access::Access, local::Local, membership::Demand, session::Session};
use crate::admin::{
    MS,
    messages::{ChangeCommand, Command, Goodbye, Query, TimingQuery},
};

/// The maximum number of sessions. Each has a socket and a log buffer of 196 KiB.
const SESSIONS_MAX: usize = 16;
/// The average interval between new sessions, after a burst of `SESSIONS_MAX`. It also limits the
/// rate of password checks and of log lines.
const OPENING_INTERVAL_NS: i64 = 100 * MS;

pub(super) struct Sessions {
    aeron: Aeron,
    stream_id: i32,
    access: Access,
    open: Vec<Session>,
    /// The time up to which the allowance for new sessions is used up.
    spent_until_ns: i64,
    is_closing: bool,
}

impl Sessions {
    pub(super) const fn new(aeron: Aeron, stream_id: i32, access: Access) -> Self {
        Self {
            aeron,
            stream_id,
            access,
            open: Vec::new(),
            spent_until_ns: i64::MIN,
            is_closing: false,
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn is_busy(&self) -> bool {
        self.open.iter().any(Session::is_busy)
    }

    /// Returns the strongest demand of any session.
    pub(super) fn demand(&self) -> Option<Demand> {
        let all = self.open.iter().filter_map(Session::demand);
        all.reduce(|one, other| Demand {
            since_ns: one.since_ns.max(other.since_ns),
            is_for_command: one.is_for_command || other.is_for_command,
        })
    }

    /// Handles a request, and ignores anything else. Returns `Break` if the tool has left.
    pub(super) fn on_message(
        &mut self,
        image: &ImageInfo,
        message: &[u8],
        cluster_id: i32,
        cycle: &mut Cycle<'_>,
    ) -> ControlFlow<()> {
        let (id, now_ns) = (image.correlation_id(), cycle.now.mono_ns);
        let Some(session) = self.open.iter_mut().find(|session| session.id == id) else {
            if let Ok(query) = Query::decode(message)
                && query.reply_port != 0
                && query.cluster_id.is_none_or(|wanted| wanted == cluster_id)
                && self.make_room(now_ns)
            {
                let login = self
                    .access
                    .begin(id, query.credentials, cycle.now.epoch_ms());
                let challenge = cycle.rng.i64(..);
                self.open
                    .push(Session::open(image, &query, login, challenge, now_ns));
            }
            return ControlFlow::Continue(());
        };
        let token = session.token;
        if Query::decode(message).is_ok_and(|query| query.token == token) {
            session.on_query(now_ns);
        } else if let Ok(command) = Command::decode(message) {
            session.on_command(&command, &self.access, now_ns);
        } else if let Ok(command) = ChangeCommand::decode(message) {
            session.on_change(&command, &self.access, now_ns);
        } else if let Ok(query) = TimingQuery::decode(message) {
            session.on_timing_query(query);
        } else if Goodbye::decode(message).is_ok_and(|goodbye| goodbye.token == token) {
            // A command outlives its tool, so that its result is logged.
            self.remove(|session| session.id == id && !session.commands().is_running());
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    /// Advances every session, and returns the number of messages sent.
    pub(super) fn poll(&mut self, local: &mut Local, now: Now) -> usize {
        let (mut sent, mut failed) = (0, Vec::new());
        for session in &mut self.open {
            session.run_command(local, now.mono_ns);
            match session.connect(&self.aeron, self.stream_id) {
                Ok(()) => sent += session.answer(&mut self.access, local, now),
                Err(error) => {
                    let sender = session.commands().sender();
                    tracing::warn!("remote administration cannot answer {sender}: {error}");
                    failed.push(session.id);
                }
            }
        }
        self.remove(|session| session.has_expired(now.mono_ns) || failed.contains(&session.id));
        sent
    }

    /// Ends the sessions that have sent no command, or all of them, and opens no more.
    pub(super) fn close(&mut self, ends_all: bool) {
        self.is_closing = true;
        self.remove(|session| ends_all || session.commands().is_empty());
    }

    /// Returns whether a session may be opened now. If there are too many, it ends the least
    /// important one that runs no command.
    fn make_room(&mut self, now_ns: i64) -> bool {
        let spent_until_ns = self.spent_until_ns.max(now_ns) + OPENING_INTERVAL_NS;
        if self.is_closing || spent_until_ns - now_ns > SESSIONS_MAX as i64 * OPENING_INTERVAL_NS {
            return false;
        }
        self.spent_until_ns = spent_until_ns;
        if self.open.len() == SESSIONS_MAX {
            let idle = self.open.iter().filter(|it| !it.commands().is_running());
            let least = idle.min_by_key(|it| it.importance()).map(|it| it.id);
            self.remove(|session| Some(session.id) == least);
        }
        self.open.len() < SESSIONS_MAX
    }

    fn remove(&mut self, is_over: impl Fn(&Session) -> bool) {
        for session in self.open.extract_if(.., |session| is_over(session)) {
            session.commands().abandon();
            self.access.end(session.id);
        }
    }
}
