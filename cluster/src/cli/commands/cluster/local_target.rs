//! Decides whether the member on this machine is the one that a command means.

use std::{collections::BTreeSet, path::Path};

use taranis_runtime::{clock::Now, mem::RegionMapper};
use taranis_transport::{
    counters::type_id,
    tools::stat::Stat,
    uri::{ChannelUri, keys},
};

use crate::{
    cli::client::{Endpoint, refused},
    client::ENDPOINTS_VARIABLE,
    node::NodeError,
};

/// The members that use a driver.
#[derive(Debug, Default)]
pub(super) struct LocalMembers {
    cluster_ids: BTreeSet<i32>,
    /// The endpoints on which the driver receives, as their channels name them.
    endpoints: BTreeSet<String>,
}

impl LocalMembers {
    /// Finds none if the driver cannot be read. The command then says why.
    pub(super) fn of(dir: &Path) -> Self {
        let Ok(stat) = Stat::open(&RegionMapper::of_files_to_read(), dir) else {
            return Self::default();
        };
        let sample = stat.sample(Now::read());
        let modules = sample.of_type(type_id::CONSENSUS_MODULE_STATE);
        let channels = sample.of_type(type_id::RECEIVE_CHANNEL_STATUS);
        let endpoint_of = |label: &str| {
            let channel = label.split(' ').find_map(|it| ChannelUri::parse(it).ok())?;
            channel.get(keys::ENDPOINT).map(str::to_owned)
        };
        Self {
            cluster_ids: modules
                .filter_map(|it| Some(i32::from_le_bytes(*it.key.first_chunk()?)))
                .collect(),
            endpoints: channels.filter_map(|it| endpoint_of(&it.label)).collect(),
        }
    }

    /// Returns whether the driver has one member, and that listens on one of these endpoints.
    pub(super) fn is_among(&self, supplied: &[Endpoint]) -> bool {
        self.cluster_ids.len() == 1 && self.listens_on(supplied)
    }

    fn listens_on(&self, supplied: &[Endpoint]) -> bool {
        let mut endpoints = self.endpoints.iter();
        endpoints.any(|own| supplied.iter().any(|it| it.is(own)))
    }

    /// Fails if the variable has supplied endpoints, and none is of a member in `dir`.
    pub(super) fn check_against(&self, supplied: &[Endpoint], dir: &Path) -> Result<(), NodeError> {
        if self.cluster_ids.is_empty() || supplied.is_empty() || self.listens_on(supplied) {
            return Ok(());
        }
        Err(refused(format!(
            "the member in {} belongs to another cluster than {ENDPOINTS_VARIABLE}, so nothing was done; \
             name the one that you mean with --aeron-dir or --endpoints",
            dir.display()
        )))
    }

    /// Fails if several clusters share the driver.
    pub(super) fn check_alone(&self, dir: &Path) -> Result<(), NodeError> {
        if self.cluster_ids.len() <= 1 {
            return Ok(());
        }
        Err(refused(format!(
            "the driver in {} has members of the clusters {:?}; choose one with --cluster-id",
            dir.display(),
            Vec::from_iter(&self.cluster_ids)
        )))
    }
}
