//! Binds a backup node to the first cluster that reports an identity, a 64-bit number that
//! distinguishes it from other clusters. The node then rejects responses from other clusters
//! (09 §19.4 I).

use taranis_runtime::io::{BlockingOps, Completion, FileOps};

use super::error::BackupError;
use crate::{
    consensus::identity::{Claim, Identity},
    storage::{
        file_writer::{AsyncFile, WriteFailed},
        identity_files::{BACKUP, IdentityFiles},
    },
};

/// The identity of the cluster that is copied.
#[derive(Debug, Default)]
pub(super) struct BackupIdentity {
    identity: Option<Identity>,
    /// The identity files. `None` if the application built the agent without `NodeBuilder`.
    files: Option<IdentityFiles>,
}

impl BackupIdentity {
    pub(super) fn stored_in(mut files: IdentityFiles) -> Self {
        files.store(files.claim(), BACKUP);
        Self {
            identity: files.claim().confirmed(),
            files: Some(files),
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
        self.files.as_ref().is_none_or(IdentityFiles::is_idle)
    }

    /// Advances the writes to the identity files, and stores the cluster's identity once it is
    /// known.
    pub(super) fn work(
        &mut self,
        operations: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<(), WriteFailed> {
        let Some(files) = &mut self.files else {
            return Ok(());
        };
        files.work(operations, blocking_ops)?;
        if let Some(identity) = self.identity
            && files.is_idle()
        {
            files.store(Claim::Confirmed(identity), BACKUP);
        }
        Ok(())
    }

    pub(super) fn take(
        &mut self,
        completion: Completion,
        operations: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) {
        if let Some(files) = &mut self.files {
            files.take(completion, operations, blocking_ops);
        }
    }
}
