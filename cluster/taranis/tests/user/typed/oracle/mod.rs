//! Compares the bytes, the shapes and the rejections of nested types with those of format 7, and of postcard.
//!
//! | File | Contents |
//! |---|---|
//! | `types` | The types, which have both serde's traits and `Data` |
//! | `tables` | The same for hash tables |
//! | `random` | Their seeded values |
//! | `transcript` | What a release makes of them |

mod random;
mod tables;
mod transcript;
mod types;

use taranis::typed::{decode, encode};

use self::{
    transcript::{SEEDS, sample, transcript},
    types::Tree,
};

/// The transcript of the unchanged commit `aca669ba`, for the same three files without `Data` and its attributes.
const RELEASED: &str = include_str!("../../../../../tests/kept/0.1.6-aca669ba-types.txt");

#[test]
fn the_shapes_the_bytes_and_the_rejections_are_those_of_the_release() {
    let own = transcript();
    for (number, lines) in (1..).zip(own.lines().zip(RELEASED.lines())) {
        assert_eq!(lines.0, lines.1, "line {number}");
    }
    assert_eq!(own.len(), RELEASED.len());
}

#[test]
fn postcard_and_data_read_each_others_bytes_as_the_same_value() {
    let mut too_deep = 0;
    for seed in 0..SEEDS {
        let (value, inputs) = sample(seed);
        match decode::<Tree>(&postcard::to_stdvec(&value).unwrap()) {
            Ok(read) => assert_eq!(encode(&read).unwrap(), inputs[0], "seed {seed}"),
            Err(error) => {
                assert!(error.to_string().contains("128 levels"), "{seed}: {error}");
                too_deep += 1;
            }
        }
        // Postcard has no bounds, so it gets only what is accepted.
        for input in inputs {
            if let Ok(own) = decode::<Tree>(&input) {
                let other: Tree = postcard::from_bytes(&input).unwrap();
                assert_eq!(
                    encode(&own).unwrap(),
                    encode(&other).unwrap(),
                    "seed {seed}"
                );
            }
        }
    }
    assert!((SEEDS / 20..SEEDS / 5).contains(&too_deep), "{too_deep}");
}
