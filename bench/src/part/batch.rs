//! The throughput of a stream that is written in batches and read in blocks.

use taranis_transport::client::{ExclusivePublication, Subscription};

use super::{
    command::TimedPlan,
    timed::{self, MessageCount},
};
use crate::{aeron_wire::taken, error::BenchError, pair::Pair, rig::Rig, wire::HEADER};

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
    let size = plan.longest();
    let (mut messages, mut next) = (vec![7; BATCH * size], 0_u64);
    let put = move || {
        for (message, number) in messages.chunks_exact_mut(size).zip(next..) {
            message[..8].copy_from_slice(&number.to_le_bytes());
        }
        let count = offer_batch(&mut publication, &messages, size)?;
        next += count as u64;
        Ok(count)
    };
    let take = move |taken: &mut MessageCount| read_block(&mut subscription, size, taken);
    timed::flow(pair, plan, || Ok(put), || Ok(take))
}

/// Offers the messages of `size` bytes each that lie in `messages`, and returns how many of them
/// were accepted.
#[inline]
fn offer_batch(
    publication: &mut ExclusivePublication,
    messages: &[u8],
    size: usize,
) -> Result<usize, BenchError> {
    let mut count = 0;
    for message in messages.chunks_exact(size) {
        if !taken(publication.offer(message))? {
            break;
        }
        count += 1;
    }
    Ok(count)
}

/// Reads one block of messages of `size` bytes each, and returns its length.
#[inline]
fn read_block(
    subscription: &mut Subscription,
    size: usize,
    taken: &mut MessageCount,
) -> Result<usize, BenchError> {
    let (framed, mut is_ordered) = ((HEADER + size).next_multiple_of(HEADER), true);
    let length = subscription.block_poll(BLOCK, |block| {
        // A padding block has only a header, and so no whole frame.
        for frame in block.bytes().chunks_exact(framed) {
            is_ordered &= taken.take(&frame[HEADER..HEADER + size]);
        }
    });
    taken.check(is_ordered).map(|()| length)
}
