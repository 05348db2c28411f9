//! The constants of the UDP protocol (03 §0, §1.12). Lengths are in bytes and times in nanoseconds.

/// The frame header version. No other version exists.
pub(crate) const FRAME_VERSION: i8 = 0;
/// The alignment of frames in a term, and of data frames in a datagram.
pub const FRAME_ALIGNMENT: i32 = 32;
/// The length of the header of a data or padding frame.
pub const DATA_HEADER_LENGTH: usize = 32;

/// The largest datagram, and so the largest MTU.
pub(crate) const MAX_UDP_PAYLOAD_LENGTH: i32 = 65_504;
/// The smallest MTU that a SETUP frame may announce. A publication's MTU must be larger (03 §1.12).
pub(crate) const MIN_SETUP_MTU_LENGTH: i32 = 32;
/// The default MTU of network publications (`AERON_MTU_LENGTH`).
pub(crate) const DEFAULT_MTU_LENGTH: i32 = 1_408;
/// The default MTU of IPC publications (`AERON_IPC_MTU_LENGTH`).
pub(crate) const DEFAULT_IPC_MTU_LENGTH: i32 = 1_408;

/// The minimum term length.
pub(crate) const TERM_MIN_LENGTH: i32 = 64 * 1024;
/// The maximum term length.
pub(crate) const TERM_MAX_LENGTH: i32 = 1024 * 1024 * 1024;
/// The maximum message length for any term length.
pub(crate) const MAX_MESSAGE_LENGTH: i32 = 16 * 1024 * 1024;

/// The interval between SETUP frames while a sender needs to send them.
pub(crate) const SETUP_INTERVAL_NS: i64 = 100_000_000;
/// The time between heartbeats of an idle sender.
pub(crate) const HEARTBEAT_INTERVAL_NS: i64 = 100_000_000;
/// How long a receiver waits for a SETUP frame that it requested from a control address.
pub(crate) const PENDING_SETUP_TIMEOUT_NS: i64 = 1_000_000_000;
/// How long a destination, or a peer that an image hears from, may be silent before it counts as
/// inactive.
pub(crate) const DESTINATION_TIMEOUT_NS: i64 = 5_000_000_000;
/// The grace period of an image whose stream has ended, as a multiple of the status message
/// timeout.
pub(crate) const EOS_STATUS_MESSAGE_MULTIPLE: i64 = 5;
/// The maximum value of the channel parameter `max-resend`, which limits concurrent
/// retransmissions. The minimum is 1.
pub(crate) const MAX_RESEND_MAX: u32 = 256;
/// The longest text of an ERR frame.
pub(crate) const MAX_ERROR_TEXT_LENGTH: usize = 1_023;
/// The longest ERR frame.
pub(crate) const MAX_ERROR_FRAME_LENGTH: usize = 1_063;

const _: () = assert!(MAX_ERROR_FRAME_LENGTH == 40 + MAX_ERROR_TEXT_LENGTH);
const _: () = assert!(MAX_UDP_PAYLOAD_LENGTH % FRAME_ALIGNMENT == 0);
const _: () = assert!(DEFAULT_MTU_LENGTH % FRAME_ALIGNMENT == 0);

/// Returns the maximum message length for `term_length`: an eighth of the term, at most 16 MiB.
#[must_use]
pub const fn max_message_length(term_length: i32) -> i32 {
    let eighth = term_length / 8;
    if eighth < MAX_MESSAGE_LENGTH {
        eighth
    } else {
        MAX_MESSAGE_LENGTH
    }
}

/// Returns whether `length` is a valid term length: a power of two from 64 KiB to 1 GiB.
#[must_use]
pub const fn is_term_length(length: i32) -> bool {
    length >= TERM_MIN_LENGTH && length <= TERM_MAX_LENGTH && length & (length.wrapping_sub(1)) == 0
}

/// Returns whether a frame can start at `offset`: a multiple of 32 in `[0, term_length)`.
#[must_use]
pub(crate) const fn is_frame_offset(offset: i32, term_length: i32) -> bool {
    offset >= 0 && offset < term_length && offset % FRAME_ALIGNMENT == 0
}
