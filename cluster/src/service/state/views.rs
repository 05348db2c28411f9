//! The parts of the service's state that the container's components read or borrow.

use taranis_transport::client::Aeron;

use crate::{
    consensus::{codecs::ClusterTimeUnit, versions::LogFormat},
    service::{
        clustered_service::Role,
        context::ServiceContext,
        error::ContainerError,
        module::ModuleProxy,
        output::{OutputSettings, OutputStream},
        session::{Session, Sessions},
        typed::Conversions,
    },
};

/// A service's place in the cluster and in the log.
#[derive(Clone, Copy, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent of each other"
)]
pub(in crate::service) struct Standing {
    pub(in crate::service) member_id: Option<i32>,
    pub(in crate::service) role: Role,
    pub(in crate::service) leadership_term_id: i64,
    pub(in crate::service) log_position: i64,
    pub(in crate::service) time: i64,
    pub(in crate::service) time_unit: Option<ClusterTimeUnit>,
    pub(in crate::service) version: u16,
    /// Whether the log may hold packs.
    pub(in crate::service) has_packs: bool,
    /// Whether typed requests have budgets.
    pub(in crate::service) has_budgets: bool,
    /// The position of the last snapshot request that the service has passed, or -1.
    pub(in crate::service) snapshot_position: i64,
    /// What the last record of types says about a typed service's messages.
    pub(in crate::service) has_exact_coding: bool,
    /// The clients whose messages a typed service converts.
    pub(in crate::service) conversions: Conversions,
    /// The lowest version whose clients can read its events as they are.
    pub(in crate::service) events_version: u16,
}

/// What answering a session's queries needs.
pub(in crate::service) struct QueryingSession<'a> {
    pub(in crate::service) session: &'a mut Session,
    pub(in crate::service) aeron: &'a Aeron,
    pub(in crate::service) faults: &'a mut Vec<ContainerError>,
}

/// What recording the output stream and sending it to consumers need.
pub(in crate::service) struct Publishing<'a> {
    pub(in crate::service) stream: &'a mut OutputStream,
    pub(in crate::service) sessions: &'a mut Sessions,
    pub(in crate::service) aeron: &'a Aeron,
    pub(in crate::service) faults: &'a mut Vec<ContainerError>,
    pub(in crate::service) context: &'a ServiceContext,
    pub(in crate::service) settings: &'a OutputSettings,
    pub(in crate::service) standing: &'a Standing,
    pub(in crate::service) module: &'a ModuleProxy,
}

impl Standing {
    pub(in crate::service) const fn format(&self) -> LogFormat {
        LogFormat {
            version: self.version,
            has_packs: self.has_packs,
            has_budgets: self.has_budgets,
        }
    }
}
