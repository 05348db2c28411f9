//! Tests of a member that leaves out the digests of its state (09 §19.4 L 8, Y 13).

use super::*;
use taranis_cluster::{
    module::monitoring::counters::TRANSFER_OBSTACLE,
    service::typed::{
        Exchange, Hashing, MessageKind, ServiceTypes, StateHash, TypedService, Verdict, Work,
        service_types,
    },
};

/// A typed service whose state has a digest only if `IS_CHECKED`.
struct Hashed<const IS_CHECKED: bool>(Counting);

impl<const IS_CHECKED: bool> ClusteredService for Hashed<IS_CHECKED> {
    forward_messages!();

    fn types(&self, _: u16) -> Option<ServiceTypes<'_>> {
        Some(service_types(self))
    }
}

impl<const IS_CHECKED: bool> TypedService for Hashed<IS_CHECKED> {
    fn types_version(&self) -> u16 {
        1
    }

    fn shapes(&self) -> &[u8] {
        &[]
    }

    fn shapes_in_force(&self, _: u16, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn follow_record(&self, _: &[u8]) -> Verdict {
        Verdict::Equal
    }

    fn compare_with_client(&self, _: &[u8], _: Exchange) -> [Verdict; 2] {
        [const { Verdict::Equal }; 2]
    }

    fn hash(&self, _: usize) -> Option<Hashing> {
        let hash = IS_CHECKED.then(|| StateHash {
            value: self.0.count.get().cast_unsigned(),
            length: 8,
        });
        Some(hash.ok_or_else(|| Verdict::not_checked("the test says so")))
    }

    fn hash_of_clone(&self) -> Work<Hashing> {
        unreachable!("the state is small")
    }

    fn describe(&self, _: MessageKind, _: &[u8]) -> Option<String> {
        None
    }
}

/// Starts a cluster in which these members are unchecked, and member 2 leads.
fn start(unchecked: &[usize]) -> Stage {
    let mut stage = Stage::with_service(|it| Box::new(Hashed::<true>(it)));
    if stage.start_all() != 2 {
        stage.pass(SECOND_NS);
        stage.transfer_to(2);
    }
    stage.service = |it| Box::new(Hashed::<false>(it));
    for member in unchecked {
        stage.restart(*member);
        stage.settle();
    }
    stage.call(5);
    stage.pass(3 * SECOND_NS);
    stage
}

#[test]
fn a_transfer_to_an_unchecked_member_is_refused() {
    for (unchecked, to) in [(&[0][..], Some(0)), (&[0, 1], Some(0)), (&[0, 1], None)] {
        let mut stage = start(unchecked);
        stage.request_transfer(to).unwrap();
        stage.pass(SECOND_NS);
        assert_eq!(stage.leader(), Some(2));
        assert_eq!(stage.counter(2, TRANSFER_OBSTACLE), Some(3));
    }
}

#[test]
fn a_transfer_a_graceful_stop_and_an_election_choose_the_checked_member() {
    let ends: [fn(&mut Stage); 3] = [
        |it| assert_eq!(it.request_transfer(None), Some(2)),
        |it| it.terminate(2),
        |it| it.kill(2),
    ];
    for end in ends {
        for (unchecked, checked) in [(0, 1), (1, 0)] {
            let mut stage = start(&[unchecked]);
            end(&mut stage);
            stage.await_successor_of(2);
            assert_eq!(stage.leader(), Some(checked));
        }
    }
}

#[test]
fn an_unchecked_member_that_alone_can_win_an_election_hands_over() {
    let mut stage = start(&[0]);
    stage.set_links_between(&[1], &[2], Act::Cut);
    stage.call(5);
    stage.kill(2);
    stage.await_lead_of(0);
    stage.await_lead_of(1);
    stage.call(5);
}

#[test]
fn members_that_are_all_unchecked_transfer_and_elect_as_usual() {
    let mut stage = start(&ALL);
    let next = (stage.await_leader() + 1) % ALL.len();
    stage.transfer_to(next);
    stage.settle();
    let elections = stage.elections();
    stage.pass(3 * SECOND_NS);
    assert_eq!(stage.elections(), elections);
    stage.kill(next);
    stage.call(5);
}
