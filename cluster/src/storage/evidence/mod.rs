//! What shows outside a member's directories that it has had data (09 §19.4 A).

mod data_pointer;
mod identity_record;

use std::path::PathBuf;

pub(crate) use self::{
    data_pointer::DataPointer,
    identity_record::{IdentityRecord, RecordPlace},
};

/// Why a member with empty directories may not be a new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// This file shows that it has had a cluster.
    File(PathBuf),
    /// Its earlier runs may have left no such file, for this reason.
    Unavailable(&'static str),
}
