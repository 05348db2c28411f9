//! The options of a demo run.

use std::path::PathBuf;

use taranis_runtime::signals::Signals;

/// The maximum bid size. It is large enough for a bid to be fragmented, but below the limit for a
/// log message, which is an eighth of the log's term length.
const SIZE_MAX: usize = 32_768;
/// The minimum bid size, which is that of an auction bid without padding.
const SIZE_MIN: usize = 24;

/// The options of a demo run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The executable whose `node` subcommand runs a node. It is normally the current executable.
    pub program: PathBuf,
    /// The number of bids to send, at least 10.
    pub messages: u32,
    /// The number of bids to send per second.
    pub rate: u32,
    /// The range of bid sizes.
    pub sizes: Sizes,
    /// Whether the cluster has a roster, and one of its members is replaced. The nodes must then run
    /// Taranis's consensus module.
    pub replaces_member: bool,
    /// A directory in which to keep the nodes' files. If it is `None`, a temporary directory is
    /// used and then removed.
    pub dir: Option<PathBuf>,
    /// A file to which the result is written as JSON.
    pub json: Option<PathBuf>,
    /// The process's termination signals, if the run should handle them. A signal stops the run,
    /// which then cleans up its processes and temporary files.
    pub signals: Option<Signals>,
}

/// An inclusive range of bid sizes, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// The size of the shortest bid.
    pub min: usize,
    /// The size of the longest bid.
    pub max: usize,
}

impl Sizes {
    /// Parses `MIN..MAX`, where both bounds are inclusive.
    ///
    /// # Errors
    /// Returns a description of the allowed values if the text is malformed or out of range.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let allowed = || format!("expected MIN..MAX with {SIZE_MIN} <= MIN <= MAX <= {SIZE_MAX}");
        let (min, max) = text.split_once("..").ok_or_else(allowed)?;
        let sizes = Self {
            min: min.parse().map_err(|_| allowed())?,
            max: max.parse().map_err(|_| allowed())?,
        };
        let is_sound = SIZE_MIN <= sizes.min && sizes.min <= sizes.max && sizes.max <= SIZE_MAX;
        is_sound.then_some(sizes).ok_or_else(allowed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_a_range_within_limits() {
        let sizes = Sizes::parse("32..288").unwrap();
        assert_eq!((sizes.min, sizes.max), (32, 288));
        assert!(Sizes::parse("24..24").is_ok());
        for bad in ["32", "..", "23..40", "40..39", "32..32769", "a..b"] {
            let error = Sizes::parse(bad).unwrap_err();
            assert_eq!(
                error, "expected MIN..MAX with 24 <= MIN <= MAX <= 32768",
                "{bad}"
            );
        }
    }
}
