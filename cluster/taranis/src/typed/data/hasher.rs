//! The writer of a digest, in which the order of a hash table does not count.
//!
//! Members keep digests, and compare later replays with them. The hash of a value must therefore never change.

use std::{any::type_name, fmt, mem};

use taranis_cluster::{consensus::output::mix, service::typed::StateHash};
use xxhash_rust::xxh3::xxh3_64;

use super::{Data, Form, Writer};
use crate::typed::stack::{FOR_HASH, StackLimit};

/// The length after which a hash checks that it is still wanted.
const STEP_LENGTH: usize = 1 << 20;
/// About the length of a decimal or a timestamp.
const TEXT_LENGTH: usize = 24;
/// What a level is taken to need of the stack in `Clone` and `Drop`, beside two copies of its value.
const LEVEL_LENGTH: usize = 128;

/// The reason why a value has no hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::typed) enum Stop {
    /// The value is too long, or the caller has cancelled the hash.
    Unwanted,
    /// A value of the type with this name is too deep.
    TooDeep(&'static str),
    /// A value of the type with this name does not survive its conversion.
    Lossy(&'static str),
}

/// Returns the hash of a value of up to about `length_max` bytes. A value that may be deep needs the large stack.
pub(in crate::typed) fn hash(
    value: &impl Data,
    length_max: usize,
    is_wanted: &dyn Fn() -> bool,
) -> Result<StateHash, Stop> {
    hash_with(value, length_max, is_wanted, false)
}

/// Like [`hash`], and fails if a conversion would change a part of the value.
pub(in crate::typed) fn hash_checked(
    value: &impl Data,
    is_wanted: &dyn Fn() -> bool,
) -> Result<StateHash, Stop> {
    hash_with(value, usize::MAX, is_wanted, true)
}

fn hash_with(
    value: &impl Data,
    length_max: usize,
    is_wanted: &dyn Fn() -> bool,
    checks_conversions: bool,
) -> Result<StateHash, Stop> {
    let mut hasher = Hasher {
        checks_conversions,
        digest: 0,
        length: 0,
        length_max,
        check_at: length_max.min(STEP_LENGTH),
        stack: StackLimit::after(FOR_HASH),
        is_wanted,
        stop: None,
    };
    value.write(&mut hasher);
    let (value, length) = (hasher.digest, hasher.length);
    let stop = hasher
        .stop
        .or((length > length_max).then_some(Stop::Unwanted));
    stop.map_or(Ok(StateHash { value, length }), Err)
}

struct Hasher<'a> {
    digest: u64,
    length: usize,
    length_max: usize,
    /// The length beyond which `may_go_on` must look closer. It is 0 after a stop.
    check_at: usize,
    stack: StackLimit,
    is_wanted: &'a dyn Fn() -> bool,
    checks_conversions: bool,
    stop: Option<Stop>,
}

impl Hasher<'_> {
    #[inline]
    fn word(&mut self, word: u64, length: usize) {
        self.digest = mix(self.digest.wrapping_add(1), word);
        self.length += length;
    }

    #[inline]
    fn may_go_on(&mut self) -> bool {
        self.length < self.check_at || self.check()
    }

    #[cold]
    fn check(&mut self) -> bool {
        if self.length > self.length_max || !(self.is_wanted)() {
            self.stop.get_or_insert(Stop::Unwanted);
        }
        let next = self.length_max.min(self.length + STEP_LENGTH);
        self.check_at = if self.stop.is_none() { next } else { 0 };
        self.stop.is_none()
    }
}

impl Writer for Hasher<'_> {
    #[inline]
    fn form(&self) -> Form {
        Form::Compared
    }

    #[inline]
    fn byte(&mut self, byte: u8) {
        self.word(byte.into(), 1);
    }

    #[inline]
    fn number(&mut self, number: u64) {
        self.word(number, 1 + (number | 1).ilog2() as usize / 7);
    }

    #[inline]
    fn bytes(&mut self, bytes: &[u8]) {
        self.length += bytes.len();
        if self.may_go_on() {
            self.word(xxh3_64(bytes), 0);
        }
    }

    #[inline]
    fn text(&mut self, [first, second]: [u64; 2], _: impl fmt::Display) {
        self.word(first, TEXT_LENGTH);
        self.word(second, 0);
    }

    /// The state is cloned and dropped by recursion too, with frames that may be larger than these.
    #[inline]
    fn nested<T>(&mut self, write: impl FnOnce(&mut Self)) {
        let limit = self.stack;
        self.stack = limit.less(LEVEL_LENGTH + 2 * size_of::<T>());
        if self.stack.is_reached() {
            self.stop.get_or_insert(Stop::TooDeep(type_name::<T>()));
            self.check_at = 0;
        } else if self.may_go_on() {
            write(self);
        }
        self.stack = limit;
    }

    #[inline]
    fn converted<T>(&mut self, is_kept: impl FnOnce() -> bool) {
        if self.checks_conversions && !is_kept() {
            self.stop.get_or_insert(Stop::Lossy(type_name::<T>()));
            self.check_at = 0;
        }
    }

    #[inline]
    fn each<I: Iterator>(&mut self, items: I, mut write: impl FnMut(&mut Self, I::Item)) {
        // Elements without bytes would never reach the limit.
        if items.size_hint().0 > self.length_max {
            self.length += self.length_max;
        }
        for item in items {
            if !self.may_go_on() {
                return;
            }
            write(self, item);
        }
    }

    /// Each element is hashed alone, and the sum counts.
    fn unordered<I: Iterator>(
        &mut self,
        _: bool,
        items: I,
        mut write: impl FnMut(&mut Self, I::Item),
    ) {
        let (before, mut sum) = (mem::take(&mut self.digest), 0_u64);
        self.each(items, |to, item| {
            write(to, item);
            sum = sum.wrapping_add(mix(mem::take(&mut to.digest), 1));
        });
        self.digest = mix(before, sum);
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unwanted => f.write_str("it is no longer wanted"),
            Self::Lossy(name) => write!(
                f,
                "a `{name}` differs after its conversion with `via` and back"
            ),
            Self::TooDeep(name) => write!(
                f,
                "a `{name}` is nested too deeply for the stack; keep a long chain in a collection"
            ),
        }
    }
}

#[cfg(test)]
#[expect(
    clippy::disallowed_types,
    reason = "users keep their state in hash maps"
)]
mod tests {
    use std::{
        cell::Cell,
        collections::{BTreeMap, BinaryHeap, HashMap, HashSet, LinkedList, VecDeque},
    };

    use rust_decimal::Decimal;

    use super::*;
    use crate::typed::Lookup;

    fn of(value: &impl Data) -> u64 {
        hash(value, usize::MAX, &|| true).unwrap().value
    }

    #[test]
    fn equal_tables_have_equal_digests_in_any_order_and_with_any_hasher() {
        let state = |keys: &mut dyn Iterator<Item = u32>| {
            let keys: Vec<_> = keys.collect();
            let set = |key: &u32| (*key, (0..key % 9).collect::<Lookup<HashSet<_>>>());
            of(&(
                keys.iter().map(set).collect::<Lookup<HashMap<_, _>>>(),
                keys.iter()
                    .map(set)
                    .collect::<Lookup<rustc_hash::FxHashMap<_, _>>>(),
                keys.iter()
                    .map(set)
                    .collect::<Lookup<imbl::HashMap<_, _>>>(),
                imbl::vector![keys.iter().copied().collect::<Lookup<imbl::HashSet<u32>>>()],
                keys.iter().copied().collect::<BinaryHeap<_>>(),
            ))
        };
        assert_eq!(state(&mut (0..200)), state(&mut (0..200).rev()));
        assert_ne!(state(&mut (0..200)), state(&mut (1..201)));
    }

    #[test]
    fn values_of_one_type_that_differ_have_different_digests() {
        fn all_differ<T: Data>(values: &[T]) {
            let digests: HashSet<_> = values.iter().map(of).collect();
            assert_eq!(digests.len(), values.len(), "{}", type_name::<T>());
        }
        all_differ(&[vec![], vec![0], vec![0, 0], vec![1, 2], vec![2, 1]]);
        all_differ(&[VecDeque::from([1, 2]), VecDeque::from([2, 1])]);
        all_differ(&[LinkedList::from([1, 2]), LinkedList::from([2, 1])]);
        all_differ(&[imbl::vector![1, 2], imbl::vector![2, 1]]);
        all_differ(&[[1, 2], [2, 1]].map(indexmap::IndexSet::from));
        all_differ::<Box<[u8]>>(&[Box::new([1, 2]), Box::new([2, 1])]);
        all_differ(&[["ab", "c"], ["a", "bc"], ["", "abc"]].map(|it| it.map(str::to_owned)));
        all_differ(&[None, Some(None), Some(Some(0))]);
        all_differ(&[Ok(0), Err(0)]);
        all_differ(&[0, 1, -1, i128::MIN, i128::MAX, 1 << 64]);
        all_differ(&[0.0, -0.0, f64::NAN, f64::INFINITY]);
        all_differ(&[
            Decimal::ZERO,
            -Decimal::ZERO,
            Decimal::new(0, 2),
            Decimal::MAX,
        ]);
        all_differ(&[[(0, 0), (1, 1)], [(0, 1), (1, 0)], [(0, 0), (1, 0)]].map(BTreeMap::from));
        let sets = [[vec![1], vec![]], [vec![], vec![1]]];
        all_differ(&sets.map(|it| it.map(Lookup::<HashSet<u8>>::from_iter)));
    }

    #[test]
    fn all_nans_have_one_digest() {
        let other = f64::from_bits(f64::NAN.to_bits() + 1);
        assert_eq!([-f64::NAN, other].map(|it| of(&it)), [of(&f64::NAN); 2]);
        assert_eq!(of(&-f32::NAN), of(&f32::NAN));
    }

    #[test]
    fn the_digest_of_a_value_never_changes() {
        let map = HashMap::from([('a', vec![Some(-1), None]), ('b', vec![])]);
        let time = chrono::DateTime::from_timestamp_nanos(1 << 60);
        let value = (
            Lookup::from(map),
            1.5,
            "x".repeat(300),
            true,
            u128::MAX,
            Decimal::new(314, 2),
            time,
        );
        assert_eq!(of(&value), 12_903_060_359_992_476_415);
    }

    #[test]
    fn a_hash_that_is_too_long_or_no_longer_wanted_ends_early() {
        let (texts, checks) = (vec!["x".repeat(1 << 20); 10], Cell::new(0));
        let is_wanted = || checks.replace(checks.get() + 1) < 2;
        assert_eq!(hash(&texts, usize::MAX, &is_wanted), Err(Stop::Unwanted));
        assert!(checks.get() < 6, "{checks:?}");
        assert!(hash(&vec![1_u8; 998], 1_000, &|| true).is_ok());
        assert!(hash(&vec![1_u8; 999], 1_000, &|| true).is_err());
        assert!(hash(&vec![(); 1_001], 1_000, &|| true).is_err());
    }
}
