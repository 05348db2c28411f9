//! Services, clients and tests with your own types in place of bytes.
//!
//! You write the state, the types of the messages, and the functions that apply and answer them, as a
//! [`Service`]. [`Typed`] makes a [`ClusteredService`](crate::cluster::ClusteredService) of it, which
//! decodes requests, takes snapshots in the background, and gives the members a digest to compare.
//! A [`Client`] waits for each response, a [`Gateway`] has many requests in flight and never blocks, and a
//! [`Consumer`] reads the events.
//!
//! The state and the messages are [`Data`], which you derive. Their format is that of
//! [postcard](https://docs.rs/postcard), which has no field names. The cluster therefore records the shapes of the
//! types, and refuses a build or a client that would misread them. You may rename anything, and change any type in
//! a new [version](Service::upgrade).
//!
//! | File | Contents |
//! |---|---|
//! | `service`, `context` | The trait that an application implements, and what its functions can do |
//! | `adapter`, `current` | [`Typed`] with its chain of versions, and one version |
//! | `upgrade/` | The conversions between versions, and a consumer's way through them |
//! | `data/`, `codec` | Encoding, decoding and hashing, with the same result on all members |
//! | `types`, `shape/` | The shapes of the types, and their comparison |
//! | `snapshot`, `digest`, `stack` | Saving and hashing the state, also a deep one |
//! | `client`, `gateway`, `queries`, `consumer`, `agreement` | The clients, and their check of the cluster's types |
//! | `received` | Outcomes and notifications |
//! | `state` | What a member's own client has in place of errors |
//! | `testing` | The test kit and the replay with the same types |
//!
#![doc = concat!("```no_run\n", include_str!("../../examples/tutorial/main.rs"), "```")]

mod adapter;
mod agreement;
mod client;
mod codec;
mod consumer;
mod context;
mod current;
mod data;
mod digest;
mod flight;
mod gateway;
mod id_file;
mod queries;
mod received;
mod service;
mod shape;
mod snapshot;
mod stack;
mod state;
mod testing;
mod types;
mod upgrade;

pub use taranis_derive::Data;

pub use self::{
    adapter::Typed,
    client::Client,
    codec::{CodecError, decode, encode},
    consumer::Consumer,
    context::Context,
    data::{Data, Lookup},
    gateway::Gateway,
    received::{Notification, Outcome, Received},
    service::Service,
    state::ClientState,
    testing::{Step, TestClient, service_test},
    upgrade::{Conversions, Upgrade},
};

pub use taranis_cluster::client::id_record::resume_gateway;

/// What the code of `#[derive(Data)]` calls. It may change in any release, so derive [`Data`](trait@Data) and do
/// not implement it by hand.
pub mod derived {
    pub use super::{
        data::{
            AnyOrder, Depth, FixedOrder, Form, Invalid, Order, Reader, Rebuilt, Writer,
            from_stored, write_stored,
        },
        shape::ShapeBuilder,
    };
}
