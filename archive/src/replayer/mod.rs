//! The replayer, which reads a recording from its segment files and publishes it (07 §7).

mod bound;
mod checksums;
mod session;
mod verified;
mod words;

pub(crate) use bound::Bound;
pub(crate) use session::{ReplayEnd, ReplaySession, ReplaySettings, place_of};
pub(crate) use words::ReplayAtomics;
