//! The paths that this crate has released. The test program does not compile if one disappears.
//!
//! `.ci/api` checks the items in their own crates, but its tool does not follow a re-export from
//! one crate to another. For a glob re-export, one of its items stands for all.
#![expect(unused_imports, reason = "naming a path is the check")]

#[cfg(feature = "cli")]
use taranis::command_line;
use taranis::{
    Bytes, CycleStatus, Halt, HaltReason, IdMap, IdleStrategy, Nanos, Now, Stopping, client,
    config, driver, node, pin, runtime, security, transport, uri,
};
// Released in 41ccdf84.
use taranis::{Program, cluster::ClusterConnection, typed};
// Released in 957d1fb2.
use taranis::replay;
// Released in 7131d61c.
use taranis::{
    Cycled,
    archive::{ControlResponseCode, RecordingDescriptor},
    cluster::{AdminResponseCode, ClusterTimeUnit},
    scheduler, testing,
};
use taranis::{
    archive::{Archive, RecPos, RecordingSignal, SourceLocation, codecs as _, storage},
    cluster::{
        AeronCluster, CloseReason, ClusteredService, EventCode, Members, NewLeadershipTermEvent,
        backup, codecs, diverged, module, operator, rules,
    },
};
