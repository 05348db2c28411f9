//! The cluster and the owner that a running node's record names (09 §19.4 I).

use taranis_runtime::{
    io::{BlockingOps, Completion, FileOps},
    mem::Word64,
};

use super::{
    evidence::IdentityRecord,
    file_writer::{AsyncFile, WriteFailed},
    record::{BACKUP, Ownership, Part},
};
use crate::consensus::identity::{Claim, Identity, Origin, Succession};

/// The confirmed identity of a member, which an archive in its process reads.
#[derive(Clone, Debug)]
pub(crate) struct SharedIdentity(Word64);

impl Default for SharedIdentity {
    fn default() -> Self {
        Self(Word64::alone(0))
    }
}

impl SharedIdentity {
    pub(crate) fn get(&self) -> Option<Identity> {
        Identity::new(self.0.load_relaxed().cast_unsigned())
    }

    pub(crate) fn set(&self, identity: Option<Identity>) {
        (self.0).store_relaxed(identity.map_or(0, Identity::get).cast_signed());
    }
}

/// The identity of a member or a backup node.
#[derive(Debug)]
pub(crate) struct StoredIdentity {
    pub(crate) part: Part<Ownership>,
    /// What the next [`Self::store`] writes. Its claim is the one that is on disk.
    next: Ownership,
    is_storing: bool,
    /// The copy outside the data directories. It is written once they have a confirmed identity.
    record: Option<IdentityRecord>,
    shared: SharedIdentity,
}

impl StoredIdentity {
    pub(crate) fn new(ownership: Ownership, record: Option<IdentityRecord>) -> Self {
        Self {
            part: Part::stored(ownership),
            next: ownership,
            is_storing: false,
            record,
            shared: SharedIdentity::default(),
        }
    }

    /// Keeps `shared` up to date.
    pub(crate) fn share_with(&mut self, shared: SharedIdentity) {
        self.shared = shared;
    }

    /// Makes the identity in a backup's directories the origin of a static member (09 §19.4 I 9).
    pub(crate) fn take_over_backup(&mut self) {
        if let (Claim::Confirmed(identity), Some(BACKUP)) = (self.next.claim, self.next.owner) {
            (self.next.claim, self.next.origin) = (Claim::None, Some(Origin(Some(identity))));
        }
    }

    pub(crate) const fn origin(&self) -> Option<Origin> {
        self.next.origin
    }

    /// Makes [`Self::store`] write no origin.
    pub(crate) const fn forget_origin(&mut self) {
        self.next.origin = None;
    }

    pub(crate) const fn succession(&self) -> Option<Succession> {
        self.next.succession
    }

    pub(crate) const fn has_accepted_loss(&self) -> bool {
        self.next.has_accepted_loss
    }

    /// Sets whether [`Self::store`] writes that a loss has been accepted.
    pub(crate) const fn set_accepted_loss(&mut self, is_accepted: bool) {
        self.next.has_accepted_loss = is_accepted;
    }

    /// Stores an identity in place of the confirmed one. The sessions in the log are then another cluster's.
    pub(crate) fn succeed(&mut self, identity: Identity, succession: Succession, owner: i32) {
        self.next.succession = Some(succession);
        self.next.origin = Some(Origin(None));
        self.next.has_accepted_loss = false;
        self.store(Claim::Confirmed(identity), owner);
    }

    /// Returns the claim that is on disk: no identity, a proposed one or a confirmed one.
    pub(crate) const fn claim(&self) -> Claim {
        self.next.claim
    }

    /// Returns the generation of the archive that the recording log describes.
    pub(crate) const fn generation(&self) -> i64 {
        self.next.generation
    }

    /// Returns the generation of the archive that the node has started with, if that has been used.
    pub(crate) const fn archive_generation(&self) -> Option<i64> {
        self.next.archive_generation
    }

    /// Sets the generation that [`Self::store`] writes.
    pub(crate) const fn set_generation(&mut self, generation: i64) {
        self.next.generation = generation;
    }

    /// Queues the write of this claim and owner. No earlier write may be pending.
    pub(crate) fn store(&mut self, claim: Claim, owner: i32) {
        self.part.set(Ownership {
            claim,
            owner: Some(owner),
            archive_generation: Some(self.next.generation),
            ..self.next
        });
        self.is_storing = !self.part.is_stored();
    }
}

impl AsyncFile for StoredIdentity {
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        match &mut self.record {
            Some(record) => record.take(completion, files, blocking_ops),
            None => Some(completion),
        }
    }

    /// Call this after the part is carried.
    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, WriteFailed> {
        if self.is_storing && self.part.is_stored() {
            (self.next.claim, self.is_storing) = (self.part.get().claim, false);
            self.shared.set(self.next.claim.confirmed());
        }
        Ok(match (self.next.claim, &mut self.record) {
            (Claim::Confirmed(identity), Some(record)) => {
                record.work(identity, files, blocking_ops)
            }
            _ => 0,
        })
    }

    #[inline]
    fn is_idle(&self) -> bool {
        let to_record = self.record.as_ref().zip(self.next.claim.confirmed());
        !self.is_storing && to_record.is_none_or(|(record, identity)| record.has(identity))
    }
}
