//! A client's comparison of its types with those of the version in force, before its first message.
//!
//! The cluster itself refuses a client that a later activation leaves behind. A cluster that does not say what
//! its types are is not compared.

use taranis_cluster::__private::{Exchange, TYPES_QUERY};

use super::{CodecError, types::Types};
use crate::{
    Now,
    cluster::{BlockingClient, ClusterClient, ClusterError, QueryOptions},
};

/// How far the comparison for one kind of message has come.
pub(super) struct Agreement {
    exchange: Exchange,
    /// The service to ask next. A request goes to all services, and one that matches is enough.
    service_id: i32,
    /// The conflict with the first service.
    conflict: Option<String>,
    is_asking: bool,
    is_reached: bool,
}

impl Agreement {
    pub(super) const fn new(exchange: Exchange) -> Self {
        Self::with_service(exchange, 0)
    }

    pub(super) const fn with_service(exchange: Exchange, service_id: i32) -> Self {
        Self {
            exchange,
            service_id,
            conflict: None,
            is_asking: false,
            is_reached: false,
        }
    }

    #[inline]
    pub(super) const fn is_reached(&self) -> bool {
        self.is_reached
    }

    /// Asks the cluster, unless the types are known to match. A query is compared where `options` send it.
    #[inline]
    pub(super) fn reach(
        &mut self,
        client: &mut BlockingClient,
        types: &Types,
        options: QueryOptions,
    ) -> Result<(), ClusterError> {
        while !self.is_reached {
            let answer = client.query_with(self.options(options), TYPES_QUERY);
            self.on_answer(answer.map(|it| it.bytes), types)?;
        }
        Ok(())
    }

    /// Like [`Self::reach`], but never blocks, and has no timeout. Returns whether the types match.
    #[inline]
    pub(super) fn poll(
        &mut self,
        client: &mut ClusterClient,
        types: &Types,
        now: Now,
    ) -> Result<bool, ClusterError> {
        if self.is_reached {
            return Ok(true);
        }
        if !std::mem::replace(&mut self.is_asking, true) {
            client.begin_query(self.options(QueryOptions::default()), TYPES_QUERY, now);
        }
        if let Some(answer) = client.poll_query(now).transpose() {
            self.is_asking = false;
            if !matches!(answer, Err(ClusterError::QueryUnanswered { .. })) {
                self.on_answer(answer.map(|it| it.bytes), types)?;
            }
        }
        Ok(self.is_reached)
    }

    const fn options(&self, options: QueryOptions) -> QueryOptions {
        match self.exchange {
            Exchange::Queries => options,
            Exchange::Requests | Exchange::Events => options.with_service(self.service_id),
        }
    }

    /// Fails if the types differ. The next call then asks again, because the client's version may be activated.
    fn on_answer(
        &mut self,
        answer: Result<&[u8], ClusterError>,
        types: &Types,
    ) -> Result<(), ClusterError> {
        let conflict = match answer {
            Ok(bytes) => self.compare(bytes, types),
            // There is no further service.
            Err(ClusterError::Unanswerable { .. }) if self.conflict.is_some() => {
                self.service_id = 0;
                return Err(CodecError(self.conflict.take().unwrap_or_default()).into());
            }
            Err(
                ClusterError::QueryRejected { .. }
                | ClusterError::QueriesUnsupported { .. }
                | ClusterError::Unanswerable { .. },
            ) => None,
            Err(error) => return Err(error),
        };
        match conflict {
            None => self.is_reached = true,
            Some(conflict) if self.exchange == Exchange::Requests => {
                self.conflict.get_or_insert(conflict);
                self.service_id += 1;
            }
            Some(conflict) => return Err(CodecError(conflict).into()),
        }
        Ok(())
    }

    fn compare(&self, answer: &[u8], types: &Types) -> Option<String> {
        let (version, shapes) = answer.split_first_chunk()?;
        let (own, active) = (types.version, u16::from_le_bytes(*version));
        // An older consumer may read the events up to the change.
        if self.exchange == Exchange::Events && own < active {
            return None;
        }
        let conflict = types.conflict_with_service(shapes, self.exchange)?;
        let state = if own > active {
            ", which is not active"
        } else {
            ""
        };
        Some(format!(
            "this client has the types of version {own}{state}, and they do not match the service's types of \
             version {active}: {conflict}"
        ))
    }
}
