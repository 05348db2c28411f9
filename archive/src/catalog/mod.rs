//! The catalog, which is the archive's index of recordings (06 §3.1, 07 §6).
//!
//! ```text
//!   startup:  setup ── opens or creates ──► Catalog ◄── recovery (scans interrupted recordings)
//!   running:  Catalog::added, stopped, … ──► Changes ──► CatalogFile ──► archive.catalog
//! ```
//!
//! [`Catalog`] holds the whole catalog in memory, validates edits, and performs no I/O. Each edit
//! returns [`Changes`], the ordered writes that bring the file up to date. Read `invariants` and
//! `repair::invariants` first.
//!
//! | Module | Contents |
//! |---|---|
//! | [`layout`] | The binary layout of the file |
//! | `recording` | A validated entry |
//! | `index` | [`Catalog`]: all entries, by recording id |
//! | `edit` | Edits to entries |
//! | `invariants` | What every edit keeps true |
//! | [`mod@file`] | Ordered, asynchronous writes to the file, and the proof that it has a recording |
//! | [`setup`] | Opening or creating the file at startup |
//! | [`recover`], [`walk`], [`repair`] | Recovery of stop positions after a crash: the decision rule, the frame scan and the repair |
//! | `damage` | Descriptions of damaged ranges, for their repair from another copy |
//! | `last_run` | The settings that the last run has written with |
//! | `losses` | Detection of data lost in a power failure |
//! | `mapped_note` | The note that pages may have been written before their data |
//! | `remnants` | Saving the bytes that recovery cuts off |
//! | `seal` | Marks for how much of a recording is on disk |
//! | `stamp`, `coverage`, `checked_end` | Which checksum files count, which must exist, and recovery with them |
//! | `compaction` | Removal of the entries of purged recordings |
//! | `migration` | Crash recovery for segments that move between recordings |
//! | `upkeep` | Operations that only the archive tool uses |

pub(crate) mod checked_end;
mod compaction;
pub(crate) mod coverage;
pub(crate) mod damage;
mod edit;
pub mod file;
mod index;
mod invariants;
pub(crate) mod last_run;
pub mod layout;
mod losses;
pub(crate) mod mapped_note;
pub(crate) mod migration;
mod recording;
pub mod recover;
pub(crate) mod remnants;
pub mod repair;
mod seal;
pub mod setup;
mod stamp;
pub(crate) mod upkeep;
pub mod walk;

pub(crate) use compaction::Compaction;
pub use edit::{Extension, RefusedEdit};
pub(crate) use file::unwritten::{StoredRecording, UnwrittenEdits};
pub use file::{CatalogFile, Changes, Mark, Room};
pub use index::Catalog;
pub use recording::{Recording, Stop};
pub use seal::is_sealed;
pub use setup::{CatalogError, open};
