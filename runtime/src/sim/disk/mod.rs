//! Durable files and the names of a host, with what survives a kill and what survives a power cut.

mod content;
mod faults;
mod inode;
mod tree;

pub use self::faults::DiskFaults;
pub(crate) use self::inode::SimFile;
pub(super) use self::{
    content::PAGE_BYTES,
    faults::{Device, Moment},
    inode::Inode,
    tree::Tree,
};
