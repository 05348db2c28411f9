//! The log buffer, whose three terms hold a stream's frames in rotation, with both its producer and
//! its consumer side (02 §3–§5).
//!
//! Read [`shape`] first (positions, terms and offsets), then `buffer`. A [`LogBuffer`] is created
//! or attached to, and provides handles that each permit one kind of access:
//!
//! ```text
//!   appenders ──► term n ──► Reader (subscriber, spy, recorder)
//!                    └─────► Scanner (sender) ──► network
//!
//!   network ──► Inserter ──► term n ──► Reader
//! ```
//!
//! The appenders are `ConcurrentAppender` and `Appender`. The `Unblocker` pads over a dead
//! publisher's claim, and the `Cleaner` zeroes consumed space. In an image, the `GapScanner` finds
//! missing data, and the `Inserter` also pads gaps that will not be retransmitted.
//!
//! | file | contents |
//! |---|---|
//! | `layout`, `metadata`, `status` | field offsets and writers; the validated constant fields; the fields that change |
//! | `frame`, `term`, `bulk` | the frame header; all raw access to the terms' bytes |
//! | `claim`, `append/` | producing: the appenders, the tail counters, and telling an idle driver |
//! | `load` | reading frames from a file into a term |
//! | `read`, `block`, `assemble`, `position` | consuming, and reporting that to the driver |
//! | `network/`, `unblock`, `clean` | the driver's operations |
//!
//! # Soundness
//!
//! This module returns ordinary slices of memory that other threads and processes write to. The
//! following rules make that sound. `SYNC` labels mark the paired memory orderings in the code.
//!
//! - *Bounds never depend on another party.* A frame's length is loaded once and clamped to its
//!   term, and only that local copy is used. Offsets are masked to lie within the term. Whatever
//!   another process writes to tails, headers or counters, every access stays inside the mapping
//!   and nothing panics.
//! - *Frame words are always accessed atomically.* A frame word is the 32 bits at every multiple of
//!   32 bytes in a term, where a frame length can be. The rule also holds during bulk copying and
//!   cleaning, so a scan may read any frame word at any time. The other header fields are atomics
//!   too, each of a fixed width.
//! - *A claimed frame belongs to the claimant.* The get-and-add on the tail (or the single producer
//!   of an exclusive publication) assigns each byte range to one claim. No other thread accesses
//!   the payload before the Release store of the positive length, and no thread writes to it
//!   afterwards (SYNC frame-committed).
//! - *A committed frame is unchanged until its readers have passed it.* A reader's slices borrow
//!   the [`Reader`]. Its position advances, with a Release store, only through the exclusive borrow
//!   of [`Reader::commit`] or at the end of a poll. The driver loads all positions with Acquire
//!   before it decides how far to clean (SYNC position-consumed), and allows no write to the
//!   cleaned space before its own Release store of the limit (SYNC term-cleaned). Cleaning
//!   therefore happens after the last read by every reader that stays within its window, and before
//!   the first write of the next claim. An image's inserter does its own cleaning, just ahead of
//!   its writes, after the same positions have reached it as the receiver window. So does the only
//!   publisher of a log whose driver has delegated cleaning to it. In that case the positions reach
//!   it as the publisher limit.
//!
//! The agents of this process and every correct peer follow these rules, but the type system cannot
//! enforce them across processes, and Rust's memory model does not cover memory that another
//! process modifies arbitrarily. As in any program that reads a shared mapping, a payload slice may
//! therefore change while it is being read, in the cases below. The slice stays within its bounds
//! but holds garbage, as if the publisher had sent garbage, and two reads of the same byte may
//! differ.
//!
//! - Another process writes where it must not: it modifies committed frames, moves a tail back, or
//!   cleans a term too early.
//! - A publisher stalls *inside* a claim for longer than the unblock timeout and then continues,
//!   after its frame has been turned into padding.
//! - An untethered subscriber falls so far behind that the driver no longer waits for it. It gets
//!   no further frame (see `read`), but the one that it reads in place can be overwritten.
//! - The driver stops waiting for a subscriber whose handler is still reading. This happens if
//!   another thread closes the client or drops the subscription that the image was taken from, or
//!   if the process was paused for longer than the client liveness timeout.
//! - A faulty or hostile sender sends overlapping frames, so that the second write lands in a frame
//!   that may be being read.
//! - A caller that was given space to load frames into ([`load`]) keeps writing to it after the
//!   frames are published.
//! - The caller of [`Cleaner::clean`] or [`Inserter::insert`] passes a position that it is not
//!   entitled to, or a log is attached to twice for the same role. Only the client and the driver
//!   could do this, because no other code can obtain a [`LogBuffer`] except through [`testing`].
//!
//! An image's `poll` therefore lends its handler a copy. After copying a frame, it checks that the driver
//! still waits for the reader and that the frame is still in its place, as the reader of a seqlock does.

#![expect(
    unsafe_code,
    reason = "this is the only module of the crate that creates slices of shared memory"
)]

pub(crate) mod append;
mod assemble;
mod block;
mod buffer;
mod bulk;
mod claim;
pub mod clean;
pub mod frame;
mod latch;
pub mod layout;
pub mod load;
mod metadata;
mod network;
pub(crate) mod position;
pub(crate) mod prefault;
pub(crate) mod read;
pub mod shape;
pub(crate) mod status;
mod strides;
mod term;
pub mod testing;
mod unblock;
pub use append::{concurrent, exclusive, tail};
pub use network::{gap, insert, scan};

pub use append::{
    ReservedValueSupplier, concurrent::ConcurrentAppender, exclusive::Appender, tail::Tails,
};
pub use assemble::{Assembler, ImageAssembler};
pub use block::{Block, span_of};
pub use buffer::LogBuffer;
pub(crate) use bulk::FrameCopy;
pub use claim::{Claim, Refused};
pub use clean::Cleaner;
pub use frame::{Fragment, Header, PendingFrame};
pub use latch::Latch;
pub use metadata::{Constants, Kind, LogError};
pub use network::{
    gap::{Gap, GapScanner, Rebuilt},
    insert::{Inserted, Inserter},
    origin::Origin,
    scan::{Available, Scanner},
};
pub use read::{Action, Frames, Reader};
pub use shape::{Partition, Place, Shape};
pub use status::{Status, StatusWriter};
pub use unblock::Unblocker;
