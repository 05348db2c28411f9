//! What the services report about themselves: their digests, their checkpoints, the ends of their output
//! streams, and the versions that they support.

use std::collections::{BTreeMap, VecDeque};

use crate::consensus::{
    checkpoint::Checkpoint,
    codecs::digest::ServiceDigest,
    output::{OutputEnd, mix},
    types::TypeConversions,
    versions::{ServiceVersions, Supported},
};

/// The maximum length of each queue. Both are drained in each duty cycle of a running member.
const QUEUED_MAX: usize = 1_024;

/// The reports that no component has taken yet.
#[derive(Debug)]
pub(crate) struct ServiceReports {
    digests: VecDeque<ServiceDigest>,
    checkpoints: VecDeque<Checkpoint>,
    /// By service id. It is `None` for a container of Aeron.
    versions: Vec<Option<Supported>>,
    has_typed_service: bool,
    /// By service id. Those of the newest types come first.
    conversions: BTreeMap<i32, Vec<TypeConversions>>,
    /// By service id.
    output_ends: Vec<Option<OutputEnd>>,
}

impl ServiceReports {
    pub(super) fn of(service_count: usize) -> Self {
        Self {
            digests: VecDeque::new(),
            checkpoints: VecDeque::new(),
            versions: vec![None; service_count],
            has_typed_service: false,
            conversions: BTreeMap::new(),
            output_ends: vec![None; service_count],
        }
    }

    pub(crate) const fn has_typed_service(&self) -> bool {
        self.has_typed_service
    }

    pub(super) fn on_digest(&mut self, digest: ServiceDigest) {
        if self.digests.len() < QUEUED_MAX {
            self.digests.push_back(digest);
        }
    }

    pub(super) fn on_checkpoint(&mut self, checkpoint: Checkpoint) {
        if self.checkpoints.len() < QUEUED_MAX {
            self.checkpoints.push_back(checkpoint);
        }
    }

    pub(super) fn on_versions(&mut self, versions: ServiceVersions<'_>) {
        let ServiceVersions {
            lowest,
            highest,
            packs,
            budgets,
            ..
        } = versions;
        self.has_typed_service |= versions.is_typed;
        if let Ok(id) = usize::try_from(versions.service_id)
            && let Some(supported) = self.versions.get_mut(id)
        {
            *supported = Some(Supported {
                lowest,
                highest,
                packs,
                budgets,
            });
            let conversions = TypeConversions::all(versions.conversions).collect();
            self.conversions.insert(versions.service_id, conversions);
        }
    }

    pub(super) fn on_output_end(&mut self, end: OutputEnd) {
        if let Ok(id) = usize::try_from(end.service_id)
            && let Some(known) = self.output_ends.get_mut(id)
        {
            *known = Some(end);
        }
    }

    /// Returns the hash of the output stream that ends at `position`, or the sum if several do.
    pub(crate) fn output_hash_at(&self, position: i64) -> Option<i64> {
        let ends = self.output_ends.iter().flatten();
        let hashes = ends.filter(|it| it.position == position).map(|it| it.hash);
        hashes.reduce(i64::wrapping_add)
    }

    pub(crate) fn has_digests(&self) -> bool {
        !self.digests.is_empty()
    }

    pub(crate) fn next_digest(&mut self) -> Option<ServiceDigest> {
        self.digests.pop_front()
    }

    pub(crate) fn has_checkpoints(&self) -> bool {
        !self.checkpoints.is_empty()
    }

    pub(crate) fn next_checkpoint(&mut self) -> Option<Checkpoint> {
        self.checkpoints.pop_front()
    }

    /// Returns the ids of the services that take checkpoints.
    pub(crate) fn checkpointing(&self) -> impl Iterator<Item = i32> {
        let services = (0..).zip(&self.versions);
        services.filter_map(|(id, versions)| versions.map(|_| id))
    }

    /// Returns a hash of the conversions that the services have for `version`, or 0 if they have none.
    pub(crate) fn conversions(&self, version: u16) -> i64 {
        let of_services = self.conversions.iter().filter_map(|(id, all)| {
            let it = all.iter().find(|it| it.types_version <= version)?;
            let oldest = [it.requests, it.queries, it.events];
            (oldest != [0; 3]).then(|| {
                let begun = mix(1, id.cast_unsigned().into());
                oldest.into_iter().map(u64::from).fold(begun, mix)
            })
        });
        of_services.fold(0, u64::wrapping_add).cast_signed()
    }

    /// Returns the versions that all services of this member support.
    pub(crate) fn supported(&self) -> Supported {
        let all = self.versions.iter();
        let all = all.map(|versions| versions.unwrap_or(Supported::FIRST));
        all.reduce(Supported::and).unwrap_or(Supported::FIRST)
    }
}
