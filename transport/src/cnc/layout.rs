//! The format of `cnc.dat` (spec 02 §2.1–§2.3).
//!
//! ```text
//! offset  length  field
//! 0       4       CnC version
//! 4       4       to-driver length
//! 8       4       to-clients length
//! 12      4       counters metadata length
//! 16      4       counters values length
//! 20      4       error log length
//! 24      8       client liveness timeout, ns
//! 32      8       driver start timestamp, epoch ms
//! 40      8       driver PID
//! 48      4       file page size
//! 52      76      unused, zero
//! 128             the sections: to-driver ring, to-clients broadcast, counters metadata,
//!                 counters values, error log; then padding to a whole page, which may hold the
//!                 Taranis extension (`extension.rs`)
//! ```
//!
//! | word | only writer | ordering | readers |
//! |---|---|---|---|
//! | version | driver, last of all | release | clients, first: acquire |
//! | lengths, timeout, timestamp, pid, page size | driver, before the version | relaxed | clients, after the version: relaxed |
//! | to-driver trailer: correlation counter | everyone | get-and-add | everyone |
//! | to-driver trailer: consumer heartbeat | driver | release | clients: acquire |

use std::ops::Range;

use super::version::SemanticVersion;

/// The format version that this library writes, and the oldest that it reads.
pub(crate) const CNC_VERSION: SemanticVersion = SemanticVersion::new(0, 2, 0);

/// The length of the header, in bytes.
pub(crate) const HEADER_LENGTH: usize = 128;

/// The offset of the version (i32), which is 0 until the driver is ready.
pub(crate) const VERSION_OFFSET: usize = 0;
/// The offset of the to-driver section's length (i32).
pub(crate) const TO_DRIVER_LENGTH_OFFSET: usize = 4;
/// The offset of the to-clients section's length (i32).
pub(crate) const TO_CLIENTS_LENGTH_OFFSET: usize = 8;
/// The offset of the counters metadata section's length (i32).
pub(crate) const COUNTERS_METADATA_LENGTH_OFFSET: usize = 12;
/// The offset of the counters values section's length (i32).
pub(crate) const COUNTERS_VALUES_LENGTH_OFFSET: usize = 16;
/// The offset of the error log section's length (i32).
pub(crate) const ERROR_LOG_LENGTH_OFFSET: usize = 20;
/// The offset of the client liveness timeout (i64, nanoseconds).
pub(crate) const CLIENT_LIVENESS_TIMEOUT_OFFSET: usize = 24;
/// The offset of the driver's start time (i64, milliseconds since the epoch).
pub(crate) const START_TIMESTAMP_OFFSET: usize = 32;
/// The offset of the driver's process id (i64).
pub(crate) const PID_OFFSET: usize = 40;
/// The offset of the page size (i32), which is 0 in old files.
pub(crate) const PAGE_SIZE_OFFSET: usize = 48;

/// The length of a ring buffer's trailer.
pub(crate) const RING_TRAILER_LENGTH: usize = 768;
/// The offset of the correlation counter (i64) in a ring buffer's trailer.
pub(crate) const RING_CORRELATION_OFFSET: usize = 512;
/// The offset of the consumer's heartbeat (i64, milliseconds since the epoch) in a ring buffer's
/// trailer.
pub(crate) const RING_HEARTBEAT_OFFSET: usize = 640;
/// The length of a broadcast buffer's trailer.
pub(crate) const BROADCAST_TRAILER_LENGTH: usize = 128;

/// The number of bytes per counter in the values section.
pub const COUNTER_VALUE_LENGTH: usize = 128;
/// The ratio of a counter's length in the metadata section to its length in the values section.
pub(crate) const COUNTER_METADATA_RATIO: usize = 4;

/// The heartbeat value of a driver that has closed.
pub(crate) const HEARTBEAT_CLOSED: i64 = -1;

/// The page size assumed for files that do not record one.
pub(crate) const PAGE_SIZE_DEFAULT: usize = 4096;
const PAGE_SIZE_MAX: usize = 1 << 30;
const TO_DRIVER_DEFAULT: usize = (1 << 20) + RING_TRAILER_LENGTH;
const TO_CLIENTS_DEFAULT: usize = (1 << 20) + BROADCAST_TRAILER_LENGTH;
const COUNTERS_VALUES_DEFAULT: usize = 8 << 20;
const COUNTERS_VALUES_MIN: usize = 1 << 20;
const COUNTERS_VALUES_MAX: usize = 500 << 20;
const ERROR_LOG_DEFAULT: usize = 4 << 20;
const FILE_MAX: usize = i32::MAX as usize;

/// A section of the CnC file. The variants are in file order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    /// The ring buffer of commands from clients.
    ToDriver,
    /// The broadcast buffer of events for clients.
    ToClients,
    /// The state, type, key and label of each counter.
    CountersMetadata,
    /// The value of each counter.
    CountersValues,
    /// The driver's distinct error log.
    ErrorLog,
}

/// The section lengths, including trailers, and the page size, in bytes. The length of the counters
/// metadata is derived from that of the counter values.
///
/// `Lengths::check` validates a driver's settings. An existing file is checked only for what its
/// readers rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lengths {
    /// The length of the command ring buffer: a power of two plus 768.
    pub to_driver: usize,
    /// The length of the event broadcast buffer: a power of two plus 128.
    pub to_clients: usize,
    /// The length of the counter values, at 128 bytes per counter.
    pub counters_values: usize,
    /// The length of the distinct error log.
    pub error_log: usize,
    /// The page size, a power of two. The file's length is a multiple of it.
    pub page_size: usize,
}

impl Default for Lengths {
    fn default() -> Self {
        Self {
            to_driver: TO_DRIVER_DEFAULT,
            to_clients: TO_CLIENTS_DEFAULT,
            counters_values: COUNTERS_VALUES_DEFAULT,
            error_log: ERROR_LOG_DEFAULT,
            page_size: PAGE_SIZE_DEFAULT,
        }
    }
}

/// The error for a section length that breaks a rule of spec 02 §2.2.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}={value}: {rule}")]
pub struct LengthsRefused {
    /// The name of the invalid field.
    pub(crate) field: &'static str,
    /// The length in bytes.
    pub(crate) value: i64,
    /// The rule that the value must satisfy.
    pub(crate) rule: &'static str,
}

impl Lengths {
    /// Validates a driver's settings.
    ///
    /// # Errors
    /// [`LengthsRefused`] for the first invalid length.
    pub(crate) fn check(&self) -> Result<(), LengthsRefused> {
        within(
            "to-driver buffer length",
            self.to_driver,
            TO_DRIVER_DEFAULT..FILE_MAX,
            "at least 1049344 and below 2147483647",
        )?;
        within(
            "to-clients buffer length",
            self.to_clients,
            TO_CLIENTS_DEFAULT..FILE_MAX,
            "at least 1048704 and below 2147483647",
        )?;
        within(
            "counters values buffer length",
            self.counters_values,
            COUNTERS_VALUES_MIN..COUNTERS_VALUES_MAX + 1,
            "from 1048576 to 524288000",
        )?;
        within(
            "error log buffer length",
            self.error_log,
            ERROR_LOG_DEFAULT..FILE_MAX,
            "at least 4194304 and below 2147483647",
        )?;
        self.check_shape()?;
        let file = self.file_len();
        if file > FILE_MAX {
            return Err(refused("CnC file length", file, "at most 2147483647"));
        }
        Ok(())
    }

    /// Checks the alignment and power-of-two rules that every reader of the sections relies on.
    pub(super) fn check_shape(&self) -> Result<(), LengthsRefused> {
        let ring = self.to_driver.checked_sub(RING_TRAILER_LENGTH);
        if !ring.is_some_and(|capacity| capacity >= 8 && capacity.is_power_of_two()) {
            return Err(refused(
                "to-driver buffer length",
                self.to_driver,
                "a power of two (8 or more) plus 768",
            ));
        }
        let broadcast = self.to_clients.checked_sub(BROADCAST_TRAILER_LENGTH);
        if !broadcast.is_some_and(|capacity| capacity >= 8 && capacity.is_power_of_two()) {
            return Err(refused(
                "to-clients buffer length",
                self.to_clients,
                "a power of two (8 or more) plus 128",
            ));
        }
        if self.counters_values == 0 || !self.counters_values.is_multiple_of(COUNTER_VALUE_LENGTH) {
            return Err(refused(
                "counters values buffer length",
                self.counters_values,
                "a multiple of 128, and not 0",
            ));
        }
        if self.error_log == 0 || !self.error_log.is_multiple_of(8) {
            return Err(refused(
                "error log buffer length",
                self.error_log,
                "a multiple of 8, and not 0",
            ));
        }
        if !self.page_size.is_power_of_two()
            || !(PAGE_SIZE_DEFAULT..=PAGE_SIZE_MAX).contains(&self.page_size)
        {
            return Err(refused(
                "file page size",
                self.page_size,
                "a power of two from 4096 to 1073741824",
            ));
        }
        Ok(())
    }

    /// Returns the length of the counters metadata section.
    pub(crate) fn counters_metadata(&self) -> usize {
        self.counters_values * COUNTER_METADATA_RATIO
    }

    /// Returns the file offset at which the last section ends.
    pub(crate) fn sections_end(&self) -> usize {
        self.section(Section::ErrorLog).end
    }

    /// Returns the length of the whole file.
    pub(crate) fn file_len(&self) -> usize {
        self.sections_end().next_multiple_of(self.page_size)
    }

    /// Returns the byte range of a section in the file.
    pub fn section(&self, section: Section) -> Range<usize> {
        let lengths = [
            (Section::ToDriver, self.to_driver),
            (Section::ToClients, self.to_clients),
            (Section::CountersMetadata, self.counters_metadata()),
            (Section::CountersValues, self.counters_values),
            (Section::ErrorLog, self.error_log),
        ];
        let mut start = HEADER_LENGTH;
        for (at, len) in lengths {
            if at == section {
                return start..start + len;
            }
            start += len;
        }
        unreachable!("every section is in the table")
    }
}

fn within(
    field: &'static str,
    value: usize,
    range: Range<usize>,
    rule: &'static str,
) -> Result<(), LengthsRefused> {
    if range.contains(&value) {
        Ok(())
    } else {
        Err(refused(field, value, rule))
    }
}

pub(super) fn refused(field: &'static str, value: usize, rule: &'static str) -> LengthsRefused {
    LengthsRefused {
        field,
        value: i64::try_from(value).unwrap_or(i64::MAX),
        rule,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_give_the_file_of_02_2_2() {
        let lengths = Lengths::default();
        lengths.check().unwrap();
        assert_eq!(lengths.to_driver, 1_049_344);
        assert_eq!(lengths.to_clients, 1_048_704);
        assert_eq!(lengths.counters_metadata(), 33_554_432);
        assert_eq!(lengths.file_len(), 48_238_592);
        assert_eq!(lengths.section(Section::ToDriver), 128..1_049_472);
        assert_eq!(
            Lengths {
                page_size: 1 << 20,
                ..lengths
            }
            .file_len()
                % (1 << 20),
            0
        );
    }

    #[test]
    fn a_setting_outside_its_limits_is_named_with_its_value() {
        let lengths = Lengths::default();
        let small = Lengths {
            to_driver: 4096 + 768,
            ..lengths
        }
        .check()
        .unwrap_err();
        assert_eq!(
            small.to_string(),
            "to-driver buffer length=4864: at least 1049344 and below 2147483647"
        );
        for bad in [
            Lengths {
                to_driver: lengths.to_driver + 8,
                ..lengths
            },
            Lengths {
                to_clients: lengths.to_clients + 8,
                ..lengths
            },
            Lengths {
                counters_values: (1 << 20) + 1,
                ..lengths
            },
            Lengths {
                counters_values: (500 << 20) + 128,
                ..lengths
            },
            Lengths {
                error_log: 4096,
                ..lengths
            },
            Lengths {
                page_size: 5000,
                ..lengths
            },
            Lengths {
                page_size: 2048,
                ..lengths
            },
            Lengths {
                counters_values: 500 << 20,
                ..lengths
            },
        ] {
            assert!(bad.check().is_err(), "{bad:?}");
        }
    }
}
