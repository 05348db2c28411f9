//! The stream status that the driver publishes in a log buffer's metadata, such as the connected
//! flag and the end-of-stream position (02 §5.5).

use taranis_runtime::mem::{OutOfRegion, Region, Word32, Word64};

use super::{append::notice::AppendNotice, layout};

/// A read-only view of the stream status that the driver publishes in the log's metadata. It may be
/// used from any thread.
#[derive(Clone, Debug)]
pub struct Status {
    end_of_stream_position: Word64,
    is_connected: Word32,
    active_transport_count: Word32,
    revoked: Word32,
    refusals: Word32,
    pub(super) append_notice: AppendNotice,
}

impl Status {
    pub(super) fn new(metadata: &Region) -> Result<Self, OutOfRegion> {
        Ok(Self {
            end_of_stream_position: metadata.word64(layout::END_OF_STREAM_POSITION)?,
            is_connected: metadata.word32(layout::IS_CONNECTED)?,
            active_transport_count: metadata.word32(layout::ACTIVE_TRANSPORT_COUNT)?,
            revoked: metadata.word32(layout::IS_REVOKED)?,
            refusals: metadata.word32(layout::REFUSALS)?,
            append_notice: AppendNotice::new(metadata.word32(layout::APPEND_NOTICE)?),
        })
    }

    /// Returns the end-of-stream position, or `i64::MAX` if it is not known yet.
    #[inline]
    pub fn end_of_stream_position(&self) -> i64 {
        self.end_of_stream_position.load_acquire()
    }

    /// Returns whether the publication has a subscriber.
    #[inline]
    pub fn is_connected(&self) -> bool {
        self.is_connected.load_acquire() == 1
    }

    /// Returns the number of active transports of an image.
    #[inline]
    pub fn active_transport_count(&self) -> i32 {
        self.active_transport_count.load_acquire()
    }

    /// Returns whether the publication was revoked.
    #[inline]
    pub fn is_publication_revoked(&self) -> bool {
        self.revoked.load_acquire() & 0xFF != 0
    }

    /// Returns a number that changes whenever the receiver's machine refuses a datagram.
    #[inline]
    pub(crate) fn refusals(&self) -> i32 {
        self.refusals.load_relaxed()
    }

    /// Counts a refusal. Only the sender calls this.
    pub(crate) fn count_refusal(&self) {
        self.refusals.store_relaxed(self.refusals().wrapping_add(1));
    }
}

/// The driver's handle for updating a [`Status`]. The driver must ensure that only one of its
/// agents writes each field (see the table in `layout.rs`).
#[derive(Clone, Debug)]
pub struct StatusWriter {
    status: Status,
}

impl StatusWriter {
    pub(super) fn new(status: Status) -> Self {
        Self { status }
    }

    /// Sets the end-of-stream position.
    pub fn set_end_of_stream_position(&self, position: i64) {
        self.status.end_of_stream_position.store_release(position);
    }

    /// Sets whether the publication has a subscriber.
    pub fn set_connected(&self, connected: bool) {
        self.status.is_connected.store_release(connected.into());
    }

    /// Sets the number of active transports.
    pub fn set_active_transport_count(&self, count: i32) {
        self.status.active_transport_count.store_release(count);
    }

    /// Marks the publication as revoked, permanently.
    pub fn set_publication_revoked(&self) {
        // Keep the word's other bytes, one of which holds the log kind. A load and a store suffice,
        // because the caller is the only writer.
        let word = self.status.revoked.load_relaxed();
        self.status.revoked.store_release((word & !0xFF) | 1);
    }
}
