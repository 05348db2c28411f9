//! Tests of encryption between drivers (03 §11). All but those in `budgets` run in virtual time,
//! with the real handshake and cipher.

mod authority;
mod budgets;
mod channels;
mod fixture;
mod interference;
mod java_clients;
mod keys;
mod load;
mod multicast;
mod peers;

pub(crate) use fixture::world_that_requires_it;
