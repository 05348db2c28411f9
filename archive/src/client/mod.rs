//! The archive client: a control session with any Aeron archive (06 §5–§8).
//!
//! ```text
//!   Connect ──poll──► Session ── requests (one correlation id each) ──► archive
//!                     Session ◄── responses, descriptors, signals ───── archive
//! ```
//!
//! Read [`Session`] first. Nothing here waits: an agent polls [`Connect`] and then [`Session::poll`] in its turns and matches
//! responses by the correlation id its request returned. [`Archive`] is for applications that may wait.
//! [`ReplayMerge`] and [`PersistentSubscription`] read a stream's past from its recording, and go on with the live stream.

mod archive;
mod connect;
mod context;
mod error;
mod merge;
mod persistent;
mod questions;
mod replay_bounds;
mod request;
mod route;
mod session;
mod subscriptions;

pub use archive::{Archive, Recording};
pub use connect::Connect;
pub use context::ArchiveContext;
pub use error::ArchiveError;
pub use merge::{Merge, ReplayMerge};
pub use persistent::{
    PersistentContext, PersistentError, PersistentEvent, PersistentSubscription, StartFrom,
};
pub use replay_bounds::{ReplayFrom, ReplayLength};
pub use request::{Replay, Replication, ReplicationOptions};
pub use route::ResponseRoute;
pub use session::{Descriptor, Incoming, Response, Session, Signal};
pub use subscriptions::RecordingSubscription;
