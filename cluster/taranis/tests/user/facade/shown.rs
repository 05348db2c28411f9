//! Items that the manual names in its prose, or has named in a release. This file only has to compile.
#![expect(unused_imports, reason = "the paths are the test")]

use taranis::{
    Bytes, HaltReason, IdMap, IdleStrategy,
    archive::{ArchiveError, PersistentError, RecPos, Replay, ResponseRoute, Session},
    client::{
        Block, Claim, Client, ExclusivePublication, Image, ImageHandlers, ImageInfo, Refused,
        Subscription,
    },
    cluster::{
        ClusterConnection, ClusterSession, Consumer, Output, ServiceContext, Snapshot,
        operator::StoppedMember,
    },
    config::system_environment,
    node::{Credentials, Invoked, MemberStatus, run_member},
    pin::{allowed_cores, pin_current_thread},
    scheduler::{ReadyDriven, RoundRobin},
    security::{Authenticator, AuthorisationService, CredentialsSupplier},
    testing::{FailureKind, TestCluster},
    uri::ChannelUriBuilder,
};
