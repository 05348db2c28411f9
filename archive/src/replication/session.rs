//! The state machine of one replication, driven by the source archive's responses and the local
//! recorder's progress (07 §8.2).

use taranis_runtime::clock::Now;
use taranis_transport::client::{Aeron, Subscription};

use super::{
    order::ReplicationOrder,
    source::Source,
    steps::{Connected, Step},
};
use crate::{
    catalog::{Mark, Recording},
    client::{ArchiveError, Connect},
    error::ErrorCode,
};

/// A replication. Its turns never wait; each step has the order's time-out.
#[derive(Debug)]
pub(crate) struct ReplicationSession {
    /// In the answer to the request, and the correlation id of all that follows.
    pub(crate) id: i64,
    /// Who asked.
    pub(crate) control_session_id: i64,
    pub(crate) order: ReplicationOrder,
    state: State,
    /// When the state was entered, or its request sent.
    since_ns: i64,
    is_aborted: bool,
}

#[derive(Debug)]
enum State {
    Connecting(Box<Connect>),
    Connected(Box<Connected>),
    Done,
}

/// What is copied to where; known once the source has described its recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Copying {
    pub(crate) dst_recording_id: i64,
    /// Where the replay begins.
    pub(crate) position: i64,
    /// Where the source's recording stopped, if it had.
    pub(crate) src_stop: Option<i64>,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
}

/// What the conductor sees of the recording that a replication feeds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seen<'a> {
    /// Its subscription, once the driver has added it.
    pub(crate) subscription: Option<&'a Subscription>,
    /// The subscription is not there any more, or is about to go.
    pub(crate) is_gone: bool,
    pub(crate) image: Option<Copied>,
    /// The catalog's file has everything up to the mark that [`ReplicationSession::mark`] gave.
    pub(crate) is_written: bool,
}

/// How far the replay is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Copied {
    pub(crate) session_id: i32,
    pub(crate) position: i64,
    /// Nothing more will come.
    pub(crate) is_over: bool,
    pub(crate) is_closed: bool,
    pub(crate) term_length: i32,
    /// Sources that are heard now.
    pub(crate) transports: i32,
}

/// What a turn came to.
#[derive(Debug)]
pub(crate) enum Replicating {
    Worked(usize),
    /// This is what the source has: the conductor makes a destination of it, and says so by [`ReplicationSession::destined`].
    Found(Box<Recording>),
    /// The destination is on disk, or on its way there as far as the sync level asks.
    Destined(Copying),
    /// The destination is to be extended by this channel; the conductor says so by [`ReplicationSession::extended`].
    Extend {
        copying: Copying,
        /// How far the source was, for a live merge.
        live: Option<i64>,
        channel: String,
    },
    /// The live stream feeds the recording from here on: the replication is over, the recording goes on.
    Merged {
        position: i64,
    },
    /// It is over; with the position where it caught up with a stopped source.
    Ended {
        synced: Option<i64>,
    },
    Failed(Failure),
}

/// Why a replication failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) code: ErrorCode,
    pub(crate) words: String,
}

impl Failure {
    /// An error in the words of Aeron's exceptions.
    pub(super) fn error(problem: impl std::fmt::Display) -> Self {
        Self {
            code: ErrorCode::Generic,
            words: format!("ERROR - {problem}"),
        }
    }

    fn connecting(error: &ArchiveError) -> Self {
        let words = match error {
            ArchiveError::Challenged => {
                "Replication does not support challenge/response authentication".to_owned()
            }
            other => other.to_string(),
        };
        Self {
            code: ErrorCode::ReplicationConnectionFailure,
            words: format!("Replication connection failed=ERROR - {words}"),
        }
    }
}

impl ReplicationSession {
    pub(crate) fn new(
        (id, control_session_id): (i64, i64),
        order: ReplicationOrder,
        connect: Connect,
        now: Now,
    ) -> Self {
        Self {
            id,
            control_session_id,
            order,
            state: State::Connecting(Box::new(connect)),
            since_ns: now.mono_ns,
            is_aborted: false,
        }
    }

    /// It ends in its next turn.
    pub(crate) fn abort(&mut self) {
        self.is_aborted = true;
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.is_aborted
    }

    /// The recording subscription here, once it was asked for.
    pub(crate) fn subscription_id(&self) -> Option<i64> {
        self.step()?.subscription_id()
    }

    /// The destination: the one asked for, or the one made.
    pub(crate) fn dst_recording_id(&self) -> Option<i64> {
        self.step()
            .and_then(Step::copying)
            .map(|copying| copying.dst_recording_id)
            .or(self.order.dst_recording_id)
    }

    /// What the catalog's file must have before the next step.
    pub(crate) fn mark(&self) -> Option<Mark> {
        self.step()?.mark()
    }

    /// The destination is in the catalog.
    pub(crate) fn destined(&mut self, copying: Copying, known: Mark, now: Now) {
        self.enter(Step::Destined { copying, known }, now);
    }

    /// The destination is recorded from that subscription.
    pub(crate) fn extended(
        &mut self,
        (copying, live): (Copying, Option<i64>),
        subscription_id: i64,
        now: Now,
    ) {
        let step = Step::Replaying {
            copying,
            live,
            to: subscription_id,
            asked: None,
        };
        self.enter(step, now);
    }

    /// One turn.
    pub(crate) fn turn(&mut self, aeron: &Aeron, now: Now, seen: Seen<'_>) -> Replicating {
        if self.is_aborted {
            return Replicating::Ended { synced: None };
        }
        if self.subscription_id().is_some() && seen.is_gone {
            let synced = self.synced(seen.image);
            return Replicating::Ended { synced };
        }
        let before_ns = self.since_ns;
        let turned = match &mut self.state {
            State::Connecting(connect) => match connect.poll(aeron, now) {
                Ok(None) => Ok(Replicating::Worked(0)),
                Ok(Some(session)) => {
                    let source = Source::new(session, now.mono_ns);
                    self.state = State::Connected(Box::new(Connected::new(source)));
                    self.since_ns = now.mono_ns;
                    Ok(Replicating::Worked(1))
                }
                Err(error) => Err(Failure::connecting(&error)),
            },
            State::Connected(connected) => {
                let is_late = now.mono_ns >= before_ns.saturating_add(self.order.timeout_ns);
                match connected.turn(&self.order, seen, is_late) {
                    Ok(Replicating::Worked(done)) => connected
                        .listen(now.mono_ns)
                        .map(|()| Replicating::Worked(done)),
                    turned => turned,
                }
            }
            State::Done => Ok(Replicating::Ended { synced: None }),
        };
        match turned {
            Ok(Replicating::Worked(done)) if done > 0 => {
                self.since_ns = now.mono_ns;
                Replicating::Worked(done)
            }
            Ok(turned) => turned,
            Err(failure) => Replicating::Failed(failure),
        }
    }

    /// Ends what it has with the source.
    pub(crate) fn close(&mut self, is_finished: bool) {
        let state = std::mem::replace(&mut self.state, State::Done);
        if let State::Connected(connected) = state {
            let Connected { source, step, .. } = *connected;
            source.close(step.replay_id().filter(|_| !is_finished));
        }
    }

    fn step(&self) -> Option<Step> {
        match &self.state {
            State::Connected(connected) => Some(connected.step),
            State::Connecting(_) | State::Done => None,
        }
    }

    fn enter(&mut self, step: Step, now: Now) {
        if let State::Connected(connected) = &mut self.state {
            connected.step = step;
            self.since_ns = now.mono_ns;
        }
    }

    /// Where it caught up with a source that had stopped, if it has.
    fn synced(&self, image: Option<Copied>) -> Option<i64> {
        self.step()?.copying()?.synced(image?)
    }
}

impl Copying {
    pub(super) fn synced(&self, image: Copied) -> Option<i64> {
        let stop = self.src_stop?;
        (image.position >= stop).then_some(image.position)
    }
}
