//! Questions to the kernel about this machine's files, network and processes.

pub(super) mod data_ranges;
pub(super) mod direct_write;
pub(super) mod extents;
pub(crate) mod interfaces;
pub(super) mod page_cache;
pub(super) mod process_watch;
pub(super) mod route;
pub(super) mod socket_buffers;
pub(super) mod socket_owner;
pub(super) mod statx;
