//! Converts messages between the versions of a service, one version at a time (09 §19.4 Y 16).
//!
//! Each step goes from bytes to bytes. One without a conversion therefore needs no code, and a client of the
//! current version pays nothing.

use std::sync::Arc;

use taranis_cluster::service::typed::{Coding, Conversions, Exchange};

use crate::typed::{
    CodecError,
    data::{Data, Encoder, Form},
    service::{Service, last_version},
    shape::{ShapeBuilder, Tolerance},
    types::{Root, Types, roots_of},
};

/// Replaces a buffer with the converted message, and returns whether there is one.
type Convert = Box<
    dyn Fn(&VersionStep, &[u8], Coding, &mut Vec<u8>) -> Result<bool, CodecError> + Send + Sync,
>;

/// The way from one version's types to the next.
pub(in crate::typed) struct VersionStep {
    pub(in crate::typed) earlier: Types,
    /// What the clients of the earlier types declare.
    pub(in crate::typed) declared: u16,
    later: Types,
    /// Both are by [`Exchange`].
    forward: [Option<Convert>; 3],
    back: [Option<Convert>; 3],
}

/// The steps up to one version, the oldest first.
#[derive(Clone, Default)]
pub(in crate::typed) struct Steps(Vec<Arc<VersionStep>>);

const fn exchange_of(root: Root) -> Exchange {
    match root {
        Root::State | Root::Request | Root::Response => Exchange::Requests,
        Root::Query | Root::Answer => Exchange::Queries,
        Root::Event => Exchange::Events,
    }
}

impl VersionStep {
    pub(in crate::typed) fn between<P: Service, S: Service>() -> Self {
        Self {
            earlier: Types::of::<P>(),
            declared: last_version::<P>(),
            later: Types::of::<S>(),
            forward: [const { None }; 3],
            back: [const { None }; 3],
        }
    }

    pub(in crate::typed) fn set_forward<A: Data, B: Data>(
        &mut self,
        root: Root,
        convert: fn(A) -> B,
    ) {
        self.forward[exchange_of(root) as usize] =
            Some(Box::new(move |step, bytes, coding, buffer| {
                let message = match root {
                    Root::Event => step.earlier.decode_output(root, bytes),
                    _ => step.earlier.decode_input(root, bytes, coding, None),
                };
                Encoder::encode(&convert(message?), Form::Compared, buffer);
                Ok(true)
            }));
    }

    pub(in crate::typed) fn set_back<A: Data, B: Data>(
        &mut self,
        root: Root,
        convert: impl Fn(A) -> Option<B> + Send + Sync + 'static,
    ) {
        self.back[exchange_of(root) as usize] = Some(Box::new(move |step, bytes, _, buffer| {
            let message = convert(step.later.decode_output(root, bytes)?);
            Ok(message
                .map(|it| Encoder::encode(&it, Form::Compared, buffer))
                .is_some())
        }));
    }

    const fn converts(&self, exchange: Exchange) -> bool {
        self.forward[exchange as usize].is_some()
    }

    /// Returns whether these messages of an earlier client get through.
    fn passes(&self, exchange: Exchange) -> bool {
        let verdict = || {
            (self.later).compare_with_client(self.earlier.encoded(), exchange, Tolerance::Client)
        };
        self.converts(exchange) || verdict().difference().is_none()
    }
}

impl Steps {
    pub(in crate::typed) fn and(mut self, mut step: VersionStep) -> Self {
        step.earlier = self.dated(step.earlier);
        self.0.push(Arc::new(step));
        self
    }

    pub(in crate::typed) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the steps between a client of the version `declared` and the last version.
    fn after(&self, declared: u16) -> impl DoubleEndedIterator<Item = &VersionStep> {
        (self.0.iter().map(|it| &**it)).filter(move |it| it.later.version > declared)
    }

    /// Returns the step to the types that have this version.
    pub(in crate::typed) fn to(&self, types_version: u16) -> Option<&VersionStep> {
        self.after(0).find(|it| it.later.version == types_version)
    }

    /// Returns the first version after `declared` that converts these messages.
    pub(in crate::typed) fn first_converting(
        &self,
        declared: u16,
        exchange: Exchange,
    ) -> Option<u16> {
        let step = self.after(declared).find(|it| it.converts(exchange))?;
        Some(step.later.version)
    }

    /// Returns `types` with the last versions that have converted its messages.
    pub(in crate::typed) fn dated(&self, mut types: Types) -> Types {
        types.since = Exchange::ALL.map(|exchange| {
            let last = self.after(0).rev().find(|it| it.converts(exchange));
            last.map_or(0, |it| it.later.version)
        });
        types
    }

    /// Returns the oldest clients that can be converted.
    pub(in crate::typed) fn conversions(&self) -> Conversions {
        Conversions(Exchange::ALL.map(|exchange| {
            let passing = self.after(0).rev().take_while(|it| it.passes(exchange));
            let oldest = passing.last().map(|it| it.earlier.version);
            oldest
                .filter(|it| self.first_converting(*it, exchange).is_some())
                .unwrap_or(0)
        }))
    }

    /// Returns the shapes of `types` as a client of the version `declared` sees them, if its requests or its queries
    /// are `converted`.
    pub(in crate::typed) fn shapes_for(
        &self,
        types: &Types,
        declared: u16,
        converted: [bool; 2],
    ) -> Vec<u8> {
        let (mut roots, own) = (
            types.roots,
            self.after(declared).next().map_or(types, |it| &it.earlier),
        );
        let exchanges = Exchange::ALL.into_iter().zip(converted).filter(|it| it.1);
        for root in exchanges.flat_map(|it| roots_of(it.0)) {
            roots[*root as usize] = own.roots[*root as usize];
        }
        ShapeBuilder::build(&roots).to_bytes()
    }

    /// Converts a request, a query or an event of the version `declared`. The result may be in one of the buffers.
    #[inline(never)]
    pub(in crate::typed) fn forward<'b>(
        &self,
        declared: u16,
        exchange: Exchange,
        mut bytes: &'b [u8],
        coding: Coding,
        [converted, spare]: &'b mut [Vec<u8>; 2],
    ) -> Result<&'b [u8], CodecError> {
        let mut is_converted = false;
        for step in self.after(declared) {
            if let Some(convert) = &step.forward[exchange as usize] {
                convert(
                    step,
                    if is_converted { converted } else { bytes },
                    coding,
                    spare,
                )?;
                std::mem::swap(converted, spare);
                is_converted = true;
            }
        }
        if is_converted {
            bytes = converted;
        }
        Ok(bytes)
    }

    /// Converts the response, the answer or the notification in `message` for a client of the version `declared`.
    /// Returns whether that client gets one.
    #[inline(never)]
    pub(in crate::typed) fn back(
        &self,
        declared: u16,
        exchange: Exchange,
        message: &mut Vec<u8>,
        spare: &mut Vec<u8>,
    ) -> Result<bool, CodecError> {
        for step in self.after(declared).rev() {
            if let Some(convert) = &step.back[exchange as usize] {
                if !convert(step, message, crate::typed::types::CURRENT, spare)? {
                    return Ok(false);
                }
                std::mem::swap(message, spare);
            }
        }
        Ok(true)
    }
}
