//! The shapes of a service's six types, and their comparison with those of stored data, a client or a service.

use std::fmt;

use taranis_cluster::service::typed::{Exchange, Verdict};

use super::{
    data::Data as _,
    service::Service,
    shape::{Comparison, ShapeBuilder, Shapes, Tolerance},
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

/// The types of one version.
pub(super) struct Types {
    pub(super) version: u16,
    /// Whether the state's type bounds its depth.
    pub(super) is_state_shallow: bool,
    shapes: Shapes,
    encoded: Vec<u8>,
}

impl Types {
    pub(super) fn of<S: Service>() -> Self {
        let shapes = ShapeBuilder::build(&[
            S::shape,
            S::Request::shape,
            S::Response::shape,
            S::Query::shape,
            S::Answer::shape,
            S::Event::shape,
        ]);
        Self {
            version: S::VERSION,
            is_state_shallow: shapes.is_shallow(Root::State as usize),
            encoded: shapes.to_bytes(),
            shapes,
        }
    }

    /// Returns the text of a message whose bytes decode.
    pub(super) fn describe(&self, root: Root, bytes: &[u8]) -> Option<String> {
        self.shapes.describe(root as usize, bytes)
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
