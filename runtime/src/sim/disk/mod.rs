//! The file system of a simulated host, which models what survives a process kill and what survives
//! a power failure.

mod content;
mod faults;
mod inode;
mod tree;

pub use self::faults::DiskFaults;
pub(crate) use self::inode::SimFile;
pub(super) use self::{
    content::{PAGE_BYTES, SECTOR_BYTES},
    faults::{Device, Moment},
    inode::Inode,
    tree::Tree,
};
