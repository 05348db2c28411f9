//! Memory shared between threads and processes: regions, bounds-checked atomic words, and Agrona's
//! data structures built on them.
//!
//! Read `region` first, then `word`; all atomic access goes through them. The data structures
//! are algorithms over a [`Region`], and each documents its format in its `layout` module (spec
//! 01 §3–§7):
//!
//! | module | purpose | writer → reader |
//! |---|---|---|
//! | `ring` | message queue | clients' commands → driver |
//! | `broadcast` | lossy one-to-many messages | driver's events → clients |
//! | [`counters`] | 64-bit values with an id, a key and a label | owner → any process |
//! | `error_log` | distinct errors, with counts and times | owner → any process |
//! | `mark_file` | a directory's owner and its heartbeat | owner → any process |
//! | [`dir_lock`] | a kernel lock on a directory | between Taranis processes |
//!
//! Data that another process wrote is never trusted. A shared word is read once into a local
//! variable and clamped, and only the local is used. Indices are masked before use, so no byte
//! pattern can make these types panic or access memory outside their region.

mod access;
#[cfg(not(loom))]
pub mod arena;
mod atomic;
pub mod broadcast;
#[cfg(not(loom))]
pub mod buffer;
pub mod bulk;
mod byte_locks;
pub mod counters;
pub mod dir_lock;
pub mod error_log;
pub mod huge_pages;
pub(crate) mod mappings;
pub mod mark_file;
pub(crate) mod names;
#[cfg(not(loom))]
pub(crate) mod region;
#[cfg(loom)]
#[path = "model.rs"]
pub(crate) mod region;
pub mod resident;
pub mod ring;
pub mod seqlock;
pub mod space;
mod span;
mod word;

pub use byte_locks::{ByteLocks, Sharing};
pub use names::{FileRegions, Pages, RegionMapper, RegionSource};
pub use region::{OutOfRegion, Region, Span};
pub use word::{Word32, Word64};
