#![expect(
    clippy::disallowed_types,
    reason = "users keep their state in hash maps"
)]

use std::{
    cell::Cell,
    collections::{BTreeMap, BinaryHeap, HashMap, HashSet},
    sync::Arc,
};

use super::*;

const BOTH: [Hash; 2] = [Hash::First, Hash::WholeState];

fn of(value: &impl Serialize, kind: Hash) -> u64 {
    hash(value, kind, usize::MAX, &|| true).unwrap().value
}

#[test]
fn equal_maps_and_sets_have_equal_digests_in_any_order() {
    let state = |keys: &mut dyn Iterator<Item = u32>| {
        let keys: Vec<_> = keys.collect();
        let set = |key: &u32| (*key, (0..key % 9).collect::<HashSet<_>>());
        let value = (
            keys.iter().map(set).collect::<HashMap<_, _>>(),
            keys.iter().map(set).collect::<imbl::HashMap<_, _>>(),
            imbl::vector![keys.iter().copied().collect::<imbl::HashSet<u32>>()],
            keys.iter().collect::<BinaryHeap<_>>(),
        );
        BOTH.map(|kind| of(&value, kind))
    };
    let (forward, other) = (state(&mut (0..200)), state(&mut (1..201)));
    assert_eq!(forward, state(&mut (0..200).rev()));
    assert!(forward[0] != other[0] && forward[1] != other[1]);
}

#[test]
fn values_of_one_type_that_differ_have_different_digests() {
    fn all_differ<T: Serialize>(values: &[T]) {
        for kind in BOTH {
            let digests: HashSet<_> = values.iter().map(|it| of(it, kind)).collect();
            assert_eq!(digests.len(), values.len(), "{}", type_name::<T>());
        }
    }
    all_differ(&[vec![], vec![0], vec![0, 0], vec![1, 2], vec![2, 1]]);
    all_differ(&[VecDeque::from([1, 2]), VecDeque::from([2, 1])]);
    all_differ(&[LinkedList::from([1, 2]), LinkedList::from([2, 1])]);
    all_differ::<Box<[u8]>>(&[Box::new([1, 2]), Box::new([2, 1])]);
    all_differ(&[("ab", "c"), ("a", "bc"), ("", "abc")]);
    all_differ(&[None, Some(None), Some(Some(0))]);
    all_differ(&[Ok(0), Err(0)]);
    all_differ(&[0, 1, -1, i128::MIN, i128::MAX, 1 << 64]);
    all_differ(&[[(0, 0), (1, 1)], [(0, 1), (1, 0)], [(0, 0), (1, 0)]].map(BTreeMap::from));
    all_differ(
        &[(vec![1], vec![]), (vec![], vec![1])].map(|(a, b)| [a, b].map(HashSet::<u8>::from_iter)),
    );
}

#[test]
fn the_order_of_a_persistent_vector_counts_only_in_the_new_hash() {
    let nested = |it: imbl::Vector<u8>| BTreeMap::from([(0, Some(Arc::new(it)))]);
    let (one, other) = (imbl::vector![1, 2], imbl::vector![2, 1]);
    assert_ne!(of(&one, Hash::WholeState), of(&other, Hash::WholeState));
    assert_eq!(
        of(&one, Hash::WholeState),
        of(&vec![1, 2_u8], Hash::WholeState)
    );
    let (one, other) = (nested(one), nested(other));
    assert_ne!(of(&one, Hash::WholeState), of(&other, Hash::WholeState));
    assert_eq!(of(&one, Hash::First), of(&other, Hash::First));
}

#[test]
fn the_digest_of_a_value_never_changes() {
    let map = BTreeMap::from([("a", vec![Some(-1), None]), ("b", vec![])]);
    let value = (map, 1.5, 'x', true, u128::MAX);
    assert_eq!(
        BOTH.map(|it| of(&value, it)),
        [9_341_785_022_268_333_987; 2]
    );
}

#[test]
fn a_hash_that_is_no_longer_wanted_ends_early() {
    let (texts, checks) = (vec!["x".repeat(1 << 20); 10], Cell::new(0));
    let is_wanted = || checks.replace(checks.get() + 1) < 2;
    let hashed = hash(&texts, Hash::First, usize::MAX, &is_wanted);
    assert_eq!((hashed, checks.get()), (Err(Stop::Unwanted), 3));
}
