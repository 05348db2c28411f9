//! The Taranis extension of `cnc.dat`, which spares the driver and its clients from polling idle
//! streams. It lies in the padding after the last section, which Aeron leaves zero and never reads.
//!
//! ```text
//! offset  length  field
//! 0       8       magic
//! 64      576     the sender's notifications, which publishers set
//! 640     2112    the arrival journal, which the receiver writes
//! ```
//!
//! The file has no extension if its padding is too short, or if Aeron or an older Taranis made it.
//! All streams are then polled.

use taranis_runtime::mem::Region;

use super::{Lengths, arrivals::ArrivalJournal, notifications::Notifications};

const MAGIC: i64 = i64::from_le_bytes(*b"taranis1");
const CACHE_LINE: usize = 64;
const NOTIFICATIONS_AT: usize = CACHE_LINE;
const ARRIVALS_AT: usize = NOTIFICATIONS_AT + Notifications::LENGTH;

/// The parts of the extension.
#[derive(Clone, Debug)]
pub(crate) struct Extension {
    pub(crate) sender_notifications: Notifications,
    pub(crate) arrivals: ArrivalJournal,
}

impl Extension {
    /// Adds the extension to a new file, if it fits.
    pub(super) fn create(file: &Region, lengths: Lengths) -> Option<Self> {
        // Relaxed: the store of the file's version publishes the magic.
        Self::region(file, lengths)?
            .word64(0)
            .ok()?
            .store_relaxed(MAGIC);
        Self::find(file, lengths)
    }

    pub(super) fn find(file: &Region, lengths: Lengths) -> Option<Self> {
        let region = Self::region(file, lengths)?;
        if region.word64(0).ok()?.load_relaxed() != MAGIC {
            return None;
        }
        Some(Self {
            sender_notifications: Notifications::at(&region, NOTIFICATIONS_AT).ok()?,
            arrivals: ArrivalJournal::at(&region, ARRIVALS_AT).ok()?,
        })
    }

    fn region(file: &Region, lengths: Lengths) -> Option<Region> {
        let start = lengths.sections_end().next_multiple_of(CACHE_LINE);
        file.part(start, ARRIVALS_AT + ArrivalJournal::LENGTH).ok()
    }
}
