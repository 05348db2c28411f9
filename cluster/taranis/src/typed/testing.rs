//! The test kit and the offline replay, with a service's types.

use std::{marker::PhantomData, sync::OnceLock};

use taranis_cluster::{
    service::typed::{Exchange, TYPES_QUERY},
    testing::cluster::{connect_typed, refuse_client},
};

use super::{
    CodecError, Data, Typed,
    agreement::{ServiceTypes, log, unanswered},
    data::{hash, hash_checked},
    decode, encode,
    service::{Service, last_version},
    types::{Root, Types},
};
use crate::{
    cluster::Output,
    replay::{self, EventKind},
    testing::{self, Failure, FailureKind, ServiceTest, TestCluster},
};

/// Returns a test of a typed service on three simulated members. It compares their digests in place of the
/// bytes of their snapshots, which have the order of the hash maps.
pub fn service_test<S: Service>(make: impl Fn() -> Typed<S> + 'static) -> ServiceTest<Typed<S>> {
    ServiceTest::new(make).ignore_snapshot_bytes()
}

/// A client of a simulated cluster, whose requests are applied exactly once. Like a [`Client`](super::Client), it
/// compares its types with the service's before its first request and its first query.
///
/// # Panics
/// Its functions panic if a message cannot be decoded, or if one of its conversions changes it, which fails the test.
#[non_exhaustive]
pub struct TestClient<S>(pub testing::TestClient, Compared, PhantomData<fn() -> S>);

/// Whether the requests have been compared, and the queries.
#[derive(Default)]
struct Compared([OnceLock<()>; 2]);

impl<S: Service> TestClient<S> {
    /// Opens a session.
    ///
    /// # Errors
    /// Fails like [`TestCluster::connect_exactly_once`].
    pub fn connect(cluster: &mut TestCluster) -> Result<Self, Failure> {
        Ok(Self(
            connect_typed(cluster, last_version::<S>())?,
            Compared::default(),
            PhantomData,
        ))
    }

    /// Sends a request, and returns its response.
    ///
    /// # Errors
    /// Fails like [`TestCluster::request`], or if the service has other types.
    pub fn request(
        &self,
        cluster: &mut TestCluster,
        request: &S::Request,
    ) -> Result<S::Response, Failure> {
        self.compare(cluster, Exchange::Requests)?;
        let response = cluster.request(self.0, checked::<S, _>(Root::Request, request))?;
        Ok(received::<S, _>(Root::Response, &response))
    }

    /// Sends a query to the leader, and returns its answer.
    ///
    /// # Errors
    /// Fails like [`TestCluster::query`], or if the service has other types.
    pub fn query(&self, cluster: &mut TestCluster, query: &S::Query) -> Result<S::Answer, Failure> {
        self.compare(cluster, Exchange::Queries)?;
        let answer = cluster.query(self.0, checked::<S, _>(Root::Query, query))?;
        Ok(received::<S, _>(Root::Answer, &answer))
    }

    fn compare(&self, cluster: &mut TestCluster, exchange: Exchange) -> Result<(), Failure> {
        let compared = &self.1.0[usize::from(exchange == Exchange::Queries)];
        if compared.get().is_some() {
            return Ok(());
        }
        let service = match cluster.query(self.0, TYPES_QUERY) {
            Ok(answer) => ServiceTypes::of(&answer),
            Err(failure) if failure.kind() != FailureKind::Client => return Err(failure),
            Err(_) => Err("the service takes bytes, or has not answered".to_owned()),
        };
        let types = Types::of_client::<S>();
        let verdict =
            service.map_or_else(|why| Ok(unanswered(why)), |it| it.compare(&types, exchange));
        log(
            &verdict.map_err(|it| refuse_client(cluster, &it.0))?,
            exchange,
        );
        compared.get_or_init(|| ());
        Ok(())
    }
}

/// Returns the bytes of a message, and panics unless they decode to it.
fn checked<S: Service, T: Data>(root: Root, message: &T) -> Vec<u8> {
    let bytes = or_panic(encode(message));
    let copy: T = or_panic(decode(&bytes));
    let hashed =
        hash_checked(message, &|| true).unwrap_or_else(|stop| panic!("in a {root}, {stop}"));
    if Ok(hashed) != hash(&copy, usize::MAX, &|| true) {
        let text_of = |it| Types::of::<S>().describe(root, &or_panic(encode(it)));
        let [text, other] = [message, &copy].map(|it| text_of(it).unwrap_or_default());
        panic!("the {root} `{text}` would be read as `{other}`");
    }
    bytes
}

fn received<S: Service, T: Data>(root: Root, bytes: &[u8]) -> T {
    let message = or_panic(Types::of::<S>().decode_output(root, bytes));
    // Only a request has a limit of levels.
    if decode::<T>(bytes).is_ok() {
        checked::<S, _>(root, &message);
    }
    message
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
