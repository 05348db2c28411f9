//! The fuzz targets of encryption. `transport/fuzz` runs them with libFuzzer, and a property test
//! runs them on altered samples.

mod conversation;
pub(super) mod datagram;
mod text;

/// A check that must hold for any bytes.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name by which `transport/fuzz/run` selects the target.
    pub name: &'static str,
    /// Panics if the input reveals a bug.
    pub check: fn(&[u8]),
    /// Returns the valid inputs from which a search starts.
    pub samples: fn() -> Vec<Vec<u8>>,
}

/// All targets.
pub const TARGETS: [Target; 3] = [
    Target {
        name: "datagram",
        check: datagram::check,
        samples: datagram::samples,
    },
    Target {
        name: "text",
        check: text::check,
        samples: text::samples,
    },
    Target {
        name: "conversation",
        check: conversation::check,
        samples: conversation::samples,
    },
];

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::Index};

    use super::*;

    proptest! {
        #![proptest_config(super::super::property_config())]

        #[test]
        fn the_targets_hold_for_altered_samples(
            target in prop::sample::select(&TARGETS),
            sample: Index,
            changes in prop::collection::vec(any::<(Index, u8)>(), 0..4),
            length in prop::option::of(0..200_usize),
        ) {
            let mut bytes = sample.get(&(target.samples)()).clone();
            for (at, value) in changes {
                *at.get_mut(&mut bytes) = value;
            }
            bytes.resize(length.unwrap_or(bytes.len()), 0);
            (target.check)(&bytes);
        }
    }
}
