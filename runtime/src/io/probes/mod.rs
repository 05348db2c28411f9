//! Questions to the kernel about this machine's files and network.

pub(super) mod data_ranges;
pub(super) mod direct_write;
pub(super) mod extents;
pub(crate) mod interfaces;
pub(super) mod page_cache;
pub(super) mod route;
pub(super) mod statx;
