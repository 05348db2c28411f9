//! The recorder, which writes the frames of an image from its term buffer to segment files.
//!
//! ```text
//!   reader.block(from, limit) ──► Writer ──► files.write(span of the term buffer)
//!                                                                 │ completion
//!                                                                 ▼
//!                                                               Writer
//!                                                                 │ contiguous completed prefix
//!                                                                 ▼
//!   reader.commit(position) ◄── rec-pos counter ◄── Progress ◄── Recorded(position)
//! ```
//!
//! Submitting a write advances no position. The image's position, the recording position
//! (`rec-pos`) counter and the position saved in shared memory for crash recovery (`Progress`) all
//! follow completed writes ([`Recorded`]). Start reading at `write`, whose `invariants` list
//! what always holds.
//!
//! | Module | Contents |
//! |---|---|
//! | `recorded` | A position type which proves that data has been recorded |
//! | `write` | [`Writer`], which issues the writes of one recording |
//! | `session` | An image together with its writer |
//! | `block` | The blocks of frames taken from the image |
//! | `open`, `names`, `flight` | The current segment file; directory syncs for new files; in-flight writes |
//! | `ahead` | The next segment file, which is created before it is needed |
//! | `full`, `write_back` | The full segments that wait for their sync; the pace of their write-back |
//! | `mapped` | The optional mapping of the current segment file |
//! | `zeros` | The zeros that are written ahead of a synced recording |
//! | `pages`, `copies` | Buffers for partial pages; copies of frames with checksums |
//! | `batch` | The frames that wait for the next synced write |
//! | [`progress`] | The positions saved for crash recovery |
//! | `rec_pos` | The key, label and reader of the `rec-pos` counter |

pub(crate) mod ahead;
mod batch;
mod block;
mod copies;
mod flight;
mod full;
mod mapped;
mod names;
mod open;
mod pages;
pub mod progress;
mod rec_pos;
mod recorded;
mod session;
mod settings;
pub(crate) mod write;
mod write_back;
pub mod zeros;

pub use block::Piece;
pub(crate) use full::FullSegments;
pub(crate) use mapped::Mapping;
pub use progress::{Evidence, Progress, ProgressSlot};
pub(crate) use rec_pos::add_rec_pos;
pub use rec_pos::{RecPos, RecPosKey};
pub use recorded::Recorded;
pub(crate) use session::{RecordingAtomics, RecordingSession};
pub(crate) use write::BYTES_PER_TURN;
pub use write::{UNSYNCED_SEGMENTS, WriteFailed, Writer, WriterSettings};
