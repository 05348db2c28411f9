//! The check that every member has applied each answered bid exactly once, in the order that the
//! responses reported.

use super::{
    auction::bid,
    bids::Bids,
    workload::{GLOBAL_ID_BASE, Workload},
};

/// The state that one member's service publishes in its counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceState {
    /// The number of bids applied.
    pub count: i64,
    /// A digest of the sequence number, id and bytes of every applied bid.
    pub digest: u64,
    /// The log position after the last applied bid.
    pub position: i64,
}

/// The result of comparing the client's responses with the members' states.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The number of bids that were answered.
    pub acknowledged: u64,
    /// The number of unanswered bids, plus the most answered bids that any one member is missing.
    pub(crate) lost: u64,
    /// The number of bids applied more than once, or sequence numbers assigned more than once.
    pub(crate) duplicated: u64,
    /// Whether all members have the digest that the client computed, at the same log position.
    pub(crate) digest_equal: bool,
    /// A description of each difference. It is empty if the verification passed.
    pub differences: Vec<String>,
}

impl Verdict {
    /// Returns whether the verification passed.
    pub fn holds(&self) -> bool {
        self.differences.is_empty()
    }

    fn differ(&mut self, text: String) {
        self.differences.push(text);
    }
}

/// Compares the client's responses with each member's service state. `members` has the id of each,
/// and `None` for a member whose counters could not be read.
pub fn verify(
    bids: &Bids,
    workload: &Workload,
    members: &[(usize, Option<ServiceState>)],
) -> Verdict {
    let mut verdict = Verdict {
        acknowledged: bids.acknowledged() as u64,
        digest_equal: true,
        ..Verdict::default()
    };
    let unanswered = (bids.count() - bids.acknowledged()) as u64;
    if unanswered > 0 {
        let first = bids.settled();
        verdict.differ(format!(
            "{unanswered} bids were never answered, starting with bid {first}"
        ));
    }
    verdict.differences.extend_from_slice(bids.conflicts());
    verdict.duplicated += bids.conflicts().len() as u64;
    let digest = client_digest(bids, workload, &mut verdict);
    let (mut missing, mut surplus) = (0, 0);
    for (member, state) in members {
        let Some(state) = state else {
            verdict.digest_equal = false;
            verdict.differ(format!(
                "node {member}: its service's counters can't be read"
            ));
            continue;
        };
        let applied = u64::try_from(state.count).unwrap_or(0);
        if applied != verdict.acknowledged {
            let acknowledged = verdict.acknowledged;
            verdict.differ(format!(
                "node {member}: {applied} bids applied, {acknowledged} answered"
            ));
        }
        missing = missing.max(verdict.acknowledged.saturating_sub(applied));
        surplus = surplus.max(applied.saturating_sub(bids.count() as u64));
        if Some(state.digest) != digest {
            verdict.digest_equal = false;
            let expected =
                digest.map_or_else(|| "none".to_owned(), |digest| format!("{digest:016x}"));
            verdict.differ(format!(
                "node {member}: digest {:016x} at log position {}, but the responses give {expected}",
                state.digest, state.position
            ));
        }
    }
    let states = members.iter().filter_map(|(_, state)| *state);
    let mut positions = states.clone().map(|state| state.position);
    if let Some(first) = positions.next()
        && positions.any(|position| position != first)
    {
        verdict.digest_equal = false;
        let all: Vec<_> = states.map(|state| state.position.to_string()).collect();
        verdict.differ(format!(
            "log positions after the last bid differ: {}",
            all.join(", ")
        ));
    }
    verdict.lost = unanswered + missing;
    verdict.duplicated += surplus;
    verdict
}

/// Returns the digest of the answered bids in sequence order, or `None` if their sequence numbers
/// are not consecutive from 1.
fn client_digest(bids: &Bids, workload: &Workload, verdict: &mut Verdict) -> Option<u64> {
    let mut by_number: Vec<(i64, i64)> = Vec::with_capacity(bids.acknowledged());
    let mut newest_in_order = 0;
    for (id, number, is_repeated) in bids.answered() {
        // Bids that were sent once travelled in order on one stream. Only a resent bid may be
        // overtaken.
        if !is_repeated {
            if number < newest_in_order {
                verdict.differ(format!(
                    "bid {id} has number {number}, an earlier bid has number {newest_in_order}"
                ));
            }
            newest_in_order = newest_in_order.max(number);
        }
        by_number.push((number, id));
    }
    by_number.sort_unstable();
    let mut digest = 0;
    for (expected, (number, id)) in (1..).zip(by_number.iter().copied()) {
        if number != expected {
            if number < expected {
                verdict.duplicated += 1;
                verdict.differ(format!(
                    "number {number} was given to bid {id} and to another one"
                ));
            } else {
                verdict.differ(format!("no answered bid has number {expected}"));
            }
            return None;
        }
        let index = usize::try_from(id).ok()?;
        digest = bid::digest(digest, number, GLOBAL_ID_BASE + id, &workload.bid(index));
    }
    Some(digest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::demo::{options::Sizes, schedule::Schedule};

    const COUNT: usize = 50;

    fn workload() -> Workload {
        Workload::new(Sizes { min: 32, max: 288 })
    }

    /// Applies bids in the given order as a service would. Returns the resulting state and each
    /// bid's sequence number.
    fn service(order: &[usize]) -> (ServiceState, Vec<(usize, i64)>) {
        let (mut digest, mut numbers) = (0, Vec::new());
        for (number, index) in (1..).zip(order.iter().copied()) {
            let id = GLOBAL_ID_BASE + index as i64;
            digest = bid::digest(digest, number, id, &workload().bid(index));
            numbers.push((index, number));
        }
        let count = order.len() as i64;
        let state = ServiceState {
            count,
            digest,
            position: 4_096 + 256 * count,
        };
        (state, numbers)
    }

    fn answered(numbers: &[(usize, i64)]) -> Bids {
        let mut bids = Bids::new(COUNT, Schedule::new(0, 1_000_000));
        while bids.next_due(i64::MAX).is_some() {
            bids.on_sent();
        }
        for (index, number) in numbers {
            bids.on_answer(*index as i64, *number, 1_000_000);
        }
        bids
    }

    fn judge(bids: &Bids, members: &[Option<ServiceState>]) -> Verdict {
        let members: Vec<_> = members.iter().copied().enumerate().collect();
        verify(bids, &workload(), &members)
    }

    fn in_order() -> Vec<usize> {
        (0..COUNT).collect()
    }

    /// Applies the bids in `order` on node 1 and in the correct order on the others, and checks
    /// that the verdict blames node 1.
    fn one_bad(order: &[usize]) -> Verdict {
        let (good, numbers) = service(&in_order());
        let (bad, _) = service(order);
        let verdict = judge(&answered(&numbers), &[Some(good), Some(bad), Some(good)]);
        assert!(!verdict.holds() && !verdict.digest_equal, "{verdict:?}");
        assert!(
            verdict
                .differences
                .iter()
                .any(|text| text.starts_with("node 1: digest ")),
            "{verdict:?}"
        );
        assert!(
            !verdict
                .differences
                .iter()
                .any(|text| text.starts_with("node 0")),
            "{verdict:?}"
        );
        verdict
    }

    #[test]
    fn equal_members_and_answers_pass() {
        let (state, numbers) = service(&in_order());
        let verdict = judge(&answered(&numbers), &[Some(state); 3]);
        assert!(verdict.holds(), "{verdict:?}");
        let expected = Verdict {
            acknowledged: COUNT as u64,
            digest_equal: true,
            ..Verdict::default()
        };
        assert_eq!(verdict, expected);
    }

    #[test]
    fn a_lost_bid_fails() {
        let order: Vec<_> = in_order()
            .into_iter()
            .filter(|index| *index != 20)
            .collect();
        assert_eq!(one_bad(&order).lost, 1);
        // Verification must also fail if the bid was answered and then lost on every member.
        let (_, numbers) = service(&in_order());
        let (short, _) = service(&order);
        let verdict = judge(&answered(&numbers), &[Some(short); 3]);
        assert_eq!((verdict.lost, verdict.digest_equal), (1, false));
    }

    #[test]
    fn a_bid_applied_twice_fails() {
        let mut order = in_order();
        order.insert(21, 20);
        assert_eq!(one_bad(&order).duplicated, 1);
        // Verification must also fail if every member applied the bid twice. The client then sees
        // either two sequence numbers for the bid or a gap in the numbers.
        let (state, numbers) = service(&order);
        let verdict = judge(&answered(&numbers), &[Some(state); 3]);
        assert!(verdict.duplicated >= 1 && !verdict.holds(), "{verdict:?}");
        let heard_once: Vec<_> = numbers
            .iter()
            .copied()
            .filter(|(_, number)| *number != 22)
            .collect();
        let verdict = judge(&answered(&heard_once), &[Some(state); 3]);
        assert!(!verdict.holds() && verdict.duplicated == 1, "{verdict:?}");
    }

    #[test]
    fn reordered_bids_fail() {
        let mut order = in_order();
        order.swap(20, 21);
        assert_eq!(one_bad(&order).lost, 0);
        // Verification must also fail if all members and responses agree on an order other than the
        // one in which the client sent the bids.
        let (state, numbers) = service(&order);
        let verdict = judge(&answered(&numbers), &[Some(state); 3]);
        assert_eq!(
            verdict.differences,
            ["bid 21 has number 21, an earlier bid has number 22"]
        );
    }

    #[test]
    fn a_changed_byte_fails() {
        let (good, numbers) = service(&in_order());
        let bad = ServiceState {
            digest: good.digest ^ 1,
            ..good
        };
        let verdict = judge(&answered(&numbers), &[Some(good), Some(good), Some(bad)]);
        assert!(!verdict.holds() && !verdict.digest_equal);
    }

    #[test]
    fn an_unanswered_bid_a_silent_member_and_another_position_fail() {
        let (state, numbers) = service(&in_order());
        let verdict = judge(&answered(&numbers[..COUNT - 1]), &[Some(state); 3]);
        assert_eq!((verdict.lost, verdict.holds()), (1, false));
        let verdict = judge(&answered(&numbers), &[Some(state), None, Some(state)]);
        assert_eq!(
            verdict.differences,
            ["node 1: its service's counters can't be read"]
        );
        let behind = ServiceState {
            position: state.position - 32,
            ..state
        };
        let verdict = judge(
            &answered(&numbers),
            &[Some(state), Some(behind), Some(state)],
        );
        assert!(verdict.differences[0].starts_with("log positions after the last bid differ:"));
    }
}
