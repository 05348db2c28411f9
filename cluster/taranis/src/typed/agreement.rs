//! A client's comparison of its types with those of the version in force.
//!
//! No message goes out on a session before that has ended, because each session may be with another cluster.
//! A difference is an error, and what is not checked is logged. The cluster itself refuses a client that a later
//! activation leaves behind.

use std::{
    cmp::Ordering,
    fmt::Display,
    io::{self, Write as _},
};

use taranis_cluster::{
    client::typed::{Reply, hold_messages, non_blocking, session_count},
    module::SERVICES_MAX,
    service::typed::{EVENT_TYPES_QUERY, Exchange, TYPES_QUERY, Verdict},
};

use super::{
    ClientState, CodecError, Data, Notification,
    types::{Root, Types},
};
use crate::{
    Now,
    cluster::{BlockingClient, ClusterClient, ClusterError, QueryOptions},
};

/// The pause before a polled client compares its types again, after they have differed.
pub(super) const RETRY_NS: i64 = 100_000_000;

/// How far the comparison for one kind of message has come.
pub(super) struct Agreement {
    exchange: Exchange,
    /// Where the messages go. Requests go to all services, and one that matches is enough.
    target: QueryOptions,
    /// The number of the session that `search` is about, and of the last one on which messages were allowed.
    session: u64,
    allowed_session: Option<u64>,
    /// It is `None` once messages are allowed.
    search: Option<Search>,
    /// The last result that has allowed them.
    verdict: Option<Verdict>,
    /// The service that has matched last.
    matched: Option<Matched>,
    /// What follows from the last difference.
    conflict_state: ClientState,
    retry_ns: i64,
}

#[derive(Clone, Copy)]
struct Matched {
    service_id: i32,
    version: u16,
    has_same_events: bool,
}

/// The questions to the cluster so far.
#[derive(Default)]
struct Search {
    /// How many services have not matched.
    passed: i32,
    /// Whether an older consumer asks for the types of its own events.
    asks_for_events: bool,
    is_asking: bool,
    /// The first difference, and the first reason why a service has not said what its types are.
    conflict: Option<CodecError>,
    silence: Option<String>,
}

impl Agreement {
    pub(super) fn new(exchange: Exchange) -> Self {
        Self::with_target(exchange, QueryOptions::default())
    }

    pub(super) fn with_target(exchange: Exchange, target: QueryOptions) -> Self {
        Self {
            exchange,
            target,
            session: 0,
            allowed_session: None,
            search: Some(Search::default()),
            verdict: None,
            matched: None,
            conflict_state: ClientState::Retrying,
            retry_ns: i64::MIN,
        }
    }

    /// Returns whether messages were allowed at the end of the last call.
    #[inline]
    pub(super) const fn is_reached(&self) -> bool {
        self.search.is_none()
    }

    /// Returns whether messages are allowed on the client's latest session.
    #[inline]
    pub(super) fn holds_for(&mut self, client: &ClusterClient) -> bool {
        if self.session != session_count(client) {
            (self.session, self.search) = (session_count(client), Some(Search::default()));
        }
        self.is_reached()
    }

    /// Has the types compared again, because the cluster has refused a message for them.
    pub(super) fn reopen(&mut self) {
        self.search.get_or_insert_default();
    }

    /// Returns the state of a client whose poll has failed for its types.
    pub(super) const fn conflict_state(&self) -> ClientState {
        self.conflict_state
    }

    /// Decodes a notification, unless it is from another service. The members judge the events of later versions.
    #[inline]
    pub(super) fn notification<E: Data>(
        &self,
        reply: &Reply<'_>,
        types: &Types,
    ) -> Option<Notification<E>> {
        let &Reply::Notification {
            log_position,
            service_id,
            types_version,
            bytes,
        } = reply
        else {
            return None;
        };
        let is_readable = match self.matched {
            _ if types_version == 0 => false,
            Some(it) if it.service_id != i32::from(service_id) => return None,
            Some(it) if it.version == types_version => it.has_same_events,
            matched => types_version >= types.version && (matched.is_some() || service_id == 0),
        };
        let event = is_readable
            .then(|| types.decode_output(Root::Event, bytes).ok())
            .flatten();
        Some(
            event.map_or(Notification::Missed, |event| Notification::Event {
                event,
                log_position,
            }),
        )
    }

    /// Lets the messages from an earlier session go to a cluster that has replaced their types, and so rejects them.
    pub(super) const fn release_outdated(&mut self) {
        self.allowed_session = Some(self.session);
    }

    /// Asks the cluster, unless messages are allowed. A query is compared at the level of its `options`.
    #[inline]
    pub(super) fn reach(
        &mut self,
        client: &mut BlockingClient,
        types: &Types,
        options: QueryOptions,
    ) -> Result<(), ClusterError> {
        while !self.holds_for(non_blocking(client)) {
            let (target, query) = self.question();
            let answer = client.query_with(target.with_level(options.level), query);
            let answer = match answer.map(|it| it.bytes.to_vec()) {
                Err(error) if !is_refusal(&error) => return Err(error),
                answer => answer,
            };
            if self.session == session_count(non_blocking(client)) {
                self.on_answer(answer, types)?;
            }
        }
        Ok(())
    }

    /// Like [`Self::reach`], but never blocks, and has no timeout. Call it after each poll of the client, which
    /// would otherwise send its unconfirmed messages on a new session. Returns whether messages are allowed.
    #[inline]
    pub(super) fn poll(
        &mut self,
        client: &mut ClusterClient,
        types: &Types,
        now: Now,
    ) -> Result<bool, ClusterError> {
        if self.holds_for(client) {
            return Ok(true);
        }
        let requested = self.ask(client, types, now);
        hold_messages(client, self.allowed_session != Some(self.session));
        requested.map(|()| self.is_reached())
    }

    #[cold]
    fn ask(
        &mut self,
        client: &mut ClusterClient,
        types: &Types,
        now: Now,
    ) -> Result<(), ClusterError> {
        if now.mono_ns < self.retry_ns {
            return Ok(());
        }
        let (options, query) = self.question();
        let search = self.search.get_or_insert_default();
        if !std::mem::replace(&mut search.is_asking, true) {
            client.begin_query(options, query, now);
        }
        let Some(answer) = client.poll_query(now).transpose() else {
            return Ok(());
        };
        search.is_asking = false;
        let concluded = self.on_outcome(answer.map(|it| it.bytes.to_vec()), types);
        concluded.inspect_err(|_| self.retry_ns = now.mono_ns.saturating_add(RETRY_NS))
    }

    /// Takes the outcome of the [question](Self::question). It must be asked again unless messages are allowed.
    pub(super) fn on_outcome(
        &mut self,
        outcome: Result<Vec<u8>, ClusterError>,
        types: &Types,
    ) -> Result<(), ClusterError> {
        match outcome {
            Err(ClusterError::QueryUnanswered { .. }) => Ok(()),
            Err(error) if !is_refusal(&error) => Err(error),
            answer => self.on_answer(answer, types),
        }
    }

    pub(super) fn question(&self) -> (QueryOptions, &'static [u8]) {
        match &self.search {
            Some(search) if search.asks_for_events => (self.target, EVENT_TYPES_QUERY),
            Some(search) if self.exchange == Exchange::Requests => {
                (self.target.with_service(search.passed), TYPES_QUERY)
            }
            _ => (self.target, TYPES_QUERY),
        }
    }

    /// Fails if the types differ. The next call then asks again, because the client's version may be activated.
    fn on_answer(
        &mut self,
        answer: Result<Vec<u8>, ClusterError>,
        types: &Types,
    ) -> Result<(), ClusterError> {
        let mut search = self.search.replace(Search::default()).unwrap_or_default();
        let answer = answer.map_err(|error| error.to_string());
        match answer.and_then(|it| ServiceTypes::of(&it)) {
            // The events that an older consumer may read are those up to the next change of their type.
            Ok(service)
                if self.exchange == Exchange::Events
                    && types.version < service.version
                    && !search.asks_for_events =>
            {
                search.asks_for_events = true;
                self.search = Some(search);
                return Ok(());
            }
            Ok(service) => match service.compare(types, self.exchange) {
                Ok(verdict) => {
                    self.matched = Some(Matched {
                        service_id: search.passed,
                        version: service.version,
                        has_same_events: service.compare(types, Exchange::Events).is_ok(),
                    });
                    self.allow(verdict);
                    return Ok(());
                }
                Err(conflict) if search.conflict.is_none() => {
                    search.conflict = Some(conflict);
                    self.conflict_state = match types.version.cmp(&service.version) {
                        Ordering::Less => ClientState::Outdated,
                        Ordering::Equal => ClientState::Retrying,
                        Ordering::Greater => ClientState::AwaitingActivation,
                    };
                }
                Err(_) => {}
            },
            Err(why) => _ = search.silence.get_or_insert(why),
        }
        search.passed += 1;
        if self.exchange == Exchange::Requests && search.passed < SERVICES_MAX as i32 {
            self.search = Some(search);
        } else if let Some(conflict) = search.conflict {
            return Err(match self.conflict_state {
                ClientState::Retrying => conflict.into(),
                _ => ClusterError::OtherVersion { detail: conflict.0 },
            });
        } else {
            self.allow(unanswered(search.silence.unwrap_or_default()));
        }
        Ok(())
    }

    fn allow(&mut self, verdict: Verdict) {
        if self.verdict.as_ref() != Some(&verdict) {
            log(&verdict, self.exchange);
        }
        (self.search, self.verdict, self.retry_ns) = (None, Some(verdict), i64::MIN);
        self.allowed_session = Some(self.session);
    }
}

/// A comparison for each member and service that a client has sent a query to, and what else it keeps of them.
#[derive(Default)]
pub(super) struct QueryAgreements<T = ()>(Vec<(Agreement, T)>);

impl<T: Default> QueryAgreements<T> {
    #[inline]
    pub(super) fn of(&mut self, options: QueryOptions) -> &mut (Agreement, T) {
        let place = |it: QueryOptions| (it.member, it.service_id);
        let mut all = self.0.iter();
        let known = all.position(|it| place(it.0.target) == place(options));
        let index = known.unwrap_or_else(|| {
            let agreement = Agreement::with_target(Exchange::Queries, options);
            self.0.push((agreement, T::default()));
            self.0.len() - 1
        });
        &mut self.0[index]
    }

    #[inline]
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut (Agreement, T)> {
        self.0.iter_mut()
    }
}

/// A service's answer about its types.
pub(super) struct ServiceTypes {
    version: u16,
    shapes: Vec<u8>,
}

impl ServiceTypes {
    pub(super) fn of(answer: &[u8]) -> Result<Self, String> {
        let parts = answer.split_first_chunk();
        let (version, shapes) = parts.ok_or("the service's answer holds no types")?;
        Ok(Self {
            version: u16::from_le_bytes(*version),
            shapes: shapes.to_vec(),
        })
    }

    /// Fails if the client's types differ.
    pub(super) fn compare(&self, types: &Types, exchange: Exchange) -> Result<Verdict, CodecError> {
        let verdict = types.compare_with_service(&self.shapes, exchange);
        let (own, active, since) = (types.version, self.version, types.since[exchange as usize]);
        let converted = || format!("version {since} converts the {}", exchange.messages());
        let Some(conflict) = verdict
            .difference()
            .or_else(|| (active < since).then(converted))
        else {
            return Ok(verdict);
        };
        let state = if own > active {
            ", which is not active"
        } else {
            ""
        };
        Err(CodecError(format!(
            "this client has the types of version {own}{state}, and they do not match the service's types of \
             version {active}: {conflict}"
        )))
    }
}

/// Returns whether an error is the cluster's answer, which it would give again.
const fn is_refusal(error: &ClusterError) -> bool {
    matches!(
        error,
        ClusterError::QueryRejected { .. }
            | ClusterError::Undecodable { .. }
            | ClusterError::QueriesUnsupported { .. }
            | ClusterError::Unanswerable { .. }
    )
}

pub(super) fn unanswered(why: impl Display) -> Verdict {
    Verdict::not_checked(format_args!("the cluster does not name its own ({why})"))
}

/// Logs a comparison that has not checked everything.
pub(super) fn log(verdict: &Verdict, exchange: Exchange) {
    let messages = exchange.messages();
    if matches!(verdict, Verdict::NotChecked { .. }) {
        warn(format_args!(
            "the types of this client's {messages}: {verdict}"
        ));
    }
}

/// Logs a warning, or prints it if the program logs nothing.
pub(super) fn warn(text: impl Display) {
    if !tracing::enabled!(tracing::Level::WARN) {
        // Nothing can be done about a closed standard error.
        let _ = writeln!(io::stderr(), "taranis: {text}");
    }
    tracing::warn!("{text}");
}
