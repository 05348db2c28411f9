//! Scripted scenario tests in virtual time. Each runs on a [`Stage`](fixtures::stage::Stage), a fixture for
//! three members, a client and a backup.

mod clock_steps;
mod commands;
mod connects;
mod duty_cycles;
#[cfg(feature = "encryption")]
mod encryption;
mod exactly_once;
mod fixtures;
mod gateways;
mod health;
mod leadership;
mod logins;
mod membership;
mod reads;
mod services;
mod session_timeouts;
mod settings;
mod slow_names;
mod small_mtu;
mod stale_reads;
mod storage;

// The scenes share these imports through `use super::*`.
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::IpAddr,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, Sender, channel},
};

use taranis_archive::conductor::inspector::IntegrityCounter;
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    config::{Bytes, Nanos},
    cycle::{Cycle, Rng},
    mem::counters::{AtomicCounter, CountersReader},
    sbe::{Decode as _, Message as _},
    scheduler::Probe,
    sim::{
        Act, Delay, DiskFaults, Fate, FileDamage, HostId, OnWire, ProcessId, Settings, Simulation,
    },
    testing::allocations,
};
use taranis_transport::{
    client::{Aeron, Counter, Refused},
    counters::{StreamKey, type_id},
    driver::encryption::EncryptionMode,
    security::{AccessControl, Authenticator, Verdict},
};

use self::{
    fixtures::{
        actors::{
            Calls, Closure, Counting, LENGTH, Link, Script, Shared, agent, asker, caller,
            resending_client, streamer,
        },
        fixture::{Fixture, extends},
        ledger::{Ledger, Load, add_counters, mix, words},
        machines::{DiskImage, address, data, snapshot_messages},
        messages::Messages,
        querying::Register,
        roster_stage::{MACHINES, RosterStage, member, members},
        services::{Handled, Idle, Service, forward_messages, handling, ignore_messages, respond},
        stage::{ALL, BACKUP, Stage},
    },
    health::{REPORT_NS, RESUME, SUSPEND, be_patient, causes, command, condition},
    leadership::stalled_log::errors_of,
    logins::guard,
    reads::on,
};
use super::{
    checks::leaks::leaked_recordings,
    cluster::SimCluster,
    configs::{
        self, AERON_DIR, CLIENT, CONSENSUS_PORT, DATA_DIR, INGRESS_PORT, LOG_PORT, SMALL_DATAGRAM,
        SMALL_MTU, ip, machine_of,
    },
    machine::add_backup,
    observer::Observer,
    roster::found,
    workloads::{
        gateway::{Gateway, GatewayControl},
        tally::Tally,
        tally_client::{TallyClient, TallyControl, TallyOptions},
    },
};
use crate::machine::add_node;
use taranis_cluster::{
    admin::local::NEUTRAL,
    client::{
        ClientEvent, ClusterClient, ClusterContext, ClusterError, ClusterSession, Connect, Egress,
        Level, QueryOptions,
    },
    consensus::{
        codecs::{SessionMessageHeader, callers::AnswersRecord, log::NewLeadershipTermEvent},
        diverged::StopDiverged,
        protocol::Code,
        roster::{Change, Roster},
        rules::Rules,
    },
    module::ModuleContext,
    node::{
        Credentials, Member, Members, NodeBuilder, NodeSettings, ThreadingMode,
        simulated::{Machine, add_member},
    },
    service::{
        ClientSession, Cluster, ClusteredService, Rejection, Role, ServiceError, Snapshot,
        SnapshotReader,
    },
    storage::node_state,
};

const MS: u64 = 1_000_000;
const SECOND_NS: u64 = 1_000 * MS;
/// The offset of the template id in a datagram: after the frame's header and the block length.
const TEMPLATE_AT: usize = 34;

/// Leaves the settings at their defaults, which sync.
fn synced(_: &mut NodeSettings) {}

/// Opts out of syncs, so that a power failure loses data and leaves its member impaired.
fn unsynced(settings: &mut NodeSettings) {
    settings.archive.storage.file_sync_level = 0;
}

/// Opts out of frame checksums, so that only a comparison with other members finds damage.
fn bare_frames(settings: &mut NodeSettings) {
    settings.archive.storage.record_checksum = None;
}

/// Both sync levels that recover differently from a power failure.
const SYNC_LEVELS: [fn(&mut NodeSettings); 2] = [synced, unsynced];

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|it| text.contains(it)), "{text}");
}
