//! Tests of sessions over a Taranis driver on the test's thread. Clients are simulated with raw
//! messages or use the Taranis cluster client, so no Aeron peer is involved.

mod admission;
mod elections;
mod held;
mod ingress;
mod lifetime;
mod queries;
mod senders;
mod standby;
mod world;

#[global_allocator]
static ALLOCATOR: taranis_runtime::testing::CountingAllocator =
    taranis_runtime::testing::CountingAllocator;
