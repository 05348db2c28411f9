//! The scenarios that users run: a typed service with the settings of `init-config --production`, and a
//! file system for each member.

pub(super) mod rows;
pub(super) mod volumes;

/// The size of a production cluster, and the file system of its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Deployment {
    pub(super) members: usize,
    pub(super) file_system: FileSystem,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileSystem {
    /// ext4 with a journal.
    Ext4,
    Xfs,
}
