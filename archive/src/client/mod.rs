//! The archive client, which holds a control session with a Taranis or Aeron archive (06 §5–§8).
//!
//! ```text
//!   Connect ──poll──► Session ── requests (one correlation id each) ──► archive
//!                     Session ◄── responses, descriptors, signals ───── archive
//! ```
//!
//! Start reading at [`Session`]. It never blocks: an agent polls [`Connect`] and then
//! [`Session::poll`] in its duty cycle, and matches each response to the correlation id that the
//! request returned. [`Archive`] is a blocking wrapper for applications that can wait.
//! [`ReplayMerge`] and [`PersistentSubscription`] replay a stream's history from its recording and
//! then switch to the live stream. [`Archive::add_recorded_publication`] lets a publisher continue
//! its recording after a restart. [`RecordingReader`] reads a recording from its files, without a
//! replay.

mod archive;
mod connect;
mod context;
mod error;
mod listing;
mod merge;
mod name;
mod persistent;
mod publisher;
mod reader;
mod replay_bounds;
mod request;
mod request_tracker;
mod route;
mod session;
mod sole_archive;
mod subscriptions;

pub use archive::{Archive, Recording};
pub use connect::Connect;
pub use context::ArchiveContext;
pub use error::ArchiveError;
pub use merge::{Merge, ReplayMerge};
pub use persistent::{
    PersistentContext, PersistentError, PersistentEvent, PersistentSubscription, RecordingCursor,
    StartFrom,
};
pub use reader::{ReadError, RecordingReader};
pub use replay_bounds::{ReplayFrom, ReplayLength};
pub use request::{Replay, Replication, ReplicationOptions};
pub use request_tracker::unless_busy;
pub use route::ResponseRoute;
pub use session::{Descriptor, Incoming, Response, Session, Signal};
pub use subscriptions::RecordingSubscription;
