//! Services, clients and tests with your own types in place of bytes.
//!
//! You write the state, the types of the messages, and the functions that apply and answer them, as a
//! [`Service`]. [`Typed`] makes a [`ClusteredService`](crate::cluster::ClusteredService) of it, which
//! decodes requests, takes snapshots in the background, and gives the members a digest to compare.
//! A [`Client`] waits for each response, a [`Gateway`] has many requests in flight and never blocks, and a
//! [`Consumer`] reads the events.
//!
//! Messages and snapshots are in the format of [postcard](https://docs.rs/postcard), which has no field
//! names. The cluster therefore records the shapes of the types, and refuses a build or a client that would
//! misread them. You may rename anything, and change any type in a new [version](Typed::then). Postcard
//! cannot read `#[serde(flatten)]`, `skip_serializing_if`, or enums that are `untagged` or have a `tag`.
//!
//! | File | Contents |
//! |---|---|
//! | `service` | The trait that an application implements |
//! | `adapter` | [`Typed`], and its chain of versions |
//! | `codec`, `encoder`, `bounds` | Encoding and decoding, with the same result on all members |
//! | `types`, `shape/` | The shapes of the types, and their comparison |
//! | `snapshot`, `digest`, `hasher/` | Saving and hashing the state |
//! | `places`, `zeros` | Where two states differ, and the sign of a decimal zero |
//! | `collections`, `stack` | What serde does not say about a collection, and the stack for a deep state |
//! | `client`, `gateway`, `queries`, `consumer`, `agreement` | The clients, and their check of the cluster's types |
//! | `testing` | The test kit and the replay with the same types |
//!
#![doc = concat!("```no_run\n", include_str!("../../examples/tutorial/main.rs"), "```")]

mod adapter;
mod agreement;
mod bounds;
mod client;
mod codec;
mod collections;
mod consumer;
mod digest;
mod encoder;
mod gateway;
mod hasher;
mod id_file;
mod places;
mod queries;
mod service;
mod shape;
mod snapshot;
mod stack;
mod testing;
mod types;
mod zeros;

pub use self::{
    adapter::Typed,
    client::Client,
    codec::{CodecError, decode, encode},
    consumer::Consumer,
    gateway::Gateway,
    service::{Context, Service},
    testing::{Step, TestClient, service_test},
};
