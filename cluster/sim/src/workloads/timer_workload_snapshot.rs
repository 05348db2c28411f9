//! The snapshot format of the timer workload (`TimerWorkload`), a test service that wraps another
//! service and adds timers and service messages to it. The workload's state (`Ledger`) is written
//! before that of the wrapped service.

use std::iter;

use super::timer_workload::{Ledger, Timer};
use taranis_cluster::service::{Cluster, ServiceError, SnapshotReader};

/// The deadline value that encodes a cancelled timer.
const NEVER: i64 = i64::MIN;
/// The maximum length of a piece, which is one message of the snapshot. It fits at the smallest
/// term length.
const PIECE: usize = 8 * 1024;
/// The size of the prefix that holds the length of the encoded state.
const HEAD: usize = size_of::<u64>();

impl Ledger {
    /// Encodes the state as snapshot pieces.
    pub(super) fn to_pieces(&self) -> Vec<Vec<u8>> {
        let words = self.to_words();
        let bytes = [&(words.len() as u64).to_le_bytes(), &words[..]].concat();
        bytes.chunks(PIECE).map(<[u8]>::to_vec).collect()
    }

    /// Reads the state that `to_pieces` encoded from a snapshot.
    pub(crate) fn read(
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<Self, ServiceError> {
        Self::join(|bytes| {
            let piece = snapshot.read(cluster)?;
            bytes.extend_from_slice(piece.ok_or("the timer workload is missing")?);
            Ok(())
        })
    }

    fn join(
        mut next: impl FnMut(&mut Vec<u8>) -> Result<(), ServiceError>,
    ) -> Result<Self, ServiceError> {
        let mut bytes = Vec::new();
        next(&mut bytes)?;
        let head = bytes.first_chunk::<HEAD>().copied();
        let length = u64::from_le_bytes(head.ok_or("timer workload has no length")?);
        while ((bytes.len() - HEAD) as u64) < length {
            next(&mut bytes)?;
        }
        Self::of_words(&bytes[HEAD..])
    }

    fn to_words(&self) -> Vec<u8> {
        let mut timers: Vec<(i64, &Timer)> = self.timers.iter().collect();
        timers.sort_by_key(|(id, _)| *id);
        let of_timers = timers.into_iter().flat_map(|(id, timer)| {
            let head = [
                id,
                timer.deadline.unwrap_or(NEVER),
                timer.before.len() as i64,
            ];
            head.into_iter().chain(timer.before.iter().copied())
        });
        let head = [
            self.begun,
            self.called_off,
            self.done.0,
            self.done.1,
            self.digest,
            self.messages.len() as i64,
        ];
        let numbers = head.into_iter().chain(self.messages.iter().copied());
        let numbers = numbers.chain(of_timers);
        numbers.flat_map(i64::to_le_bytes).collect()
    }

    fn of_words(words: &[u8]) -> Result<Self, ServiceError> {
        let mut words = words.as_chunks().0.iter().copied().map(i64::from_le_bytes);
        let mut next = || words.next().ok_or("the timer workload state is truncated");
        let mut ledger = Self {
            begun: next()?,
            called_off: next()?,
            done: (next()?, next()?),
            digest: next()?,
            ..Self::default()
        };
        for _ in 0..next()? {
            ledger.messages.push_back(next()?);
        }
        while let Ok(id) = next() {
            let deadline = Some(next()?).filter(|deadline| *deadline != NEVER);
            let count = usize::try_from(next()?)?;
            let before = iter::repeat_with(&mut next).take(count);
            let before = before.collect::<Result<_, _>>()?;
            ledger.timers.insert(id, Timer { before, deadline });
        }
        Ok(ledger)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timer_workload_round_trips_through_a_snapshot() {
        let mut ledger = Ledger::default();
        for _ in 0..2_000 {
            ledger.begin(1_000);
        }
        ledger.on_timer(1, 9_000, 640).unwrap();
        let pieces = ledger.to_pieces();
        assert!(pieces.len() > 1 && pieces.iter().all(|piece| piece.len() <= PIECE));
        let read = |pieces: &[Vec<u8>]| {
            let mut pieces = pieces.iter();
            Ledger::join(|bytes| {
                bytes.extend(pieces.next().ok_or("no more")?);
                Ok(())
            })
        };
        let again = read(&pieces).unwrap();
        assert_eq!(again.to_pieces(), pieces);
        assert_eq!(again.left(), ledger.left());
        assert!(read(&pieces[..1]).is_err());
    }
}
