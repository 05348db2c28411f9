//! A resource of the consensus module during startup.

use std::mem;

use crate::module::error::ModuleError;

/// A resource that is either being added or ready.
pub(crate) enum Slot<A, B> {
    Coming(A),
    There(B),
    Taken,
}

impl<A, B> Slot<A, B> {
    pub(crate) fn poll(
        &mut self,
        poll: impl FnOnce(A) -> Result<Result<B, A>, ModuleError>,
    ) -> Result<(), ModuleError> {
        *self = match mem::replace(self, Self::Taken) {
            Self::Coming(coming) => match poll(coming)? {
                Ok(there) => Self::There(there),
                Err(coming) => Self::Coming(coming),
            },
            slot => slot,
        };
        Ok(())
    }
}
