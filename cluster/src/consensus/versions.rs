//! The two versions that a log carries: Aeron's application version, and the version of the services'
//! logic (09 §19.4 Y).
//!
//! The service version has no field of its own, because Aeron would skip one.
//! From the second version on, it replaces the minor and patch numbers in the `appVersion` of a
//! snapshot and of the event that activates it. The major number is changed too, so they refuse both.
//! A log that may hold packs is marked in the same way, with one more bit, and so is one whose typed requests
//! have budgets. A member that does not know a bit refuses that too.
//!
//! ```text
//!   bit 26: budgets     bit 25: packs     bit 24: set     bits 23 to 16: the major number XOR 128     bits 15 to 0: the service version
//! ```

use std::{borrow::Cow, fmt, ops::RangeInclusive, ptr};

use taranis_runtime::sbe;

use super::codecs::{CLUSTER, log::NewLeadershipTermEvent};

/// The service version of a log in which none has been activated.
pub(crate) const FIRST_VERSION: u16 = 1;

const HAS_VERSION: i32 = 1 << 24;
const HAS_PACKS: i32 = 1 << 25;
const HAS_BUDGETS: i32 = 1 << 26;
const MARKS: i32 = HAS_PACKS | HAS_BUDGETS;
const MAJOR: i32 = 0xFF_00_00;
const MAJOR_CHANGE: i32 = 0x80_00_00;
const VERSION: i32 = 0xFF_FF;
/// The position after the first event of a log.
pub(crate) const FIRST_EVENT_END: i64 = 96;

sbe::messages! {
    schema CLUSTER;

    /// The versions that a service supports. It is the trailer of the ack of a successful start.
    ServiceVersions<'a> = 1063 version 18, block 20 {
        service_id: i32,
        lowest: u16,
        highest: u16,
        packs: bool = since 17 or false,
        budgets: bool = since 18 or false,
        is_typed: bool = since 18 or false,
        ;
        /// The [`TypeConversions`](super::types::TypeConversions) for each version of its types, the newest first.
        conversions: &'a [u8] = since 18,
    }

    /// A leader's request for the versions that a member supports.
    VersionsQuery = 1064 version 18, block 14 {
        correlation_id: i64,
        member_id: i32,
        /// The version that is to be activated, or 0.
        version: u16 = since 18 or 0,
    }

    /// The answer to a [`VersionsQuery`].
    VersionsAnswer = 1065 version 18, block 32 {
        correlation_id: i64,
        member_id: i32,
        lowest: u16,
        highest: u16,
        packs: bool = since 17 or false,
        budgets: bool = since 18 or false,
        /// A hash of the conversions that the services have for the query's version, or 0 if they have none.
        conversions: i64 = since 18 or 0,
    }
}

impl VersionsAnswer {
    pub(crate) const fn supported(&self) -> Supported {
        Supported {
            lowest: self.lowest,
            highest: self.highest,
            packs: self.packs,
            budgets: self.budgets,
        }
    }
}

/// What a reader of the log must support at some position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogFormat {
    /// The service version.
    pub(crate) version: u16,
    /// Whether the log may hold packs. That never ends.
    pub has_packs: bool,
    /// Whether typed requests have budgets, and an activation may bring conversions. That never ends either.
    pub(crate) has_budgets: bool,
}

impl LogFormat {
    /// The format of a log in which nothing has been activated.
    pub const FIRST: Self = Self::of_version(FIRST_VERSION);

    /// Returns what the event carries that activates a service version. It has no mark.
    pub(crate) const fn of_version(version: u16) -> Self {
        Self {
            version,
            has_packs: false,
            has_budgets: false,
        }
    }

    /// Returns the format after an event or a snapshot's marker with this `appVersion`.
    pub fn after(self, app_version: i32) -> Self {
        service_version(app_version).map_or(self, |version| Self {
            version,
            has_packs: self.has_packs || app_version & HAS_PACKS != 0,
            has_budgets: self.has_budgets || app_version & HAS_BUDGETS != 0,
        })
    }

    /// Returns the `appVersion` that carries this format.
    pub(crate) const fn mark(self, app_version: i32) -> i32 {
        let marks = (self.has_packs as i32 * HAS_PACKS) | (self.has_budgets as i32 * HAS_BUDGETS);
        if self.version <= FIRST_VERSION && marks == 0 {
            return app_version;
        }
        marks | HAS_VERSION | (app_version & MAJOR ^ MAJOR_CHANGE) | self.version as i32
    }
}

/// Returns the service version that an `appVersion` carries, if any.
pub(crate) const fn service_version(app_version: i32) -> Option<u16> {
    if (app_version & !MARKS) >> 24 != HAS_VERSION >> 24 {
        return None;
    }
    Some((app_version & VERSION) as u16)
}

/// Removes the service version from an `appVersion`. The minor and patch numbers come from `own`.
pub(crate) const fn without_service_version(app_version: i32, own: i32) -> i32 {
    match service_version(app_version) {
        Some(_) => (app_version & MAJOR ^ MAJOR_CHANGE) | own & VERSION,
        None => app_version,
    }
}

/// Returns whether an event only activates a service version or is a mark, in the middle of its term. The first
/// event of a log can also carry a version, and begins a term as usual.
pub(crate) const fn is_activation(event: &NewLeadershipTermEvent) -> bool {
    service_version(event.app_version).is_some() && event.log_position > FIRST_EVENT_END
}

/// Returns whether an event only marks the log as one with packs or budgets.
pub(crate) const fn is_mark(event: &NewLeadershipTermEvent) -> bool {
    service_version(event.app_version).is_some() && event.app_version & MARKS != 0
}

/// Converts `MAJOR.MINOR.PATCH` to the packed number, and leaves any other text as it is.
pub(crate) fn packed(text: &str) -> Cow<'_, str> {
    let parts = text.trim().split('.').map(|part| part.parse::<u8>().ok());
    match parts.collect::<Option<Vec<_>>>().as_deref() {
        Some(&[major, minor, patch]) => i32::from_be_bytes([0, major, minor, patch])
            .to_string()
            .into(),
        _ => text.into(),
    }
}

/// The rule by which a node accepts another application version than its own.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Validator(pub(crate) Option<fn(i32, i32) -> bool>);

impl Validator {
    /// Returns whether a node may use a log, a snapshot or a leader with the `appVersion` `other`.
    pub(crate) fn accepts(self, own: i32, other: i32) -> bool {
        let other = without_service_version(other, own);
        self.0
            .map_or(own >> 16 == other >> 16, |accepts| accepts(own, other))
    }
}

impl PartialEq for Validator {
    fn eq(&self, other: &Self) -> bool {
        match (self.0, other.0) {
            (Some(one), Some(other)) => ptr::fn_addr_eq(one, other),
            (one, other) => one.is_none() && other.is_none(),
        }
    }
}

/// The service versions that a service or a member supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Supported {
    pub(crate) lowest: u16,
    pub(crate) highest: u16,
    /// Whether it reads packs, and keeps a window's outcomes.
    pub(crate) packs: bool,
    /// Whether it knows the mark for budgets.
    pub(crate) budgets: bool,
}

impl Supported {
    /// What a service supports that declares nothing.
    pub(crate) const FIRST: Self = Self {
        lowest: FIRST_VERSION,
        highest: FIRST_VERSION,
        packs: false,
        budgets: false,
    };

    /// Returns what a service of this release supports.
    pub(crate) const fn of(versions: &RangeInclusive<u16>) -> Self {
        Self {
            lowest: *versions.start(),
            highest: *versions.end(),
            packs: true,
            budgets: true,
        }
    }

    pub(crate) const fn contains(self, version: u16) -> bool {
        self.lowest <= version && version <= self.highest
    }

    /// Returns the versions that both support.
    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            lowest: self.lowest.max(other.lowest),
            highest: self.highest.min(other.highest),
            packs: self.packs && other.packs,
            budgets: self.budgets && other.budgets,
        }
    }
}

impl fmt::Display for Supported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (lowest, highest) = (self.lowest, self.highest);
        match highest.checked_sub(lowest) {
            None => f.write_str("no version"),
            Some(0) => write!(f, "only version {lowest}"),
            Some(_) => write!(f, "versions {lowest} to {highest}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_version_survives_and_changes_the_major_number_that_others_compare() {
        for own in [1, 0x01_02_03, 0x80_00_00, 0xFF_FF_FF] {
            assert_eq!(LogFormat::FIRST.mark(own), own);
            assert_eq!(service_version(own), None);
            for (version, has_packs) in [
                (2, false),
                (256, false),
                (u16::MAX, false),
                (1, true),
                (9, true),
            ] {
                let format = LogFormat {
                    has_packs,
                    ..LogFormat::of_version(version)
                };
                let written = format.mark(own);
                assert_eq!(LogFormat::FIRST.after(written).after(own), format);
                // This is how a member that cannot read packs recognises a service version.
                assert_eq!(written >> 24 == 1, !has_packs);
                assert_eq!(service_version(written), Some(version));
                assert_eq!(without_service_version(written, own), own);
                assert_ne!(written & MAJOR, own & MAJOR);
                assert!(Validator::default().accepts(own, written));
                assert!(!Validator::default().accepts(own ^ 1 << 16, written));
            }
        }
    }

    #[test]
    fn three_numbers_are_packed_and_other_text_is_left() {
        assert_eq!(packed(" 1.2.3"), 0x01_02_03.to_string());
        for text in ["66051", "1.2", "1.2.256", "1.2.3.4", "1.2.x"] {
            assert_eq!(packed(text), text);
        }
    }
}
