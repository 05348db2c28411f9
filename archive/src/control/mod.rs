//! The server side of the archive control protocol, which manages client sessions (06 §5).

mod admission;
pub(crate) mod channel;
mod session;

pub(crate) use session::{ClientRequest, Connecting, ControlSession};
