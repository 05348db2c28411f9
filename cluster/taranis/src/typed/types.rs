//! The six types of a service: their shapes, and what is wrong with them.

use std::fmt;

use serde::{Serialize, de::DeserializeOwned};
use taranis_cluster::__private::Exchange;

use super::{
    CodecError,
    codec::{decode, encode, encode_into, ensure_round_trip},
    service::Service,
    shape::{Problem, Shapes, Tolerance, Tracer},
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

/// What tracing has found out about the types of one version.
pub(super) struct Types {
    pub(super) version: u16,
    shapes: Shapes,
    encoded: Vec<u8>,
    problems: [Vec<Problem>; 6],
    /// Whether every sample of the type has decoded to itself, so that its messages need no check.
    is_sound: [bool; 6],
}

impl Types {
    pub(super) fn of<S: Service>() -> Self {
        let mut tracer = Tracer::default();
        let traced = [
            tracer.trace::<S>(Root::State),
            tracer.trace::<S::Request>(Root::Request),
            tracer.trace::<S::Response>(Root::Response),
            tracer.trace::<S::Query>(Root::Query),
            tracer.trace::<S::Answer>(Root::Answer),
            tracer.trace::<S::Event>(Root::Event),
        ];
        let shapes = tracer.finish();
        Self {
            version: S::VERSION,
            encoded: encode(&shapes).expect("postcard can write shapes"),
            shapes,
            is_sound: traced.each_ref().map(|it| it.is_sound),
            problems: traced.map(|it| it.problems),
        }
    }

    pub(super) fn encoded(&self) -> &[u8] {
        &self.encoded
    }

    pub(super) fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.problems.iter().flatten()
    }

    pub(super) fn problems_of(&self, root: Root) -> impl Iterator<Item = &Problem> {
        self.problems[root as usize].iter()
    }

    /// Returns where these types would misread what was stored with the `recorded` ones. Shapes that this
    /// release cannot read are not compared.
    pub(super) fn conflict_with_stored(&self, recorded: &[u8]) -> Option<String> {
        let (recorded, sides) = (decode(recorded).ok()?, ["the data", "this build"]);
        conflict([&recorded, &self.shapes], sides, &ROOTS, Tolerance::None)
    }

    /// Returns where a service with these types and a client would misread each other.
    pub(super) fn conflict_with_client(&self, client: &[u8], exchange: Exchange) -> Option<String> {
        client_conflict([&decode(client).ok()?, &self.shapes], exchange)
    }

    /// Returns where a client with these types and a service would misread each other.
    pub(super) fn conflict_with_service(
        &self,
        service: &[u8],
        exchange: Exchange,
    ) -> Option<String> {
        client_conflict([&self.shapes, &decode(service).ok()?], exchange)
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
        if self.is_sound[root as usize] {
            return Ok(());
        }
        ensure_round_trip(it).map_err(|error| {
            let first = self.problems_of(root).next();
            let problem = first.map(|it| format!(". {it}")).unwrap_or_default();
            CodecError(format!("this {root} would be misread: {error}{problem}"))
        })
    }
}

fn client_conflict(shapes: [&Shapes; 2], exchange: Exchange) -> Option<String> {
    let roots: &[Root] = match exchange {
        Exchange::Requests => &[Root::Request, Root::Response],
        Exchange::Queries => &[Root::Query, Root::Answer],
        Exchange::Events => &[Root::Event],
    };
    conflict(
        shapes,
        ["the client", "the service"],
        roots,
        Tolerance::Widths,
    )
}

fn conflict(
    shapes: [&Shapes; 2],
    sides: [&str; 2],
    roots: &[Root],
    tolerance: Tolerance,
) -> Option<String> {
    let of_root = |root: &Root| Shapes::conflict(shapes, (*root as usize, root), sides, tolerance);
    roots.iter().find_map(of_root)
}

impl fmt::Display for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
