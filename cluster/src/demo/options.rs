//! The options of a demo run.

use std::{fmt, path::PathBuf};

use taranis_runtime::signals::Signals;

/// Longest message; a message of the log may be an eighth of its term, and takes several fragments long before.
const SIZE_MAX: usize = 32_768;
/// Shortest message: the auction's bid.
const SIZE_MIN: usize = 24;

/// Options of one run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The program whose `node` subcommand is a node: this one's own executable.
    pub program: PathBuf,
    /// Bids to be sent; at least 10.
    pub messages: u32,
    /// Bids per second.
    pub rate: u32,
    /// Bytes of a bid.
    pub sizes: Sizes,
    /// Where to keep what the nodes write, if it is to be kept.
    pub dir: Option<PathBuf>,
    /// Where to write the result for machines.
    pub json: Option<PathBuf>,
    /// The process's signals, if it gives them to the run: one of them ends it, and nothing is left behind.
    pub signals: Option<Signals>,
}

/// Shortest and longest bid, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// Shortest.
    pub min: usize,
    /// Longest.
    pub max: usize,
}

impl Sizes {
    /// Reads `MIN..MAX`, both included.
    ///
    /// # Errors
    /// What is allowed, in words.
    pub fn parse(text: &str) -> Result<Self, String> {
        let allowed = || format!("allowed is MIN..MAX with {SIZE_MIN} <= MIN <= MAX <= {SIZE_MAX}");
        let (min, max) = text.split_once("..").ok_or_else(allowed)?;
        let sizes = Self {
            min: min.parse().map_err(|_| allowed())?,
            max: max.parse().map_err(|_| allowed())?,
        };
        let is_sound = SIZE_MIN <= sizes.min && sizes.min <= sizes.max && sizes.max <= SIZE_MAX;
        is_sound.then_some(sizes).ok_or_else(allowed)
    }
}

impl fmt::Display for Sizes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.min, self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_a_range_within_limits() {
        let sizes = Sizes::parse("32..288").unwrap();
        assert_eq!((sizes.min, sizes.max), (32, 288));
        assert_eq!(sizes.to_string(), "32..288");
        assert!(Sizes::parse("24..24").is_ok());
        for bad in ["32", "..", "23..40", "40..39", "32..32769", "a..b"] {
            let error = Sizes::parse(bad).unwrap_err();
            assert_eq!(
                error, "allowed is MIN..MAX with 24 <= MIN <= MAX <= 32768",
                "{bad}"
            );
        }
    }
}
