//! The shapes of a service's six types, what their decoding may cost, and their comparison with those of stored data, a client or a service.

use std::fmt;

use taranis_cluster::service::typed::{Coding, Exchange, Verdict};

use super::{
    codec::{CodecError, decode_all},
    data::{Data, Reader},
    service::Service,
    shape::{Budget, Comparison, Shape, ShapeBuilder, Shapes, Tolerance},
    stack::{self, StackLimit},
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

/// Above this weight, a message is decoded on the large stack.
const LIGHT_MAX: usize = 2 << 10;

/// The coding of what is not in the log.
pub(super) const CURRENT: Coding = Coding {
    is_exact: true,
    has_budgets: true,
};

const STORED: [&str; 2] = ["the data", "this build"];
const CONNECTED: [&str; 2] = ["the client", "the service"];

/// The types of one version.
pub(super) struct Types {
    pub(super) version: u16,
    /// By [`Exchange`], the oldest version in which a client's messages have their present meaning.
    pub(super) since: [u16; 3],
    /// Whether the state's type bounds its depth.
    pub(super) is_state_shallow: bool,
    /// Whether each root is decoded on the large stack.
    is_heavy: [bool; 6],
    /// The budgets of requests and of queries.
    budgets: [Budget; 2],
    pub(super) roots: [Shape; 6],
    shapes: Shapes,
    encoded: Vec<u8>,
}

impl Types {
    pub(super) fn of<S: Service>() -> Self {
        let roots = [
            S::shape,
            S::Request::shape,
            S::Response::shape,
            S::Query::shape,
            S::Answer::shape,
            S::Event::shape,
        ];
        let shapes = ShapeBuilder::build(&roots);
        let is_heavy =
            |root: usize| !shapes.is_shallow(root) || shapes.budget(root).heaviest > LIGHT_MAX;
        Self {
            version: S::VERSION,
            since: [0; 3],
            is_state_shallow: shapes.is_shallow(Root::State as usize),
            is_heavy: ROOTS.map(|it| it != Root::State && is_heavy(it as usize)),
            budgets: [Root::Request, Root::Query].map(|it| shapes.budget(it as usize)),
            roots,
            encoded: shapes.to_bytes(),
            shapes,
        }
    }

    pub(super) fn of_client<S: Service>() -> Self {
        S::upgrade().steps.dated(Self::of::<S>())
    }

    /// Returns the budget of requests that follows from the `recorded` shapes.
    pub(super) fn recorded_budget(recorded: &[u8]) -> Option<Budget> {
        Some(Shapes::from_bytes(recorded)?.budget(Root::Request as usize))
    }

    /// Decodes a request or a query within the budget of these types, or else within the `recorded` one.
    #[inline]
    pub(super) fn decode_input<T: Data>(
        &self,
        root: Root,
        bytes: &[u8],
        coding: Coding,
        recorded: Option<&Budget>,
    ) -> Result<T, CodecError> {
        let budget = recorded.unwrap_or(&self.budgets[usize::from(root == Root::Query)]);
        if coding.has_budgets {
            budget
                .check(bytes)
                .map_err(|why| CodecError::of(bytes.len(), root.noun(), why))?;
        }
        let mut reader = Reader::of_message(bytes);
        (reader.is_former, reader.is_before_mark) = (!coding.is_exact, !coding.has_budgets);
        match self.is_heavy[root as usize] {
            true => stack::decoding(|_| decode_all(reader, root.noun())),
            false => decode_all(reader, root.noun()),
        }
    }

    /// Decodes a response, an answer or an event, however deep it is.
    #[inline]
    pub(super) fn decode_output<T: Data>(&self, root: Root, bytes: &[u8]) -> Result<T, CodecError> {
        let decode = |stack| decode_all(Reader::of_service(bytes, stack), root.noun());
        match self.is_heavy[root as usize] {
            true => stack::decoding(decode),
            false => decode(StackLimit::NONE),
        }
    }

    /// Returns whether two encoded states differ. See [`Shapes::differ`].
    pub(super) fn differ(&self, states: [&[u8]; 2], has_texts: bool) -> bool {
        self.shapes.differ(Root::State as usize, states, has_texts)
    }

    /// Returns the text of a message whose bytes decode.
    pub(super) fn describe(&self, root: Root, bytes: &[u8]) -> Option<String> {
        stack::decoding(|_| self.shapes.describe(root as usize, bytes))
    }

    /// Returns the path at which two encoded states differ.
    pub(super) fn first_difference(&self, states: [&[u8]; 2]) -> String {
        (self.shapes).first_difference(Root::State as usize, "State", states)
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

    /// Compares these types with the `recorded` ones, with which data was stored.
    pub(super) fn compare_with_stored(&self, recorded: &[u8]) -> Verdict {
        self.compare(recorded, 0, STORED, &ROOTS, Tolerance::Stored)
    }

    /// Compares a service that has these types with a client.
    pub(super) fn compare_with_client(
        &self,
        client: &[u8],
        exchange: Exchange,
        tolerance: Tolerance,
    ) -> Verdict {
        self.compare(client, 0, CONNECTED, roots_of(exchange), tolerance)
    }

    /// Compares a client that has these types with a service.
    pub(super) fn compare_with_service(&self, service: &[u8], exchange: Exchange) -> Verdict {
        self.compare(service, 1, CONNECTED, roots_of(exchange), Tolerance::Client)
    }

    /// `side` is the index of the other shapes' owner in `sides`.
    fn compare(
        &self,
        other: &[u8],
        side: usize,
        sides: [&str; 2],
        roots: &[Root],
        tolerance: Tolerance,
    ) -> Verdict {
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
}

pub(super) const fn roots_of(exchange: Exchange) -> &'static [Root] {
    match exchange {
        Exchange::Requests => &[Root::Request, Root::Response],
        Exchange::Queries => &[Root::Query, Root::Answer],
        Exchange::Events => &[Root::Event],
    }
}

impl Root {
    /// Returns what an error calls a value. A type may have another name in the next build.
    const fn noun(self) -> &'static str {
        match self {
            Self::State => "a state of this service",
            Self::Request => "a request of this service",
            Self::Response => "a response of this service",
            Self::Query => "a query of this service",
            Self::Answer => "an answer of this service",
            Self::Event => "an event of this service",
        }
    }
}

impl fmt::Display for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
