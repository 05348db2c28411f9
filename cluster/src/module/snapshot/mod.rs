//! The consensus module's part in taking and loading snapshots (08 §1.9, 09 §10.2, §17).
//!
//! ```text
//!   snapshot action in the log ──► services reach it ──► module state is captured ──► log resumes
//!                                                           │
//!   services' recordings ──► acks ──► module's recording ◄──┘
//!                                       └──► all are complete ──► listed in recording.log: valid
//! ```

mod content;
mod restoring;
mod service_recordings;
mod snapshots;
mod taking;

pub(super) use content::load;
pub(super) use restoring::{LoadedSnapshot, SnapshotLoader};
pub(super) use service_recordings::ServiceRecordings;
pub(super) use snapshots::Snapshots;
