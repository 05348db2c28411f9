//! The state of one version of a service, and what the container asks of its types.

use std::cell::{OnceCell, RefCell};

use taranis_cluster::service::typed::{
    Coding, Conversions, Exchange, Hashing, MessageKind, TypedService, Verdict, Work,
};

use super::{
    CodecError, digest,
    service::{Service, last_version},
    shape::{Budget, Tolerance},
    types::{CURRENT, Root, Types},
    upgrade::Steps,
};

pub(super) struct Current<S> {
    pub(super) state: S,
    pub(super) steps: Steps,
    types: OnceCell<Types>,
    /// The budget of requests that follows from the last record of types. Other builds may have further variants.
    recorded: RefCell<Option<Budget>>,
}

impl<S: Service> Current<S> {
    pub(super) fn new(steps: Steps) -> Self {
        Self {
            state: S::default(),
            steps,
            types: OnceCell::new(),
            recorded: RefCell::new(None),
        }
    }

    #[inline]
    pub(super) fn types(&self) -> &Types {
        self.types.get_or_init(Types::of::<S>)
    }

    #[inline]
    pub(super) fn request(&self, bytes: &[u8], coding: Coding) -> Result<S::Request, CodecError> {
        (self.types()).decode_input(
            Root::Request,
            bytes,
            coding,
            self.recorded.borrow().as_ref(),
        )
    }

    #[inline]
    pub(super) fn query(&self, bytes: &[u8]) -> Result<S::Query, CodecError> {
        self.types().decode_input(Root::Query, bytes, CURRENT, None)
    }
}

impl<S: Service> TypedService for Current<S> {
    fn types_version(&self) -> u16 {
        S::VERSION
    }

    fn shapes(&self) -> &[u8] {
        self.types().encoded()
    }

    fn shapes_in_force(&self, version: u16, recorded: &[u8]) -> Vec<u8> {
        let awaits_version = version < last_version::<S>();
        let within = awaits_version.then(|| self.types().encoded_within(recorded));
        within.flatten().unwrap_or_else(|| self.shapes().to_vec())
    }

    fn shapes_for(&self, declared: u16, converted: [bool; 2]) -> Vec<u8> {
        self.steps.shapes_for(self.types(), declared, converted)
    }

    fn conversions(&self) -> Conversions {
        self.steps.conversions()
    }

    fn first_converting(&self, declared: u16, exchange: Exchange) -> Option<u16> {
        self.steps.first_converting(declared, exchange)
    }

    fn follow_record(&self, recorded: &[u8]) -> Verdict {
        self.recorded.replace(Types::recorded_budget(recorded));
        self.types().compare_with_stored(recorded)
    }

    fn compare_with_client(&self, shapes: &[u8], exchange: Exchange) -> [Verdict; 2] {
        [Tolerance::Activation, Tolerance::Client]
            .map(|it| self.types().compare_with_client(shapes, exchange, it))
    }

    fn hash(&self, length_max: usize) -> Option<Hashing> {
        digest::of_whole(&self.state, length_max, &|| true)
    }

    fn hash_of_clone(&self) -> Work<Hashing> {
        digest::of_clone(&self.state, self.types().is_state_shallow)
    }

    fn describe(&self, kind: MessageKind, bytes: &[u8]) -> Option<String> {
        let types = self.types();
        let root = match kind {
            MessageKind::Request => self.request(bytes, CURRENT).map(|_| Root::Request),
            MessageKind::Response => types
                .decode_output::<S::Response>(Root::Response, bytes)
                .map(|_| Root::Response),
            MessageKind::Event => types
                .decode_output::<S::Event>(Root::Event, bytes)
                .map(|_| Root::Event),
        };
        types.describe(root.ok()?, bytes)
    }
}
