//! The digests with the hash number 0, which cover a service's own `digest` and its output stream.

use std::cell::Cell;

use crate::{
    consensus::{
        checkpoint::STREAM_ONLY,
        output::{Cursor, mix},
    },
    service::{
        clustered_service::ClusteredService, error::ContainerError, panics::read_only,
        state::ServiceState, typed::types_of,
    },
};

/// The bit by which the version of a digest differs if a typed state has gone into it.
const TYPED_VERSION: u16 = 1 << 14;

thread_local! {
    static HAS_HASHED_TYPED: Cell<bool> = const { Cell::new(false) };
}

/// Notes that the running `digest` has asked a `Typed` for its own. That hash differs from the one in the
/// checkpoints of format 7, and a service that wraps a `Typed` need not pass its `digest_version` on.
pub fn note_typed_digest() {
    HAS_HASHED_TYPED.set(true);
}

/// A digest of the state, which is compared only with those of the same version.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StateDigest {
    pub(super) value: Option<i64>,
    pub(super) version: u16,
}

/// What the last call of the service's `digest` has given.
#[derive(Debug, Default)]
pub(super) struct OwnDigest {
    outcome: Outcome,
    last: StateDigest,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Outcome {
    #[default]
    Absent,
    Present,
    /// This process does not call it again.
    Panicked,
}

impl OwnDigest {
    /// Takes a digest. The output stream counts as state, because a difference in it never heals.
    pub(super) fn take(
        &mut self,
        state: &mut ServiceState,
        service: &dyn ClusteredService,
    ) -> StateDigest {
        let (own, version) = self.call(state, service);
        let end = state.output_cursor();
        let (value, version) = match own {
            own if end == Cursor::START => (own, version),
            Some(own) => (Some(mix(own, end.hash.cast_unsigned())), version),
            None => (Some(end.hash.cast_unsigned()), STREAM_ONLY),
        };
        let value = value.map(u64::cast_signed);
        self.last = StateDigest { value, version };
        self.last
    }

    /// Returns the service's digest and its version. A typed service is not asked, because its state has a series of
    /// its own.
    fn call(
        &mut self,
        state: &mut ServiceState,
        service: &dyn ClusteredService,
    ) -> (Option<u64>, u16) {
        if self.has_panicked() {
            return (None, 0);
        }
        let is_typed = types_of(service, state.standing().version).is_some();
        HAS_HASHED_TYPED.set(false);
        let digest = || (!is_typed).then(|| service.digest()).flatten();
        let called = read_only(|| (digest(), service.digest_version()));
        self.outcome = match called {
            Some((Some(_), _)) => Outcome::Present,
            Some((None, _)) => Outcome::Absent,
            None => {
                state.report(ContainerError::DigestPanicked);
                Outcome::Panicked
            }
        };
        let (digest, version) = called.unwrap_or_default();
        let wraps_typed = digest.is_some() && HAS_HASHED_TYPED.get();
        (
            digest,
            version ^ if wraps_typed { TYPED_VERSION } else { 0 },
        )
    }

    pub(super) const fn last(&self) -> StateDigest {
        self.last
    }

    pub(super) fn is_present(&self) -> bool {
        self.outcome == Outcome::Present
    }

    pub(super) fn has_panicked(&self) -> bool {
        self.outcome == Outcome::Panicked
    }
}
