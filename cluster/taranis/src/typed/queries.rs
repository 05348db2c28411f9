//! A gateway's queries.
//!
//! A client has one query at a time, and the comparisons of types are queries too. So the comparison for
//! requests goes first, then that for queries, and then the application's query. One that is interrupted begins again.

use taranis_cluster::__private::request_timeout;

use super::{
    Data,
    agreement::QueryAgreements,
    codec::{decode, encode_into},
    types::Types,
};
use crate::{
    Now,
    cluster::{ClusterClient, ClusterError, QueryOptions},
};

/// An answer, and the log position whose state it reflects.
type Answered<A> = Result<(A, i64), ClusterError>;

/// The application's query, from its beginning until its answer is taken.
pub(super) struct Queries<A> {
    agreements: QueryAgreements,
    bytes: Vec<u8>,
    stage: Stage<A>,
}

enum Stage<A> {
    Idle,
    Pending {
        options: QueryOptions,
        deadline_ns: i64,
        /// Whether it is the client's current query.
        is_sent: bool,
    },
    Ended(Answered<A>),
}

impl<A: Data> Queries<A> {
    pub(super) fn new() -> Self {
        Self {
            agreements: QueryAgreements::default(),
            bytes: Vec::new(),
            stage: Stage::Idle,
        }
    }

    /// Abandons the last query, and begins another.
    pub(super) fn begin<Q: Data>(
        &mut self,
        client: &ClusterClient,
        options: QueryOptions,
        query: &Q,
        now: Now,
    ) {
        encode_into(query, &mut self.bytes);
        self.agreements.of(options).ask_again_with(options);
        self.stage = Stage::Pending {
            options,
            deadline_ns: now.mono_ns.saturating_add(request_timeout(client).0),
            is_sent: false,
        };
    }

    /// Advances the query after a poll of the client. `is_free` is false while the requests' types are compared.
    #[inline]
    pub(super) fn advance(
        &mut self,
        (client, types): (&mut ClusterClient, &Types),
        is_free: bool,
        now: Now,
    ) {
        let Stage::Pending {
            options, is_sent, ..
        } = &mut self.stage
        else {
            // A query that was given up would keep the client from sleeping.
            if is_free {
                drop(client.poll_query(now));
            }
            return;
        };
        let agreement = self.agreements.of(*options);
        let agreed = if is_free {
            agreement.poll(client, types, now)
        } else {
            agreement.ask_again_with(*options);
            Ok(false)
        };
        let answered = agreed.and_then(|is_agreed| {
            if !std::mem::replace(is_sent, is_agreed) && is_agreed {
                client.begin_query(*options, &self.bytes, now);
            }
            let Some(answer) = is_agreed
                .then(|| client.poll_query(now))
                .transpose()?
                .flatten()
            else {
                return Ok(None);
            };
            let decoded = decode(answer.bytes)?;
            Ok(Some((decoded, answer.log_position)))
        });
        if let Some(answered) = answered.transpose() {
            self.stage = Stage::Ended(answered);
        }
    }

    /// Returns the outcome of the query, once.
    pub(super) fn take(&mut self, client: &ClusterClient, now: Now) -> Option<Answered<A>> {
        match std::mem::replace(&mut self.stage, Stage::Idle) {
            Stage::Ended(answered) => Some(answered),
            Stage::Pending { deadline_ns, .. } if now.mono_ns > deadline_ns => {
                let timeout = request_timeout(client);
                Some(Err(ClusterError::QueryUnanswered { timeout }))
            }
            stage => {
                self.stage = stage;
                None
            }
        }
    }
}
