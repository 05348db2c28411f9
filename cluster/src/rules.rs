//! The choice of consensus rules for a node: Aeron's original rules, or one of two stricter sets
//! (spec 09 §19.4).

use taranis_runtime::config::Setting;

/// The rules all members of a cluster are set to; one value, alike on every member that can be set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rules {
    /// Aeron's own, §5 to §13 to the letter. They lose answered bytes (§19.3): for comparison and tests.
    Aeron,
    /// P F C G R X D of §19.4, with Aeron's ballot: some members run Java, which can still lose answered bytes.
    Mixed,
    /// The same with M: no member runs Java.
    #[default]
    Strict,
}

impl Rules {
    /// Whether promises, ladder and gate of §19.4 hold.
    #[must_use]
    pub const fn ours(self) -> bool {
        match self {
            Self::Aeron => false,
            Self::Mixed | Self::Strict => true,
        }
    }

    /// Aeron's followers say a term they hold in memory only; nobody else gets this licence.
    #[must_use]
    pub const fn from_memory(self) -> Option<FromMemory> {
        match self {
            Self::Aeron => Some(FromMemory(())),
            Self::Mixed | Self::Strict => None,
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

/// The licence of [`Rules::Aeron`] to report a term that is not on disk (§19.3 A3).
#[derive(Clone, Copy, Debug)]
pub struct FromMemory(());

/// `protocolVersion` of a Java member (1.0.0): seeing one turns rule M off.
pub const PROTOCOL_JAVA: i32 = 65_536;
/// `protocolVersion` of a member that keeps §19.4 (1.0.1).
pub const PROTOCOL_TARANIS: i32 = 65_537;
