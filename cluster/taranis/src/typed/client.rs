//! The blocking client that takes a service's types.

use std::{collections::VecDeque, time::Duration};

use taranis_cluster::{
    client::typed::{
        declare_version, non_blocking, request_guarded, take_notifications, take_replies,
    },
    connection::client_of,
    service::typed::Exchange,
};

use super::{
    Notification,
    agreement::{Agreement, QueryAgreements},
    codec::encode_into,
    service::{Service, last_version},
    types::{Root, Types},
};
use crate::{
    Now,
    cluster::{ClusterClient, ClusterConnection, ClusterError, QueryOptions},
};

/// A blocking client of the service `S`. It starts a media driver if none runs, and leaves signals alone.
///
/// Before the first request and the first query of each session, it compares its types with those of the version in force.
#[non_exhaustive]
pub struct Client<S: Service> {
    connection: ClusterConnection,
    buffer: Vec<u8>,
    types: Types,
    requests: Agreement,
    queries: QueryAgreements,
    notifications: VecDeque<Notification<S::Event>>,
}

impl<S: Service> Client<S> {
    /// Connects to the members with these ingress endpoints, written as `0=host:port,1=host:port`. Each
    /// request is applied [exactly once](ClusterClient::exactly_once), even if the leader fails.
    ///
    /// # Errors
    /// Fails like [`ClusterConnection::open`].
    pub fn connect(endpoints: &str) -> Result<Self, ClusterError> {
        Self::connect_with(client_of(endpoints)?.exactly_once())
    }

    /// Connects with the options of `client`, such as its credentials. Each request is applied
    /// [exactly once](ClusterClient::begin), as with [`Self::connect`]. A cluster that cannot tell what became of
    /// a request is still sent it, but only once.
    ///
    /// # Errors
    /// Fails like [`ClusterConnection::open_with`].
    pub fn connect_with(mut client: ClusterClient) -> Result<Self, ClusterError> {
        declare_version(&mut client, last_version::<S>());
        take_replies(&mut client, |_| {});
        Ok(Self {
            connection: ClusterConnection::open_with(client)?,
            buffer: Vec::new(),
            types: Types::of_client::<S>(),
            requests: Agreement::new(Exchange::Requests),
            queries: QueryAgreements::default(),
            notifications: VecDeque::new(),
        })
    }

    /// Sends a request, and waits for its response.
    ///
    /// # Errors
    /// Fails like [`BlockingClient::request`](crate::cluster::BlockingClient::request), and with
    /// [`ClusterError::Rejected`] for the service's own [`Rejection`](crate::cluster::Rejection). If the cluster's types
    /// differ, it fails with [`ClusterError::OtherVersion`], or within one version with [`ClusterError::Codec`].
    pub fn request(&mut self, request: &S::Request) -> Result<S::Response, ClusterError> {
        let (connection, types) = (&mut self.connection, &self.types);
        let request = encode_into(request, &mut self.buffer);
        (self.requests).reach(connection, types, QueryOptions::default())?;
        let guard = |client: &mut _, now| self.requests.poll(client, types, now).map(drop);
        let response = request_guarded(connection, request, guard)?;
        Ok(types.decode_output(Root::Response, response)?)
    }

    /// Asks the leader. The answer reflects every request that has had its response.
    ///
    /// # Errors
    /// Fails like [`BlockingClient::query`](crate::cluster::BlockingClient::query), or with
    /// [`ClusterError::Codec`].
    pub fn query(&mut self, query: &S::Query) -> Result<S::Answer, ClusterError> {
        Ok(self.query_with(QueryOptions::default(), query)?.0)
    }

    /// Asks as the options say, and also returns the log position whose state the answer reflects.
    ///
    /// # Errors
    /// Fails like [`Self::query`].
    pub fn query_with(
        &mut self,
        options: QueryOptions,
        query: &S::Query,
    ) -> Result<(S::Answer, i64), ClusterError> {
        let (connection, types) = (&mut self.connection, &self.types);
        let query = encode_into(query, &mut self.buffer);
        let agreement = &mut self.queries.of(options).0;
        loop {
            agreement.reach(connection, types, options)?;
            let answer = connection.query_with(options, query).and_then(|it| {
                Ok((
                    types.decode_output(Root::Answer, it.bytes)?,
                    it.log_position,
                ))
            });
            // The answer on a new session may be from a cluster with other types.
            let is_timeout = matches!(answer, Err(ClusterError::QueryUnanswered { .. }));
            if is_timeout || agreement.holds_for(non_blocking(connection)) {
                return answer;
            }
        }
    }

    /// Returns the next [notification](super::Context::notify), or `None` if there is none within `timeout`. Those
    /// that arrive during a request or a query wait for this call. It also keeps the session alive.
    ///
    /// # Errors
    /// Fails like [`BlockingClient::poll`](crate::cluster::BlockingClient::poll), or if the types of the requests differ.
    pub fn next_notification(
        &mut self,
        timeout: Duration,
    ) -> Result<Option<Notification<S::Event>>, ClusterError> {
        let (connection, types, began_ns) =
            (&mut self.connection, &self.types, Now::read().mono_ns);
        let mut has_polled = false;
        loop {
            (self.requests).reach(connection, types, QueryOptions::default())?;
            if self.notifications.is_empty() {
                take_notifications(connection, |it| {
                    self.notifications
                        .extend(self.requests.notification(&it, types))
                });
            }
            let waited = Duration::from_nanos((Now::read().mono_ns - began_ns).unsigned_abs());
            if !self.notifications.is_empty() || has_polled && waited >= timeout {
                return Ok(self.notifications.pop_front());
            }
            connection.idle_for(Duration::ZERO, |_| {})?;
            has_polled = true;
        }
    }

    /// Returns the client that takes bytes, to which [`encode`](super::encode) and [`decode`](super::decode) lead.
    pub const fn connection(&mut self) -> &mut ClusterConnection {
        &mut self.connection
    }
}
