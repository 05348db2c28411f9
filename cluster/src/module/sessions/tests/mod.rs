//! Behaviour of sessions over a driver of ours on the same thread. The clients are bytes that a test sends, or our own
//! cluster client: self-consistency, no peer.

mod admission;
mod elections;
mod ingress;
mod lifetime;
mod senders;
mod standby;
mod world;

#[global_allocator]
static ALLOCATOR: taranis_runtime::testing::CountingAllocator =
    taranis_runtime::testing::CountingAllocator;
