//! The choice of consensus rules for a node: Aeron's original rules, or one of two stricter sets
//! (spec 09 §19.4).

use taranis_runtime::config::Setting;

/// The consensus rules that a member follows. Set the same value on every Taranis member of a
/// cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rules {
    /// Aeron's original rules, exactly as in spec 09 §5 to §13. They can lose acknowledged data
    /// (§19.3), so only the model test runs them, and a node refuses them.
    #[doc(hidden)]
    Aeron,
    /// The stricter rules (§19.4 P, F, C, G, R, X and D), which keep acknowledged data from being
    /// lost, with Aeron's way of counting votes. Use them in a cluster in which some members run
    /// Java. The Java members can still lose acknowledged data.
    Mixed,
    /// The rules of `Mixed`, and a candidate wins as soon as a majority has voted for it (§19.4 M).
    /// No member may run Java.
    #[default]
    Strict,
}

impl Rules {
    /// Returns whether the stricter rules of §19.4 apply: members keep their promises to later
    /// terms, persist a term before reporting it, and commit only after a quorum has stored the
    /// leader's term and recorded the log up to its start.
    #[must_use]
    pub(crate) const fn is_strict_or_mixed(self) -> bool {
        match self {
            Self::Aeron => false,
            Self::Mixed | Self::Strict => true,
        }
    }
}

impl Setting for Rules {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "aeron" => Some(Self::Aeron),
            "mixed" => Some(Self::Mixed),
            "strict" => Some(Self::Strict),
            _ => None,
        }
    }

    fn show(&self) -> String {
        match self {
            Self::Aeron => "aeron",
            Self::Mixed => "mixed",
            Self::Strict => "strict",
        }
        .to_owned()
    }
}

/// A token that permits reporting a term that is not on disk. Only [`Rules::Aeron`] grants it
/// (§19.3 A3).
#[derive(Clone, Copy, Debug)]
pub struct FromMemory(());

/// The `protocolVersion` of a Java member (1.0.0). Seeing it disables rule M of §19.4, under which
/// a simple majority of votes wins an election at once.
pub const PROTOCOL_JAVA: i32 = 65_536;
/// The `protocolVersion` of a member that follows the stricter rules of §19.4 (1.0.1).
pub const PROTOCOL_TARANIS: i32 = 65_537;

impl FromMemory {
    /// Returns permission to report a term that is only in memory, as Aeron's followers do. Returns
    /// `None` under the stricter rules.
    pub(crate) const fn under(rules: Rules) -> Option<Self> {
        match rules {
            Rules::Aeron => Some(Self(())),
            Rules::Mixed | Rules::Strict => None,
        }
    }
}
