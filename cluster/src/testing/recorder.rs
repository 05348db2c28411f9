//! The wrapper that runs the service under test, and reports what it does for each event.

use std::{mem, ops::RangeInclusive, rc::Rc, sync::mpsc::Sender, time::Duration};

use taranis_runtime::clock::Now;

use super::{
    comparison::{Instance, Record},
    queries::{Question, Questions},
    rejections::Rejections,
};
use crate::{
    consensus::{
        codecs::{CloseReason, log::NewLeadershipTermEvent},
        output::mix,
    },
    replay::text::quoted,
    service::{
        ClientSession, Cluster, ClusteredService, Output, Pieces, Query, QueryError, Rejection,
        Role, ServiceError, Snapshot, SnapshotReader, SnapshotWriter,
        typed::{SMALL_STATE, ServiceTypes, types_of},
    },
};

/// The subject of the records that hold the state at a snapshot, both saved and loaded.
const SNAPSHOT_STATE: &str = "snapshot state";
/// The subject of the records that hold a snapshot's pieces.
pub(super) const SNAPSHOT_PIECES: &str = "snapshot pieces";

/// What an instance of the service reports to the test.
pub(super) enum Note {
    Record(Box<Record>),
    /// A client has sent this query.
    Query(Question),
    /// A long state has not been hashed after an event.
    SkippedDigest,
    /// The service has changed its state, and then rejected the event.
    ChangedBeforeRejection(String),
    /// The service does not support snapshots.
    NoSnapshots,
    /// The service returned this error while it was saving a snapshot.
    SnapshotError(String),
}

/// What connects one instance to its test.
pub(super) struct Links {
    pub(super) instance: Instance,
    pub(super) notes: Sender<Note>,
    pub(super) questions: Questions,
    /// It is `None` if the service may change its state before a rejection.
    pub(super) rejections: Option<Rejections>,
}

/// Wraps one instance of the service under test.
struct Recorder<S> {
    service: S,
    describe: Option<fn(&S) -> String>,
    links: Links,
    /// The log position and the time of the service's state, before a callback changes it.
    state_at: (i64, i64),
    /// The length of a typed service's state when it was last hashed.
    length: usize,
}

/// Passes on a snapshot's pieces as the container asks for them, and reports them after the last.
struct RecordedPieces {
    pieces: Pieces,
    record: Option<Box<Record>>,
    notes: Sender<Note>,
}

/// Makes an instance of the service under test.
pub(super) type MakeService = Rc<dyn Fn(Links) -> Box<dyn ClusteredService>>;

/// Returns the build whose instances `make_service` makes.
pub(super) fn build_of<S: ClusteredService + 'static>(
    make_service: Rc<dyn Fn() -> S>,
    describe: Option<fn(&S) -> String>,
) -> MakeService {
    Rc::new(move |links| {
        Box::new(Recorder {
            service: make_service(),
            describe,
            links,
            state_at: (0, 0),
            length: 0,
        })
    })
}

impl<S: ClusteredService> Recorder<S> {
    /// Runs the callback for an event of the log, and reports its effects.
    fn apply(
        &mut self,
        cluster: &mut Cluster<'_>,
        subject: &'static str,
        event: String,
        callback: impl FnOnce(&mut S, &mut Cluster<'_>) -> Result<(), ServiceError>,
    ) -> Result<(), ServiceError> {
        if self.links.questions.receive() {
            // This event could overwrite what a new query has read.
            let mut record = self.record(cluster, "queries", "the last event".to_owned());
            let (position, time) = self.state_at;
            record.position = position;
            record.answers = self
                .links
                .questions
                .ask(&self.service, cluster, position, time);
            report(&self.links.notes, Note::Record(record));
        }
        self.state_at = (cluster.log_position(), cluster.time());
        let position = cluster.log_position();
        let rejections = self.links.rejections.as_ref();
        let is_rejected = rejections.is_some_and(|it| it.has(position));
        let before = is_rejected.then(|| self.state(cluster));
        cluster.start_capture();
        let result = callback(&mut self.service, cluster);
        let rejection = result.as_ref().err();
        // Any other error, or a kill during the callback, stops the member.
        if let Some(mut outputs) = cluster.finish_capture()
            && rejection.is_none_or(|error| error.is::<Rejection>())
        {
            if let (Some(reason), Some(rejections)) = (rejection, &self.links.rejections) {
                rejections.add(position);
                if before.is_some_and(|before| before != self.state(cluster)) {
                    let what = Rejections::explain(&event, position, &reason.to_string());
                    report(&self.links.notes, Note::ChangedBeforeRejection(what));
                }
            }
            outputs.extend(rejection.map(|error| Output::Rejection(error.to_string())));
            let record = self.record(cluster, subject, event);
            let mut record = self.with_state(cluster, record);
            record.outputs = outputs;
            report(&self.links.notes, Note::Record(record));
        }
        result
    }

    fn record(&self, cluster: &Cluster<'_>, subject: &'static str, event: String) -> Box<Record> {
        Box::new(Record {
            instance: self.links.instance,
            is_leader: cluster.role() == Role::Leader,
            position: cluster.log_position(),
            subject,
            event,
            outputs: Vec::new(),
            state: None,
            digest: None,
            digest_version: self.service.digest_version(),
            answers: Vec::new(),
        })
    }

    /// Returns the description and the digest of the whole state.
    fn state(&mut self, cluster: &Cluster<'_>) -> (Option<String>, Option<u64>) {
        let description = self.describe.map(|describe| describe(&self.service));
        let Some(typed) = types_of(&self.service, cluster.version()) else {
            return (description, self.service.digest());
        };
        let hash = typed.hash(usize::MAX).and_then(Result::ok);
        self.length = hash.map_or(0, |it| it.length);
        (description, hash.map(|it| it.value))
    }

    fn with_state(&mut self, cluster: &Cluster<'_>, mut record: Box<Record>) -> Box<Record> {
        // A state that is n times as long as a small one is hashed after one of n frequent events. All instances
        // choose the same ones, because n is a power of two.
        let stride = self.length.div_ceil(SMALL_STATE).next_power_of_two() as u64;
        let is_frequent = matches!(record.subject, "message" | "timer");
        if is_frequent && !mix(0, record.position.cast_unsigned()).is_multiple_of(stride) {
            record.state = self.describe.map(|describe| describe(&self.service));
            report(&self.links.notes, Note::SkippedDigest);
        } else {
            (record.state, record.digest) = self.state(cluster);
        }
        record.answers = self.links.questions.ask(
            &self.service,
            cluster,
            cluster.log_position(),
            cluster.time(),
        );
        record
    }

    fn report_state(&mut self, cluster: &Cluster<'_>, event: &str) {
        let record = self.record(cluster, SNAPSHOT_STATE, event.to_owned());
        let record = self.with_state(cluster, record);
        report(&self.links.notes, Note::Record(record));
    }

    fn pieces_record(&self, cluster: &Cluster<'_>) -> Box<Record> {
        self.record(cluster, SNAPSHOT_PIECES, "saving a snapshot".to_owned())
    }
}

impl<S: ClusteredService> ClusteredService for Recorder<S> {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        cluster.work_inline();
        self.service.on_start(cluster)
    }

    fn on_session_open(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: ClientSession,
        timestamp: i64,
    ) -> Result<(), ServiceError> {
        let event = format!("the opening of session {}", session.id());
        self.apply(cluster, "open", event, |service, cluster| {
            service.on_session_open(cluster, session, timestamp)
        })
    }

    fn on_session_close(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: ClientSession,
        timestamp: i64,
        reason: CloseReason,
    ) -> Result<(), ServiceError> {
        let event = format!("the closing of session {}", session.id());
        self.apply(cluster, "close", event, |service, cluster| {
            service.on_session_close(cluster, session, timestamp, reason)
        })
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let sender = session.map_or_else(|| "the service".to_owned(), |_| "a client".to_owned());
        let event = format!("the message {} from {sender}", quoted(message, 0));
        self.apply(cluster, "message", event, |service, cluster| {
            service.on_session_message(cluster, session, timestamp, message)
        })
    }

    fn on_timer_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        correlation_id: i64,
        timestamp: i64,
    ) -> Result<(), ServiceError> {
        let event = format!("the expiry of timer {correlation_id}");
        self.apply(cluster, "timer", event, |service, cluster| {
            service.on_timer_event(cluster, correlation_id, timestamp)
        })
    }

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        term: &NewLeadershipTermEvent,
    ) -> Result<(), ServiceError> {
        let event = format!("the start of term {}", term.leadership_term_id);
        self.apply(cluster, "term", event, |service, cluster| {
            service.on_new_leadership_term_event(cluster, term)
        })
    }

    fn on_version_change(
        &mut self,
        cluster: &mut Cluster<'_>,
        previous: u16,
    ) -> Result<(), ServiceError> {
        let event = format!("the activation of version {}", cluster.version());
        self.apply(cluster, "version", event, |service, cluster| {
            service.on_version_change(cluster, previous)
        })
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        self.state_at = (cluster.log_position(), cluster.time());
        let taken = self.service.on_take_snapshot(cluster);
        let on_error = |error: &ServiceError| {
            report(&self.links.notes, Note::SnapshotError(error.to_string()))
        };
        match taken.inspect_err(on_error)?.into_pieces() {
            Ok(pieces) => {
                self.report_state(cluster, "saving a snapshot");
                Ok(Snapshot::TryInPieces(Box::new(RecordedPieces {
                    pieces,
                    record: Some(self.pieces_record(cluster)),
                    notes: self.links.notes.clone(),
                })))
            }
            Err(Snapshot::NotSupported) => {
                report(&self.links.notes, Note::NoSnapshots);
                Ok(Snapshot::NotSupported)
            }
            Err(at_once) => Ok(at_once),
        }
    }

    fn write_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotWriter<'_>,
    ) -> Result<(), ServiceError> {
        cluster.start_capture();
        let written = self.service.write_snapshot(cluster, snapshot);
        match (&written, cluster.finish_capture()) {
            (_, None) => {}
            (Err(error), _) => report(&self.links.notes, Note::SnapshotError(error.to_string())),
            (Ok(()), Some(pieces)) => {
                self.report_state(cluster, "saving a snapshot");
                let mut record = self.pieces_record(cluster);
                record.outputs = pieces;
                report(&self.links.notes, Note::Record(record));
            }
        }
        written
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        self.service.on_load_snapshot(cluster, snapshot)?;
        self.state_at = (cluster.log_position(), cluster.time());
        self.links.instance.restored_at = Some(cluster.log_position());
        self.report_state(cluster, "loading the snapshot");
        Ok(())
    }

    fn on_role_change(
        &mut self,
        cluster: &mut Cluster<'_>,
        role: Role,
    ) -> Result<(), ServiceError> {
        self.service.on_role_change(cluster, role)
    }

    fn on_query(&self, query: &Query<'_>, answer: &mut Vec<u8>) -> Result<(), QueryError> {
        let question = Question {
            bytes: query.bytes.to_vec(),
            session_id: Some(query.session_id),
        };
        report(&self.links.notes, Note::Query(question));
        self.service.on_query(query, answer)
    }

    fn do_background_work(&mut self, now: Now) -> Option<Duration> {
        self.service.do_background_work(now)
    }

    fn may_consume(&self, encoded_principal: &[u8]) -> bool {
        self.service.may_consume(encoded_principal)
    }

    fn digest_version(&self) -> u16 {
        self.service.digest_version()
    }

    fn versions(&self) -> RangeInclusive<u16> {
        self.service.versions()
    }

    fn types(&self, version: u16) -> Option<ServiceTypes<'_>> {
        self.service.types(version)
    }

    fn digest(&self) -> Option<u64> {
        self.service.digest()
    }

    fn on_terminate(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        self.service.on_terminate(cluster)
    }
}

impl Iterator for RecordedPieces {
    type Item = Result<Vec<u8>, ServiceError>;

    fn next(&mut self) -> Option<Self::Item> {
        let piece = self.pieces.next();
        match (&piece, &mut self.record) {
            (Some(Ok(piece)), Some(record)) => record.outputs.push(Output::Message(piece.clone())),
            (Some(Err(error)), _) => report(&self.notes, Note::SnapshotError(error.to_string())),
            (None, record) => {
                if let Some(record) = mem::take(record) {
                    report(&self.notes, Note::Record(record));
                }
            }
            (Some(Ok(_)), None) => {}
        }
        piece
    }
}

fn report(notes: &Sender<Note>, note: Note) {
    // Sending fails only after the test has ended.
    let _ = notes.send(note);
}
