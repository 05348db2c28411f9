//! Binds a backup node to the first cluster that reports an identity, a 64-bit number that
//! distinguishes it from other clusters. The node then rejects responses from other clusters
//! (09 §19.4 I).

use taranis_runtime::io::{BlockingOps, FileOps};

use super::error::BackupError;
use crate::{
    consensus::identity::{Claim, Identity},
    storage::{
        file_writer::{AsyncFile, WriteFailed},
        record::{BACKUP, RecordWriter},
        stored_identity::StoredIdentity,
    },
};

/// The identity of the cluster that is copied.
#[derive(Debug)]
pub(super) struct BackupIdentity {
    identity: Option<Identity>,
    /// It lets the node reject other clusters after a restart too.
    files: StoredIdentity,
}

impl BackupIdentity {
    pub(super) fn stored_in(record: &RecordWriter) -> Self {
        let mut files = StoredIdentity::new(record.record().ownership, None);
        files.store(files.claim(), BACKUP);
        Self {
            identity: files.claim().confirmed(),
            files,
        }
    }

    /// Rejects a response from a member of another cluster. The first identity that a response
    /// carries becomes this node's own. A response without an identity is accepted.
    pub(super) fn check(
        &mut self,
        reported: Option<Identity>,
        endpoint: &str,
    ) -> Result<(), BackupError> {
        let Some(theirs) = reported else {
            return Ok(());
        };
        let ours = *self.identity.get_or_insert(theirs);
        if ours == theirs {
            return Ok(());
        }
        Err(BackupError::OtherCluster {
            endpoint: endpoint.to_owned(),
            theirs: theirs.get(),
            ours: ours.get(),
        })
    }

    pub(super) fn is_idle(&self) -> bool {
        self.files.is_idle()
    }

    /// Carries the cluster's identity into the record once it is known.
    pub(super) fn work(
        &mut self,
        record: &mut RecordWriter,
        operations: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<(), WriteFailed> {
        record.carry(&mut self.files.part, |record, it| record.ownership = it);
        self.files.work(operations, blocking_ops)?;
        if let Some(identity) = self.identity
            && self.files.is_idle()
        {
            self.files.store(Claim::Confirmed(identity), BACKUP);
        }
        Ok(())
    }
}
