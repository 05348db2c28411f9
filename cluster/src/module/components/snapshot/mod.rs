//! The consensus module's part in taking and loading snapshots (08 §1.9, 09 §10.2, §17).
//!
//! ```text
//!   snapshot action in the log ──► services reach it ──► module state is captured ──► log resumes
//!                                                           │
//!   services' recordings ──► acks ──► module's recording ◄──┘
//!                                       └──► all are complete ──► listed in recording.log: valid
//! ```

pub(super) mod collector;
pub(super) mod install;
mod retake;
mod service_recordings;
mod snapshots;
pub(super) mod standby;
mod taking;

pub(crate) use snapshots::Snapshots;
