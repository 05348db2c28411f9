//! The earlier clients whose messages a typed service converts (09 §19.4 Y 16).

use taranis_runtime::sbe::Message as _;

use super::{Exchange, types_of};
use crate::{consensus::types::TypeConversions, service::ClusteredService};

/// For each [`Exchange`], the oldest version whose clients are converted, or 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conversions(pub [u16; 3]);

impl Conversions {
    /// Returns the entry for these messages.
    #[inline]
    pub const fn oldest(self, exchange: Exchange) -> u16 {
        let Self([requests, queries, events]) = self;
        match exchange {
            Exchange::Requests => requests,
            Exchange::Queries => queries,
            Exchange::Events => events,
        }
    }

    /// Returns the version that a client has `declared`, if these messages of its are converted.
    #[inline]
    pub(in crate::service) fn of(self, declared: Option<u16>, exchange: Exchange) -> Option<u16> {
        declared.filter(|it| (1..=*it).contains(&self.oldest(exchange)))
    }

    /// Returns messages that `recorded` converts and these do not, with the version of their clients.
    pub(in crate::service) fn lack(self, recorded: Self) -> Option<(Exchange, u16)> {
        let all = Exchange::ALL.into_iter().zip(recorded.0);
        all.filter(|it| it.1 > 0)
            .find(|(exchange, oldest)| self.of(Some(*oldest), *exchange).is_none())
    }
}

/// Returns the encoded conversions of a build, for all versions of its types.
pub(in crate::service) fn conversions_of(service: &dyn ClusteredService) -> Vec<u8> {
    let (all, mut bytes) = (RecordedConversions::default(), Vec::new());
    all.announcing(service, 0).encode(&mut bytes);
    bytes
}

/// The conversions in a record of types.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordedConversions {
    pub(super) in_force: Conversions,
    /// What the leader's build has for the types of each version that may follow, the newest first.
    announced: Vec<(u16, Conversions)>,
}

impl RecordedConversions {
    /// Returns these with the announcements of a build.
    pub(super) fn announcing(&self, service: &dyn ClusteredService, version: u16) -> Self {
        let newest = types_of(service, *service.versions().end());
        let all = std::iter::successors(newest, |it| {
            let before = it
                .types_version()
                .checked_sub(1)
                .filter(|it| *it > version)?;
            // A build without earlier versions has the same types for all.
            types_of(service, before).filter(|it| it.types_version() <= before)
        });
        let mut announced = Vec::from_iter(all.map(|it| (it.types_version(), it.conversions())));
        while announced
            .pop_if(|it| it.1 == Conversions::default())
            .is_some()
        {}
        Self {
            in_force: self.in_force,
            announced,
        }
    }

    /// Puts what was announced for a version into force.
    pub(super) fn activate(&mut self, version: u16) {
        let announced = self.announced.iter().find(|it| it.0 <= version);
        self.in_force = announced.map(|it| it.1).unwrap_or_default();
    }

    pub(super) fn decode(bytes: &[u8]) -> Self {
        let mut all = Self::default();
        for it in TypeConversions::all(bytes) {
            let conversions = Conversions([it.requests, it.queries, it.events]);
            match it.types_version {
                0 => all.in_force = conversions,
                version => all.announced.push((version, conversions)),
            }
        }
        all
    }

    pub(super) fn encode(&self, record: &mut Vec<u8>) {
        let in_force = Some((0, self.in_force)).filter(|it| it.1 != Conversions::default());
        for (types_version, Conversions([requests, queries, events])) in
            in_force.iter().chain(&self.announced).copied()
        {
            let message = TypeConversions {
                types_version,
                requests,
                queries,
                events,
            };
            record.extend(message.to_vec());
        }
    }
}
