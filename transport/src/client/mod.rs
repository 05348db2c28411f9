//! The client library, which provides publications, subscriptions and counters through a media
//! driver (spec 05).
//!
//! ```text
//! application threads                   conductor thread                    media driver
//! Aeron ── requests (bounded queue) ──► ClientConductor ── to-driver ring ──────► conductor
//! Pending ◄── responses (one each) ──── ClientConductor ◄─ to-clients broadcast ─ conductor
//! Subscription ◄─ images (bounded) ──── ClientConductor
//! Publication ─── messages (log buffer, no lock, no allocation) ────────────────► sender
//! Subscription ◄─ messages (log buffer, no lock, no allocation) ───────────────── receiver
//! ```
//!
//! Read [`Aeron`] first, then [`Publication`] and [`Subscription`]. [`Connect`] yields an
//! [`Aeron`], which submits requests, and a [`ClientConductor`], an agent that must either run on a
//! thread or be invoked regularly. An agent that uses a client polls each [`Pending`] for its
//! response. An application can block instead, by using a [`Client`] or clones of a
//! [`SharedClient`].
//!
//! Handles may be dropped in any order and on any thread, whether or not the driver is still
//! running. The memory that a handle refers to stays mapped for as long as the handle exists. A
//! closed handle reports that it is closed, and never accesses unmapped memory.

mod adding;
pub mod aeron;
mod alarm;
mod application;
mod conductor;
mod context;
mod counter;
mod destination;
mod driver_check;
mod error;
mod image;
mod image_set;
mod lifeline;
mod link;
mod pending;
pub mod publication;
mod shared;
mod status;
mod subscription;
mod waiting;

pub use adding::{Adding, RetriedRequest};
pub use aeron::{Aeron, Connect};
pub use application::Client;
pub use conductor::{
    ClientConductor, ErrorHandler, Handlers, PublicationErrorFrame, PublicationErrorHandler,
};
pub use context::{Context, Millis};
pub use counter::{Counter, CounterEvent, CounterListener};
pub use driver_check::{DriverState, driver_state, request_driver_termination};
pub use error::{ClientError, ConfigError};
pub use image::{Image, ImageHandler, ImageHandlers, ImageInfo, origin_of};
pub use image_set::ImageSet;
pub use pending::Pending;
pub use publication::Publication;
pub use publication::exclusive::ExclusivePublication;
pub use publication::facts::PublicationInfo;
pub use publication::loader::Loader;
pub use shared::SharedClient;
pub use status::ChannelStatus;
pub use subscription::{ImageChange, Subscription};
pub use waiting::HeldClient;

pub use crate::{
    cnc::{AttachError, SemanticVersion},
    command::ErrorCode,
    log::{
        Action, Assembler, Block, Claim, Fragment, Frames, Header, ImageAssembler, PendingFrame,
        Refused, ReservedValueSupplier, Shape,
    },
};
