//! The test kit and the offline replay, with a service's types.

use std::marker::PhantomData;

use serde::{Serialize, de::DeserializeOwned};
use taranis_cluster::__private::connect_typed;

use super::{
    CodecError, Typed,
    codec::ensure_round_trip,
    decode, encode,
    service::{Service, last_version},
};
use crate::{
    cluster::Output,
    replay::{self, EventKind},
    testing::{self, Failure, ServiceTest, TestCluster},
};

/// Returns a test of a typed service on three simulated members. It compares their digests in place of the
/// bytes of their snapshots, which have the order of the hash maps.
pub fn service_test<S: Service>(make: impl Fn() -> Typed<S> + 'static) -> ServiceTest<Typed<S>> {
    ServiceTest::new(make).ignore_snapshot_bytes()
}

/// A client of a simulated cluster, whose requests are applied exactly once.
///
/// # Panics
/// Its functions panic if a message cannot be encoded or decoded, or would be misread, which fails the test.
#[non_exhaustive]
pub struct TestClient<S>(pub testing::TestClient, PhantomData<fn() -> S>);

impl<S: Service> TestClient<S> {
    /// Opens a session.
    ///
    /// # Errors
    /// Fails like [`TestCluster::connect_exactly_once`].
    pub fn connect(cluster: &mut TestCluster) -> Result<Self, Failure> {
        Ok(Self(
            connect_typed(cluster, last_version::<S>())?,
            PhantomData,
        ))
    }

    /// Sends a request, and returns its response.
    ///
    /// # Errors
    /// Fails like [`TestCluster::request`].
    pub fn request(
        &self,
        cluster: &mut TestCluster,
        request: &S::Request,
    ) -> Result<S::Response, Failure> {
        Ok(received(&cluster.request(self.0, sent(request))?))
    }

    /// Sends a query to the leader, and returns its answer.
    ///
    /// # Errors
    /// Fails like [`TestCluster::query`].
    pub fn query(&self, cluster: &mut TestCluster, query: &S::Query) -> Result<S::Answer, Failure> {
        Ok(received(&cluster.query(self.0, sent(query))?))
    }
}

fn sent<T: Serialize + DeserializeOwned>(message: &T) -> Vec<u8> {
    or_panic(ensure_round_trip(message).and_then(|()| encode(message)))
}

fn received<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> T {
    or_panic(decode(bytes).and_then(|it| ensure_round_trip(&it).map(|()| it)))
}

fn or_panic<T>(result: Result<T, CodecError>) -> T {
    result.unwrap_or_else(|error| panic!("{error}"))
}

/// The messages in one step of an offline [replay](replay::Replay).
#[non_exhaustive]
pub struct Step<S: Service> {
    /// The request, if the event is one that decodes.
    pub request: Option<S::Request>,
    /// The response, unless the request was rejected or had no client.
    pub response: Option<S::Response>,
    /// The events that the service has published.
    pub events: Vec<S::Event>,
}

impl<S: Service> Step<S> {
    /// Decodes a step.
    ///
    /// # Errors
    /// Fails if the service has sent something of another type, as an earlier version may have.
    pub fn decode(step: replay::Step<'_>) -> Result<Self, CodecError> {
        let is_request = step.event.kind == EventKind::Message;
        let request = is_request
            .then(|| decode(&step.event.payload).ok())
            .flatten();
        let (mut response, mut events) = (None, Vec::new());
        for output in step.outputs {
            match output {
                Output::Response { message, .. } => response = Some(decode(message)?),
                Output::Published(message) => events.push(decode(message)?),
                _ => {}
            }
        }
        Ok(Self {
            request,
            response,
            events,
        })
    }
}
