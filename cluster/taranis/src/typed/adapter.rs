//! Runs a typed service as a [`ClusteredService`], with the types of the version that is in force.

use std::{cell::OnceCell, marker::PhantomData, ops::RangeInclusive};

use taranis_cluster::service::{
    cluster::{declared_version, has_exact_coding},
    safeguards::note_typed_digest,
    typed::{
        Exchange, Hashing, MessageKind, SMALL_STATE, ServiceTypes, TypedService, Verdict, Work,
        service_types,
    },
};

use super::{
    CodecError,
    codec::{decode, decode_all, encode_into},
    data::{Encoder, Form, Reader},
    digest,
    service::{Context, Service, last_version},
    shape::Tolerance,
    snapshot,
    types::{Root, Types},
};
use crate::cluster::{
    ClientSession, CloseReason, Cluster, ClusteredService, NewLeadershipTermEvent, Query,
    QueryError, Rejection, ServiceError, Snapshot, SnapshotReader,
};

/// A [`Service`] as a [`ClusteredService`]. Pass `Typed::<YourService>::default` to whatever makes services.
///
/// A request or query that does not [decode](super::decode) is rejected.
///
/// Members compare a digest of the whole state, in which the order of hash tables does not count. It is taken
/// about once per second for each 16 MiB of the state, when the log is idle, and when a member stops. A helper
/// thread hashes a clone of a state of over 32 KiB.
///
/// That thread also encodes each snapshot, and decodes it again before it is written. It then holds the encoded
/// state and one more copy.
///
/// A service that wraps a `Typed` has the snapshots, but no record of the types, and so keeps the former coding
/// (09 §19.4 Y 14) for what it sends. Its [`digest`](ClusteredService::digest) is `None` for a state of over 32 KiB.
#[derive(Default)]
#[non_exhaustive]
pub struct Typed<S> {
    current: Current<S>,
    /// The service of the earlier versions, while one of them is in force. `current` is unused until then.
    earlier: Option<Box<dyn Earlier<S>>>,
    /// The lowest version, unless it is `S::VERSION`.
    first_version: Option<u16>,
    buffer: Vec<u8>,
}

/// The state of a service's latest version, and its types.
#[derive(Default)]
struct Current<S> {
    state: S,
    types: OnceCell<Types>,
}

/// A service whose state can be converted to an `S`.
trait Earlier<S>: Send {
    fn service(&self) -> &dyn ClusteredService;
    fn service_mut(&mut self) -> &mut dyn ClusteredService;
    /// Returns whether the types in force can read a query.
    fn reads_query(&self, bytes: &[u8]) -> bool;
    fn convert(self: Box<Self>) -> S;
}

impl<P: Service, S, F: FnOnce(P) -> S + Send> Earlier<S> for (Typed<P>, F) {
    fn service(&self) -> &dyn ClusteredService {
        &self.0
    }

    fn service_mut(&mut self) -> &mut dyn ClusteredService {
        &mut self.0
    }

    fn reads_query(&self, bytes: &[u8]) -> bool {
        let earlier = self.0.earlier.as_ref();
        earlier.map_or_else(
            || decode::<P::Query>(bytes).is_ok(),
            |it| it.reads_query(bytes),
        )
    }

    fn convert(self: Box<Self>) -> S {
        let (typed, convert) = *self;
        convert(typed.earlier.map_or(typed.current.state, Earlier::convert))
    }
}

impl<S: Service> Typed<S> {
    /// Adds the next version of the service, which has types of its own and a higher [`Service::VERSION`]. A
    /// version that keeps the types needs only [`Service::LAST_VERSION`].
    ///
    /// Until an operator activates that version, the earlier types alone decide which requests are accepted
    /// and how a snapshot is written, so that old and new builds agree. `convert` then makes the new state,
    /// at the same log position on all members. A log that begins in the new version begins with its default.
    ///
    /// Clients are not converted. Those of the earlier version keep working if the types of the messages
    /// have only gained variants at their ends, or wider integers. Otherwise they are refused.
    pub fn then<N: Service>(self, convert: impl FnOnce(S) -> N + Send + 'static) -> Typed<N> {
        const {
            assert!(
                N::VERSION > S::VERSION && N::VERSION > S::LAST_VERSION,
                "the next service needs a higher VERSION"
            )
        };
        Typed {
            first_version: Some(*self.versions().start()),
            earlier: Some(Box::new((self, convert))),
            ..Typed::default()
        }
    }

    /// Returns the state, or `None` while an earlier version is in force.
    pub fn state(&self) -> Option<&S> {
        self.earlier.is_none().then_some(&self.current.state)
    }

    /// Leaves the earlier versions out if a new log or a snapshot begins after them.
    fn begin_in(&mut self, version: u16) {
        self.earlier.take_if(|_| version >= S::VERSION);
    }

    #[inline]
    fn on_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        apply: impl FnOnce(&mut S, &mut Context<'_, '_, S>) -> Result<(), Rejection>,
    ) -> Result<(), ServiceError> {
        let form = if has_exact_coding(cluster) {
            Form::Compared
        } else {
            Form::Former
        };
        let mut context = Context {
            cluster,
            session,
            buffer: &mut self.buffer,
            form,
            service: PhantomData,
        };
        Ok(apply(&mut self.current.state, &mut context)?)
    }
}

/// Explains a request that does not decode. Only the client's session can tell whether it is of a later version,
/// because members must agree on the text, whatever later versions their builds have.
#[cold]
fn undecodable(
    error: CodecError,
    cluster: &Cluster<'_>,
    session: Option<ClientSession>,
) -> Rejection {
    match session.and_then(|it| declared_version(cluster, it)) {
        Some(version) if version > cluster.version() => format!(
            "this request needs version {version}, which is not active; version {} is in force",
            cluster.version()
        )
        .into(),
        _ => error.into(),
    }
}

/// Returns the result of the same call on the earlier service, if that is in force.
macro_rules! defer {
    ($this:ident . $service:ident () . $($call:tt)*) => {
        if let Some(earlier) = defer!(@borrow $service $this) {
            return earlier.$service().$($call)*;
        }
    };
    (@borrow service $this:ident) => { &$this.earlier };
    (@borrow service_mut $this:ident) => { &mut $this.earlier };
}

impl<S: Service> ClusteredService for Typed<S> {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        defer!(self.service_mut().on_start(cluster));
        Ok(())
    }

    #[inline]
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        defer!(
            self.service_mut()
                .on_session_message(cluster, session, timestamp, message)
        );
        self.on_event(cluster, session, |state, context| {
            let mut reader = Reader::of_message(message);
            reader.is_former = context.form == Form::Former;
            // Members compare rejections, and a type may have another name in the next build.
            let request = decode_all(reader, "a request of this service")
                .map_err(|error| undecodable(error, context, session))?;
            let response = state.apply(context, request)?;
            if let Some(session) = session {
                let bytes = Encoder::encode(&response, context.form, context.buffer);
                session.send(context.cluster, bytes)?;
            }
            Ok(())
        })
    }

    fn on_session_open(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: ClientSession,
        timestamp: i64,
    ) -> Result<(), ServiceError> {
        defer!(
            self.service_mut()
                .on_session_open(cluster, session, timestamp)
        );
        self.on_event(cluster, Some(session), S::on_session_open)
    }

    fn on_session_close(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: ClientSession,
        timestamp: i64,
        reason: CloseReason,
    ) -> Result<(), ServiceError> {
        defer!(
            self.service_mut()
                .on_session_close(cluster, session, timestamp, reason)
        );
        self.on_event(cluster, Some(session), |state, context| {
            state.on_session_close(context, reason)
        })
    }

    fn on_timer_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        id: i64,
        timestamp: i64,
    ) -> Result<(), ServiceError> {
        defer!(self.service_mut().on_timer_event(cluster, id, timestamp));
        self.on_event(cluster, None, |state, context| state.on_timer(context, id))
    }

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        event: &NewLeadershipTermEvent,
    ) -> Result<(), ServiceError> {
        self.begin_in(cluster.version());
        defer!(
            self.service_mut()
                .on_new_leadership_term_event(cluster, event)
        );
        self.on_event(cluster, None, |_, _| Ok(()))
    }

    fn on_version_change(
        &mut self,
        cluster: &mut Cluster<'_>,
        previous: u16,
    ) -> Result<(), ServiceError> {
        if let Some(earlier) = self.earlier.take_if(|_| cluster.version() >= S::VERSION) {
            self.current.state = earlier.convert();
        }
        defer!(self.service_mut().on_version_change(cluster, previous));
        self.on_event(cluster, None, |_, _| Ok(()))
    }

    fn on_query(&self, query: &Query<'_>, answer: &mut Vec<u8>) -> Result<(), QueryError> {
        let decoded = decode_all(Reader::of_message(query.bytes), "a query of this service");
        match &self.earlier {
            Some(earlier) if decoded.is_ok() && !earlier.reads_query(query.bytes) => {
                let text = format!(
                    "this query needs version {}, which is not active",
                    S::VERSION
                );
                Err(QueryError::Rejected(text))
            }
            Some(earlier) => earlier.service().on_query(query, answer),
            None => {
                let decoded = decoded.map_err(QueryError::rejected)?;
                encode_into(&self.current.state.answer(decoded, query)?, answer);
                Ok(())
            }
        }
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        defer!(self.service_mut().on_take_snapshot(cluster));
        snapshot::take(&self.current.state, self.current.types(), cluster)
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        self.begin_in(cluster.version());
        defer!(self.service_mut().on_load_snapshot(cluster, snapshot));
        self.current.state = snapshot::load(cluster, snapshot)?;
        Ok(())
    }

    fn may_consume(&self, encoded_principal: &[u8]) -> bool {
        defer!(self.service().may_consume(encoded_principal));
        self.current.state.may_consume(encoded_principal)
    }

    fn digest(&self) -> Option<u64> {
        defer!(self.service().digest());
        note_typed_digest();
        Some(self.current.hash(SMALL_STATE)?.ok()?.value)
    }

    fn digest_version(&self) -> u16 {
        defer!(self.service().digest_version());
        S::DIGEST_VERSION
    }

    fn versions(&self) -> RangeInclusive<u16> {
        self.first_version.unwrap_or(S::VERSION)..=last_version::<S>()
    }

    fn state_for_invoker(&self) -> Option<&dyn std::any::Any> {
        defer!(self.service().state_for_invoker());
        Some(&self.current.state)
    }

    fn types(&self, version: u16) -> Option<ServiceTypes<'_>> {
        match &self.earlier {
            Some(earlier) if version < S::VERSION => earlier.service().types(version),
            _ => Some(service_types(&self.current)),
        }
    }
}

impl<S: Service> Current<S> {
    fn types(&self) -> &Types {
        self.types.get_or_init(Types::of::<S>)
    }
}

impl<S: Service> TypedService for Current<S> {
    fn types_version(&self) -> u16 {
        S::VERSION
    }

    fn shapes(&self) -> &[u8] {
        self.types().encoded()
    }

    fn shapes_in_force(&self, version: u16, recorded: &[u8]) -> Vec<u8> {
        let awaits_version = version < last_version::<S>();
        let within = awaits_version.then(|| self.types().encoded_within(recorded));
        within.flatten().unwrap_or_else(|| self.shapes().to_vec())
    }

    fn compare_with_stored(&self, recorded: &[u8]) -> Verdict {
        self.types().compare_with_stored(recorded)
    }

    fn compare_with_client(&self, shapes: &[u8], exchange: Exchange) -> [Verdict; 2] {
        [Tolerance::Activation, Tolerance::Client]
            .map(|it| self.types().compare_with_client(shapes, exchange, it))
    }

    fn hash(&self, length_max: usize) -> Option<Hashing> {
        digest::of_whole(&self.state, length_max, &|| true)
    }

    fn hash_of_clone(&self) -> Work<Hashing> {
        digest::of_clone(&self.state, self.types().is_state_shallow)
    }

    fn describe(&self, kind: MessageKind, bytes: &[u8]) -> Option<String> {
        let root = match kind {
            MessageKind::Request => decode::<S::Request>(bytes).map(|_| Root::Request),
            MessageKind::Response => decode::<S::Response>(bytes).map(|_| Root::Response),
            MessageKind::Event => decode::<S::Event>(bytes).map(|_| Root::Event),
        };
        self.types().describe(root.ok()?, bytes)
    }
}
