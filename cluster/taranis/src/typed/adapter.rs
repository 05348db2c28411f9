//! Runs a typed service as a [`ClusteredService`], with the types of the version that is in force.

use std::{marker::PhantomData, ops::RangeInclusive};

use taranis_cluster::service::{
    safeguards::note_typed_digest,
    typed::{
        Exchange, SMALL_STATE, ServiceTypes, TypedService as _, coding, converted_version,
        declared_version, own_reason, own_rejection, service_types, version_of_query,
    },
};

use super::{
    CodecError, Context,
    codec::encode_into,
    current::Current,
    data::{Encoder, Form},
    service::{Service, last_version},
    snapshot,
    types::{CURRENT, Root},
    upgrade::assert_follows,
    upgrade::{Steps, VersionStep},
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
/// (09 §19.4 Y 14) for what it sends, decodes requests without budgets, and converts no clients. Its [`digest`](ClusteredService::digest) is `None` for a state of over 32 KiB.
#[non_exhaustive]
pub struct Typed<S> {
    current: Current<S>,
    /// The service of the earlier versions, while one of them is in force. `current` is unused until then.
    earlier: Option<Box<dyn Earlier<S>>>,
    first_version: u16,
    /// For what the service sends, and for the request of an earlier client.
    output: [Vec<u8>; 2],
    input: [Vec<u8>; 2],
}

impl<S: Service> Default for Typed<S> {
    fn default() -> Self {
        let upgrade = S::upgrade();
        Self::after(upgrade.earlier.map(|make| make()), upgrade.steps)
    }
}

/// A service whose state can be converted to an `S`.
pub(super) trait Earlier<S>: Send {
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
            || self.0.current.query(bytes).is_ok(),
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
    /// Clients of the earlier version keep working if the types of the messages have only gained variants at their
    /// ends, or wider integers. For any other change, implement [`Service::upgrade`] in place of this.
    pub fn then<N: Service>(self, convert: impl FnOnce(S) -> N + Send + 'static) -> Typed<N> {
        assert_follows::<S, N>();
        let declared = Some(N::upgrade().steps).filter(|it| !it.is_empty());
        let steps = declared.unwrap_or_else(|| {
            self.current
                .steps
                .clone()
                .and(VersionStep::between::<S, N>())
        });
        Typed::after(Some(Box::new((self, convert))), steps)
    }

    fn after(earlier: Option<Box<dyn Earlier<S>>>, steps: Steps) -> Self {
        Self {
            current: Current::new(steps),
            first_version: earlier
                .as_ref()
                .map_or(S::VERSION, |it| *it.service().versions().start()),
            earlier,
            output: Default::default(),
            input: Default::default(),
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
        let form = if coding(cluster).is_exact {
            Form::Compared
        } else {
            Form::Former
        };
        let mut context = Context {
            cluster,
            session,
            buffers: &mut self.output,
            steps: &self.current.steps,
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
        let (current, coding) = (&self.current, coding(cluster));
        let version = session.and_then(|it| converted_version(cluster, it, Exchange::Requests));
        let request = match version
            .filter(|it| current.first_converting(*it, Exchange::Requests).is_some())
        {
            None => current.request(message, coding),
            Some(it) => {
                (current
                    .steps
                    .forward(it, Exchange::Requests, message, coding, &mut self.input))
                .and_then(|bytes| {
                    current
                        .types()
                        .decode_input(Root::Request, bytes, coding, None)
                })
            }
        };
        let request = request.map_err(|error| undecodable(error, cluster, session))?;
        self.on_event(cluster, session, |state, context| {
            let response = state.apply(context, request).map_err(own_rejection)?;
            if let Some(session) = session {
                let [bytes, spare] = context.buffers;
                Encoder::encode(&response, context.form, bytes);
                if let Some(version) = version {
                    context
                        .steps
                        .back(version, Exchange::Requests, bytes, spare)?;
                }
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
        let (current, mut buffers) = (&self.current, <[Vec<u8>; 2]>::default());
        if let Some(earlier) = &self.earlier {
            if earlier.reads_query(query.bytes) || current.query(query.bytes).is_err() {
                return earlier.service().on_query(query, answer);
            }
            let text = format!(
                "this query needs version {}, which is not active",
                S::VERSION
            );
            return Err(QueryError::Rejected(text));
        }
        let version = version_of_query(query);
        let bytes = match version {
            Some(it) => {
                (current.steps).forward(it, Exchange::Queries, query.bytes, CURRENT, &mut buffers)
            }
            None => Ok(query.bytes),
        };
        let decoded = bytes.and_then(|it| current.query(it));
        match current
            .state
            .answer(decoded.map_err(QueryError::rejected)?, query)
        {
            Ok(typed) => encode_into(&typed, answer),
            Err(QueryError::Rejected(reason)) => {
                return Err(QueryError::Rejected(own_reason(reason)));
            }
            Err(other) => return Err(other),
        };
        let converted =
            version.map(|it| (current.steps).back(it, Exchange::Queries, answer, &mut buffers[0]));
        converted
            .transpose()
            .map(drop)
            .map_err(QueryError::rejected)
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
        self.current.state = snapshot::load(self.current.types(), cluster, snapshot)?;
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
        self.first_version..=last_version::<S>()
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
