//! The check that every member has applied each answered bid exactly once, in the order that the
//! responses reported.

use super::{application::Application, bids::Bids, workload::Workload};

/// What one member's service says of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceState {
    /// Bids applied.
    pub count: i64,
    /// Digest over number, id and bytes of all of them.
    pub digest: u64,
    /// Log position behind the last.
    pub position: i64,
}

/// What came of the comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Bids answered.
    pub acknowledged: u64,
    /// Bids never answered, and answered ones that the worst member does not have.
    pub lost: u64,
    /// Bids that were applied, or numbers that were given, more than once.
    pub duplicated: u64,
    /// Whether all members have the client's digest, at one position.
    pub digest_equal: bool,
    /// What differs, in words; nothing where it holds.
    pub differences: Vec<String>,
}

impl Verdict {
    /// Whether nothing differs.
    pub fn holds(&self) -> bool {
        self.differences.is_empty()
    }
}

/// Compares the client's answers with each member's service. A member whose counters could not be read has none.
pub(crate) fn verify(
    bids: &Bids,
    (application, workload): (&Application, &Workload),
    members: &[Option<ServiceState>],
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
            "{unanswered} bids were never answered, the first of them {first}"
        ));
    }
    verdict.differences.extend_from_slice(bids.conflicts());
    verdict.duplicated += bids.conflicts().len() as u64;
    let digest = client_digest(bids, (application, workload), &mut verdict);
    let (mut missing, mut surplus) = (0, 0);
    for (member, state) in members.iter().enumerate() {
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
                "node {member}: digest {:016x} at log position {}, the answers' is {expected}",
                state.digest, state.position
            ));
        }
    }
    let mut positions = members.iter().flatten().map(|state| state.position);
    if let Some(first) = positions.next()
        && positions.any(|position| position != first)
    {
        verdict.digest_equal = false;
        let all: Vec<_> = members
            .iter()
            .flatten()
            .map(|state| state.position.to_string())
            .collect();
        verdict.differ(format!(
            "log positions behind the last bid: {}",
            all.join(", ")
        ));
    }
    verdict.lost = unanswered + missing;
    verdict.duplicated += surplus;
    verdict
}

impl Verdict {
    fn differ(&mut self, text: String) {
        self.differences.push(text);
    }
}

/// The digest over the answered bids in the order of their numbers; `None` when those are not 1, 2, 3 and so on.
fn client_digest(
    bids: &Bids,
    (application, workload): (&Application, &Workload),
    verdict: &mut Verdict,
) -> Option<u64> {
    let mut by_number: Vec<(i64, i64)> = Vec::with_capacity(bids.acknowledged());
    let mut newest_in_order = 0;
    for (id, number, is_repeated) in bids.answered() {
        // Bids that were sent once went over one stream in their order; one that was sent again may be overtaken.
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
        digest = (application.digest)(digest, number, id, &workload.bid(index));
    }
    Some(digest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::demo::{options::Sizes, schedule::Schedule, workload::tests::application};

    const COUNT: usize = 50;

    fn workload() -> Workload {
        Workload::new(application(), Sizes { min: 32, max: 288 })
    }

    /// Applies bids as a service does, and gives its state with the number of each.
    fn service(order: &[usize]) -> (ServiceState, Vec<(usize, i64)>) {
        let (mut digest, mut numbers) = (0, Vec::new());
        for (number, index) in (1..).zip(order.iter().copied()) {
            digest = (application().digest)(digest, number, index as i64, &workload().bid(index));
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
        verify(bids, (&application(), &workload()), members)
    }

    fn in_order() -> Vec<usize> {
        (0..COUNT).collect()
    }

    /// What goes wrong on one node only is found on that node.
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
    fn equal_members_and_answers_hold() {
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
        // Lost everywhere after it was answered.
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
        // Applied twice everywhere: the answers' numbers have a gap, or the bid has two numbers.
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
        // On all members alike, and so in the answers: the client sent them in another order.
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
        assert!(verdict.differences[0].starts_with("log positions behind the last bid:"));
    }
}
