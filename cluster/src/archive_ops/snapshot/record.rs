//! Writes a snapshot to a publication, and tracks the archive's recording of it until it is
//! complete.

use taranis_archive::{
    client::{Connect, Incoming, Response, Session, unless_busy},
    codecs::SourceLocation,
    recorder::RecPos,
};
use taranis_runtime::{clock::Now, running_clock::RunningClock};
use taranis_transport::{
    client::{Adding, Aeron, ExclusivePublication, Refused},
    uri::{ChannelUri, keys},
};

use super::{Owner, TIMEOUT_NS, error::SnapshotError};
use crate::archive_ops::login::ArchiveLogin;

/// A snapshot publication that the archive records. Call `poll` until it returns `true`, `offer`
/// the snapshot's messages ("pieces"), and then call `recorded` until it returns the recording id.
#[derive(Debug)]
pub struct SnapshotRecording {
    /// The publication that carries the snapshot.
    publication: Adding<ExclusivePublication>,
    owner: Option<Owner>,
    archive: Archive,
    /// The time of the last progress, from which the timeout runs. `position` is the recorded
    /// position at that time, or -1 until all pieces are offered, which may take the service long.
    last_progress_ns: i64,
    /// The clock of the timeouts, which leaves out the time in a service's callbacks.
    clock: RunningClock,
    position: i64,
}

#[derive(Debug)]
enum Archive {
    Connecting(Box<Connect>),
    Ready(Box<Session>),
    /// The request to start recording has been sent, with this correlation id.
    Requested(Box<Session>, i64),
    /// The archive is recording. The session is kept because the recording ends with it.
    Records(
        #[expect(dead_code, reason = "held for its drop")] SessionGuard,
        i64,
        Box<RecPos>,
    ),
    /// A placeholder during a state transition.
    Vacant,
}

impl SnapshotRecording {
    /// Starts to add the publication and to connect to the archive.
    pub fn begin(
        aeron: &Aeron,
        archive: &ArchiveLogin,
        channel: &str,
        stream_id: i32,
        owner: Option<Owner>,
        now: Now,
    ) -> Result<Self, SnapshotError> {
        let mut channel = ChannelUri::parse(channel)?;
        if !channel.contains(keys::ALIAS) {
            // A Taranis archive recognises snapshots by this alias, and records them with direct
            // I/O (`docs/deviations.md`, D-161).
            channel.put(keys::ALIAS, "snapshot")?;
        }
        let publication = aeron.async_add_exclusive_publication(&channel.to_string(), stream_id)?;
        let connect = archive.connect(aeron, now)?;
        Ok(Self {
            publication: Adding::Pending(publication),
            owner,
            archive: Archive::Connecting(Box::new(connect)),
            last_progress_ns: now.mono_ns,
            clock: RunningClock::new(now.mono_ns, super::LONGEST_STEP_NS),
            position: -1,
        })
    }

    /// Advances the set-up, and returns whether pieces can be offered.
    pub fn poll(&mut self, aeron: &Aeron, now: Now) -> Result<bool, SnapshotError> {
        let (now, _) = self.clock.read(now);
        let Some(publication) = self.publication.poll_mut()? else {
            return self.wait(now, "the snapshot publication");
        };
        self.archive = match std::mem::replace(&mut self.archive, Archive::Vacant) {
            Archive::Connecting(mut connect) => match connect.poll(aeron, now)? {
                Some(session) => Archive::Ready(Box::new(session)),
                None => Archive::Connecting(connect),
            },
            Archive::Ready(mut session) => {
                let mut channel = ChannelUri::parse(publication.channel())?;
                channel.set_session_id(publication.session_id())?;
                if let Some(owner) = self.owner {
                    channel.put(Owner::PARAMETER, &owner.to_string())?;
                }
                let (channel, stream_id) = (channel.to_string(), publication.stream_id());
                let sent =
                    session.start_recording(&channel, stream_id, SourceLocation::Local, true);
                match unless_busy(sent)? {
                    Some(correlation_id) => Archive::Requested(session, correlation_id),
                    None => Archive::Ready(session),
                }
            }
            Archive::Requested(mut session, correlation_id) => {
                poll_response(&mut session, correlation_id)?;
                let (counters, id) = (aeron.counters(), session.archive_id());
                match RecPos::find_by_session(counters, id, publication.session_id()) {
                    Some((recording_id, counter)) => {
                        Archive::Records(SessionGuard::of(session), recording_id, Box::new(counter))
                    }
                    None => Archive::Requested(session, correlation_id),
                }
            }
            archive => archive,
        };
        if matches!(self.archive, Archive::Records(..)) {
            return Ok(true);
        }
        self.wait(now, "the archive to start recording the snapshot")
    }

    /// Offers a piece, and returns whether the publication accepted it.
    pub(crate) fn offer(&mut self, piece: &[u8]) -> Result<bool, SnapshotError> {
        let Adding::Added(publication) = &mut self.publication else {
            return Ok(false);
        };
        match publication.offer(piece) {
            Ok(_) => Ok(true),
            Err(Refused::BackPressured | Refused::AdminAction) => Ok(false),
            // Even `NotConnected` is final: the archive was connected before the first offer.
            Err(refused) => Err(refused.into()),
        }
    }

    /// Returns the recording id once the archive has recorded everything that was offered.
    pub(crate) fn recorded(&mut self, now: Now) -> Result<Option<i64>, SnapshotError> {
        let (now, _) = self.clock.read(now);
        let (Adding::Added(publication), Archive::Records(_, recording_id, counter)) =
            (&self.publication, &self.archive)
        else {
            return Ok(None);
        };
        let (recording_id, end) = (*recording_id, publication.position());
        let Some(recorded) = counter.recorded() else {
            return Err(SnapshotError::Stopped {
                recording_id,
                position: end,
            });
        };
        if recorded.position() >= end {
            return Ok(Some(recording_id));
        }
        if recorded.position() > self.position {
            (self.position, self.last_progress_ns) = (recorded.position(), now.mono_ns);
        }
        self.wait(now, "the archive to finish recording the snapshot")?;
        Ok(None)
    }

    fn wait(&self, now: Now, what: &'static str) -> Result<bool, SnapshotError> {
        wait(self.last_progress_ns, now, what).map(|()| false)
    }
}

/// An archive session that is closed when it is dropped.
#[derive(Debug)]
pub(crate) struct SessionGuard(Option<Box<Session>>);

impl SessionGuard {
    pub(super) const fn of(session: Box<Session>) -> Self {
        Self(Some(session))
    }

    pub(super) fn session(&mut self) -> &mut Session {
        self.0.as_mut().expect("the session is taken only on drop")
    }
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        if let Some(session) = self.0.take() {
            session.close();
        }
    }
}

/// Returns a timeout error if there has been no progress for too long since `last_progress_ns`.
pub fn wait(last_progress_ns: i64, now: Now, what: &'static str) -> Result<(), SnapshotError> {
    let waited_ns = now.mono_ns.saturating_sub(last_progress_ns);
    if waited_ns <= TIMEOUT_NS {
        return Ok(());
    }
    let waited_ms = waited_ns / 1_000_000;
    Err(SnapshotError::Timeout { waited_ms, what })
}

/// Polls the session, and returns the result of the request once its response has arrived.
///
/// # Errors
/// Fails if the archive responds with an error or the session fails.
pub(super) fn poll_response(
    session: &mut Session,
    correlation_id: i64,
) -> Result<Option<i64>, SnapshotError> {
    let mut answer = None;
    session.poll(|incoming| {
        if let Incoming::Response(response) = incoming
            && response.correlation_id == correlation_id
        {
            answer = Some(response);
        }
    })?;
    Ok(answer.map(Response::into_result).transpose()?)
}
