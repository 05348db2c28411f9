//! Extra work that a seed gives the simulated services: large snapshots and a flood of timers.

use std::iter;

use crate::plan::{Feature, Plan};
use taranis_cluster::service::{Cluster, ServiceError, SnapshotReader};

/// The length of one piece of snapshot padding. It fits in one message at the smallest term length.
const PIECE_LENGTH: usize = 4_096;
/// A large snapshot has this many pieces of padding.
const PADDING: usize = 128;
/// The number of timers that a service schedules at once in a flood. Their requests exceed one term
/// buffer of the channel to the consensus module.
const FLOOD_TIMERS: usize = 2_500;
/// The service of `Flood::late_member` idles this many times before it schedules its timers.
const LATE_ROUNDS: usize = 2_000;

/// What a service does in addition to its own work. The default is nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExtraLoad {
    /// Each snapshot contains this many pieces of padding.
    pub(crate) padding: usize,
    pub(crate) flood: Option<Flood>,
}

/// A flood of timers: one client message makes every service schedule thousands of them in a single
/// callback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Flood {
    /// The flood follows the client message with this number.
    pub(crate) after_task: i64,
    /// The service of this member starts its flood later than the others.
    pub(crate) late_member: i32,
}

impl ExtraLoad {
    pub(crate) fn of(plan: &Plan) -> Self {
        let flood = Flood {
            after_task: (1 + plan.seed % plan.shape.bids as u64).cast_signed(),
            late_member: (plan.seed % plan.shape.voters as u64) as i32,
        };
        Self {
            padding: if plan.has(Feature::LargeSnapshots) {
                PADDING
            } else {
                0
            },
            flood: plan.has(Feature::TimerFlood).then_some(flood),
        }
    }

    pub(crate) fn padding(self) -> impl Iterator<Item = Vec<u8>> + Send {
        iter::repeat_n(vec![0xA5; PIECE_LENGTH], self.padding)
    }

    pub(super) const fn padding_length(self) -> usize {
        self.padding * PIECE_LENGTH
    }

    pub(super) fn read_padding(
        self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        for expected in self.padding() {
            if snapshot.read(cluster)? != Some(&expected) {
                return Err("the padding of a snapshot is damaged".into());
            }
        }
        Ok(())
    }

    /// Returns how many extra timers the service must schedule after the client message numbered
    /// `task`. The late member's service idles first.
    pub(super) fn timers_after(
        self,
        task: i64,
        cluster: &mut Cluster<'_>,
    ) -> Result<usize, ServiceError> {
        let Some(flood) = self.flood.filter(|flood| flood.after_task == task) else {
            return Ok(0);
        };
        if cluster.member_id() == Some(flood.late_member) {
            (0..LATE_ROUNDS).try_for_each(|_| cluster.idle())?;
        }
        Ok(FLOOD_TIMERS)
    }
}
