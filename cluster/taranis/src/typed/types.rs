//! The six types of a service: their shapes, and what is wrong with them.

use std::fmt;

use serde::{Serialize, de::DeserializeOwned};
use taranis_cluster::__private::{Exchange, Verdict};

use super::{
    CodecError,
    codec::{decode, encode_into, ensure_round_trip},
    service::Service,
    shape::{Comparison, Problem, Role, Shapes, Tolerance, Traced, Tracer},
};

/// One of a service's types. The order is that of the recorded shapes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Root {
    State,
    Request,
    Response,
    Query,
    Answer,
    Event,
}

const ROOTS: [Root; 6] = [
    Root::State,
    Root::Request,
    Root::Response,
    Root::Query,
    Root::Answer,
    Root::Event,
];

const STORED: [&str; 2] = ["the data", "this build"];
const CONNECTED: [&str; 2] = ["the client", "the service"];

/// What tracing has found out about the types of one version.
pub(super) struct Types {
    pub(super) version: u16,
    is_traced: bool,
    /// Whether the state's type bounds its depth.
    pub(super) is_state_shallow: bool,
    shapes: Shapes,
    encoded: Vec<u8>,
    /// The messages of a type that is sound need no check of their own.
    traced: [Traced; 6],
}

impl Types {
    /// Traces all types, for the service itself.
    pub(super) fn of<S: Service>() -> Self {
        Self::trace::<S>(|_| true)
    }

    /// Traces only the messages that a client exchanges.
    pub(super) fn of_client<S: Service>(exchanges: &[Exchange]) -> Self {
        Self::trace::<S>(|root| exchanges.iter().any(|it| roots_of(*it).contains(&root)))
    }

    fn trace<S: Service>(is_wanted: impl Fn(Root) -> bool) -> Self {
        let mut tracer = Tracer::default();
        let traced = ROOTS.map(|root| match root {
            _ if !S::TRACES_TYPES || !is_wanted(root) => tracer.skip(),
            Root::State => tracer.trace::<S>(root, Role::State),
            // A service can offer a request to itself.
            Root::Request => tracer.trace::<S::Request>(root, Role::ComparedMessage),
            Root::Response => tracer.trace::<S::Response>(root, Role::ComparedMessage),
            Root::Query => tracer.trace::<S::Query>(root, Role::Message),
            Root::Answer => tracer.trace::<S::Answer>(root, Role::Message),
            Root::Event => tracer.trace::<S::Event>(root, Role::ComparedMessage),
        });
        let shapes = tracer.finish();
        Self {
            version: S::VERSION,
            is_traced: S::TRACES_TYPES,
            is_state_shallow: shapes.is_shallow(Root::State as usize),
            encoded: shapes.to_bytes(),
            shapes,
            traced,
        }
    }

    pub(super) fn encoded(&self) -> &[u8] {
        &self.encoded
    }

    /// Returns the encoded shapes without the variants that they add to the `recorded` ones.
    pub(super) fn encoded_within(&self, recorded: &[u8]) -> Option<Vec<u8>> {
        let recorded = Shapes::from_bytes(recorded)?;
        let comparison = Comparison {
            shapes: [&recorded, &self.shapes],
            sides: STORED,
            tolerance: Tolerance::Stored,
        };
        Some(comparison.without_added_variants().to_bytes())
    }

    pub(super) fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.traced.iter().flat_map(|it| &it.problems)
    }

    pub(super) fn problems_of(&self, root: Root) -> impl Iterator<Item = &Problem> {
        self.traced[root as usize].problems.iter()
    }

    pub(super) fn problems_in(&self, exchange: Exchange) -> impl Iterator<Item = &Problem> {
        roots_of(exchange)
            .iter()
            .flat_map(|it| self.problems_of(*it))
    }

    /// Compares these types with the `recorded` ones, with which data was stored.
    pub(super) fn compare_with_stored(&self, recorded: &[u8]) -> Verdict {
        self.compare((recorded, 0), STORED, &ROOTS, Tolerance::Stored)
    }

    /// Compares a service that has these types with a client.
    pub(super) fn compare_with_client(
        &self,
        client: &[u8],
        exchange: Exchange,
        tolerance: Tolerance,
    ) -> Verdict {
        self.compare((client, 0), CONNECTED, roots_of(exchange), tolerance)
    }

    /// Compares a client that has these types with a service.
    pub(super) fn compare_with_service(&self, service: &[u8], exchange: Exchange) -> Verdict {
        self.compare(
            (service, 1),
            CONNECTED,
            roots_of(exchange),
            Tolerance::Client,
        )
    }

    /// `side` is the index of the other shapes' owner in `sides`.
    fn compare(
        &self,
        (other, side): (&[u8], usize),
        sides: [&str; 2],
        roots: &[Root],
        tolerance: Tolerance,
    ) -> Verdict {
        if !self.is_traced {
            return Verdict::not_checked("this build has set Service::TRACES_TYPES to false");
        }
        let Some(other) = Shapes::from_bytes(other) else {
            let owner = sides[side];
            return Verdict::not_checked(format_args!("{owner} has no readable record of types"));
        };
        let mut shapes = [&self.shapes; 2];
        shapes[side] = &other;
        let comparison = Comparison {
            shapes,
            sides,
            tolerance,
        };
        let of_root = |root: &Root| comparison.verdict(*root as usize, root);
        roots.iter().map(of_root).collect()
    }

    /// Encodes a client's message, unless the service would read another.
    #[inline]
    pub(super) fn encode<'b, T: Serialize + DeserializeOwned>(
        &self,
        root: Root,
        message: &T,
        buffer: &'b mut Vec<u8>,
    ) -> Result<&'b [u8], CodecError> {
        self.check(root, message)?;
        encode_into(message, buffer)
    }

    /// Decodes a message to a client, unless the service may have written another.
    #[inline]
    pub(super) fn decode<T: Serialize + DeserializeOwned>(
        &self,
        root: Root,
        bytes: &[u8],
    ) -> Result<T, CodecError> {
        let message = decode(bytes)?;
        self.check(root, &message).map(|()| message)
    }

    #[inline]
    fn check<T: Serialize + DeserializeOwned>(&self, root: Root, it: &T) -> Result<(), CodecError> {
        if self.traced[root as usize].is_sound {
            return Ok(());
        }
        ensure_round_trip(it).map_err(|error| {
            let first = self.problems_of(root).find(|it| it.is_about_encoding());
            let problem = first.map(|it| format!(". {it}")).unwrap_or_default();
            CodecError(format!("this {root} would be misread: {error}{problem}"))
        })
    }
}

const fn roots_of(exchange: Exchange) -> &'static [Root] {
    match exchange {
        Exchange::Requests => &[Root::Request, Root::Response],
        Exchange::Queries => &[Root::Query, Root::Answer],
        Exchange::Events => &[Root::Event],
    }
}

impl fmt::Display for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
