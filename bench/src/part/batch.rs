//! The throughput of a stream that is written in batches and read in blocks.

use super::{
    command::TimedPlan,
    timed::{self, MessageCount},
};
use crate::{error::BenchError, pair::Pair, rig::Rig};

/// The number of messages in a batch.
pub(super) const BATCH: usize = 64;
/// The maximum length of a block in bytes.
pub(super) const BLOCK: usize = 16 << 10;

pub(super) fn throughput(
    pair: &Pair<'_>,
    plan: TimedPlan,
    rig: &mut Rig,
) -> Result<String, BenchError> {
    let (mut publication, mut subscription) = rig.one_way()?;
    let (mut messages, mut next) = (vec![vec![7; plan.longest()]; BATCH], 0_u64);
    let put = move || {
        for (message, number) in messages.iter_mut().zip(next..) {
            message[..8].copy_from_slice(&number.to_le_bytes());
        }
        let count = match publication.offer_batch(&messages) {
            Err(refused) if refused.is_temporary() => 0,
            offered => offered?,
        };
        next += count as u64;
        Ok(count)
    };
    let take = move |taken: &mut MessageCount| {
        let mut is_ordered = true;
        let length = subscription.block_poll(BLOCK, |block| {
            for fragment in block.fragments() {
                is_ordered &= taken.take(fragment.payload);
            }
        });
        taken.check(is_ordered).map(|()| length)
    };
    timed::flow(pair, plan, || Ok(put), || Ok(take))
}
