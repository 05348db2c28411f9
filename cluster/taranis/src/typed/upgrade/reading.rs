//! The version in which a consumer reads, and the conversion of its events to the consumer's own.
//!
//! The members give a session only the events that its declared version can read. A consumer therefore tries earlier
//! versions until they accept it, and begins again with its own where those events end.

use taranis_cluster::service::typed::Exchange;

use super::Steps;
use crate::cluster::Cursor;
use crate::typed::{
    CodecError,
    data::Data,
    service::{Service, last_version},
    types::{CURRENT, Root, Types},
};

pub(in crate::typed) struct Reading {
    own: Types,
    own_declared: u16,
    steps: Steps,
    /// The version of the types after those that are being read, unless these are the consumer's own.
    later: Option<u16>,
    /// Where it has last begun again.
    turned_at: Option<Cursor>,
    buffers: [Vec<u8>; 2],
}

impl Reading {
    pub(in crate::typed) fn of<S: Service>() -> Self {
        Self {
            own: Types::of_client::<S>(),
            own_declared: last_version::<S>(),
            steps: S::upgrade().steps,
            later: None,
            turned_at: None,
            buffers: Default::default(),
        }
    }

    /// Returns the types that are being read, and the version to declare for them.
    #[inline]
    pub(in crate::typed) fn types(&self) -> (&Types, u16) {
        let step = self.later.and_then(|it| self.steps.to(it));
        step.map_or((&self.own, self.own_declared), |it| {
            (&it.earlier, it.declared)
        })
    }

    /// Turns to the previous types, and returns whether their events can be converted.
    pub(in crate::typed) fn go_back(&mut self) -> bool {
        let (version, oldest) = (
            self.types().0.version,
            self.steps.conversions().oldest(Exchange::Events),
        );
        (1..version).contains(&oldest) && {
            self.later = Some(version);
            true
        }
    }

    /// Turns to the consumer's own types, because the events of earlier ones end at `cursor`. Returns whether that is new.
    pub(in crate::typed) fn go_on(&mut self, cursor: Cursor) -> bool {
        self.turned_at.replace(cursor) != Some(cursor) && self.later.take().is_some()
    }

    #[inline]
    pub(in crate::typed) fn decode<E: Data>(&mut self, bytes: &[u8]) -> Result<E, CodecError> {
        if self.later.is_some() {
            let declared = self.types().1;
            let converted = (self.steps).forward(
                declared,
                Exchange::Events,
                bytes,
                CURRENT,
                &mut self.buffers,
            )?;
            return self.own.decode_output(Root::Event, converted);
        }
        self.own.decode_output(Root::Event, bytes)
    }
}
