//! The directory tree of a simulated host. As on a real host, one tree holds directories, durable
//! files and shared-memory files.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use fastrand::Rng;

use super::{
    faults::{DiskFaults, Moment},
    inode::{Inode, SimFile},
};
use crate::{
    io::{Entry, IoFailure, Opening},
    mem::Region,
    sim::errno,
};

/// An entry in the directory tree.
#[derive(Clone, Debug)]
enum Node {
    Directory,
    File(SimFile),
    /// A shared-memory file. Existing mappings keep its heap block after it is unlinked.
    Shared(Region),
}

/// A host's directory tree. The root and the working directory (the empty path) always exist.
///
/// A durable file's entry survives a power failure if its directory was synced. Directories always
/// survive. Shared-memory files do not, except as `DiskFaults::keeps_mapped` allows.
#[derive(Debug, Default)]
pub(in crate::sim) struct Tree {
    nodes: BTreeMap<PathBuf, Node>,
    /// The directory entries of durable files as they are on the device.
    synced: BTreeMap<PathBuf, SimFile>,
    pub(in crate::sim) faults: DiskFaults,
}

/// Length that Linux reports for a directory of few entries.
const DIRECTORY_BYTES: u64 = 4096;

impl Tree {
    pub(in crate::sim) fn create_directory(&mut self, path: &Path) -> Result<(), IoFailure> {
        let above: Vec<_> = path.ancestors().filter(|path| !is_root(path)).collect();
        for directory in above.into_iter().rev() {
            match self.nodes.get(directory) {
                None => {
                    self.nodes.insert(directory.to_owned(), Node::Directory);
                }
                Some(Node::Directory) => {}
                Some(_) => return Err(errno(libc::ENOTDIR)),
            }
        }
        Ok(())
    }

    pub(in crate::sim) fn list(&self, path: &Path) -> Result<Vec<Entry>, IoFailure> {
        self.must_be_directory(path)?;
        let inside = self
            .nodes
            .iter()
            .filter(|(name, _)| name.parent() == Some(path));
        let mut entries: Vec<_> = inside
            .filter_map(|(name, node)| {
                Some(Entry {
                    name: name.file_name()?.to_str()?.to_owned(),
                    len: node.len(),
                })
            })
            .collect();
        entries.sort();
        Ok(entries)
    }

    /// Opens a durable file. Creating one longer than `room`, the free space, fails with `ENOSPC`.
    pub(in crate::sim) fn open_file(
        &mut self,
        path: &Path,
        opening: Opening,
        room: u64,
    ) -> Result<SimFile, IoFailure> {
        let there = match self.nodes.get(path) {
            Some(Node::File(file)) => Some(file.clone()),
            Some(Node::Directory) => return Err(errno(libc::EISDIR)),
            Some(Node::Shared(_)) => return Err(errno(libc::ENODEV)),
            None => None,
        };
        match (opening, there) {
            (Opening::New { .. } | Opening::NewUnsynced { .. }, Some(_)) => {
                Err(errno(libc::EEXIST))
            }
            (Opening::Existing, None) => Err(errno(libc::ENOENT)),
            (Opening::Existing | Opening::OrEmpty, Some(file)) => Ok(file),
            (Opening::OrEmpty, None) => self.add(path, Inode::default()),
            (Opening::New { len } | Opening::NewUnsynced { len }, None) if len > room => {
                Err(errno(libc::ENOSPC))
            }
            (Opening::NewUnsynced { len }, None) => self.add(path, Inode::allocated(len)),
            (Opening::New { len }, None) => {
                let file = self.add(path, Inode::allocated(len))?;
                self.sync_directory_of(path);
                Ok(file)
            }
        }
    }

    /// Opens a durable file that exists.
    pub(in crate::sim) fn file(&mut self, path: &Path) -> Result<SimFile, IoFailure> {
        self.open_file(path, Opening::Existing, 0)
    }

    /// Renames a file, replacing any target that is not a directory, and syncs the directory.
    pub(in crate::sim) fn rename(&mut self, from: &Path, to: &Path) -> Result<(), IoFailure> {
        self.must_have_directory(to)?;
        match (self.nodes.get(from), self.nodes.get(to)) {
            (None, _) => return Err(errno(libc::ENOENT)),
            (Some(Node::Directory), _) => return Err(errno(libc::EINVAL)),
            (_, Some(Node::Directory)) => return Err(errno(libc::EISDIR)),
            _ => {}
        }
        if let Some(node) = self.nodes.remove(from) {
            self.nodes.insert(to.to_owned(), node);
        }
        self.sync_directory_of(to);
        Ok(())
    }

    pub(in crate::sim) fn unlink(&mut self, path: &Path) -> Result<(), IoFailure> {
        match self.nodes.get(path) {
            None => Err(errno(libc::ENOENT)),
            Some(Node::Directory) => Err(errno(libc::EISDIR)),
            Some(_) => {
                self.nodes.remove(path);
                Ok(())
            }
        }
    }

    /// Like `unlink`, but a missing file is not an error.
    pub(in crate::sim) fn remove(&mut self, path: &Path) -> Result<(), IoFailure> {
        match self.unlink(path) {
            Err(failure) if failure.errno == libc::ENOENT => Ok(()),
            removed => removed,
        }
    }

    /// Creates a shared-memory file as a heap block, replacing any file at `path`.
    pub(in crate::sim) fn create_shared(
        &mut self,
        path: &Path,
        len: usize,
    ) -> Result<Region, IoFailure> {
        self.must_have_directory(path)?;
        if let Some(Node::Directory) = self.nodes.get(path) {
            return Err(errno(libc::EISDIR));
        }
        if len == 0 {
            return Err(errno(libc::EINVAL));
        }
        // Most log buffers stay nearly empty.
        let region = if len > 128 << 10 {
            Region::lazy(len)
        } else {
            Region::heap(len)
        };
        self.nodes
            .insert(path.to_owned(), Node::Shared(region.clone()));
        Ok(region)
    }

    pub(in crate::sim) fn open_shared(&self, path: &Path) -> Result<Region, IoFailure> {
        match self.nodes.get(path) {
            Some(Node::Shared(region)) => Ok(region.clone()),
            Some(Node::Directory) => Err(errno(libc::EISDIR)),
            // A durable file is one that is accessed with reads and writes, and Taranis never maps
            // those.
            Some(Node::File(_)) => Err(errno(libc::ENODEV)),
            None => Err(errno(libc::ENOENT)),
        }
    }

    fn files(&self) -> impl Iterator<Item = (&PathBuf, &SimFile)> {
        self.nodes.iter().filter_map(|(name, node)| match node {
            Node::File(file) => Some((name, file)),
            Node::Directory | Node::Shared(_) => None,
        })
    }

    pub(in crate::sim) fn mend_writes(&mut self) {
        for file in self.files().map(|it| it.1).chain(self.synced.values()) {
            file.with(|inode| inode.fails_writes = false);
        }
    }

    /// Makes all files and their directory entries durable.
    pub(in crate::sim) fn write_back(&mut self) {
        self.synced = self
            .files()
            .map(|(name, file)| (name.clone(), file.clone()))
            .collect();
        for file in self.synced.values() {
            file.with(Inode::sync);
        }
    }

    /// Returns the total length of all durable files.
    pub(in crate::sim) fn used_bytes(&self) -> u64 {
        self.files()
            .map(|(_, file)| file.with(|inode| inode.len()))
            .sum()
    }

    /// Returns the current time together with this disk's writeback delay.
    pub(in crate::sim) fn moment(&self, now_ns: u64) -> Moment {
        Moment::of(now_ns, &self.faults)
    }

    /// Applies a power failure. Shared memory is lost, and files may be torn. The seed decides
    /// whether each unsynced directory entry has its old or new state.
    pub(in crate::sim) fn lose_power(&mut self, rng: &mut Rng, now_ns: u64) {
        let keeps_mapped = self.faults.keeps_mapped;
        self.nodes.retain(|path, node| match node {
            Node::Shared(region) if keeps_mapped && !path.starts_with(MEMORY) => {
                *region = after_power_failure(region, rng);
                true
            }
            Node::Shared(_) => false,
            Node::Directory | Node::File(_) => true,
        });
        let names: BTreeSet<PathBuf> = self
            .nodes
            .keys()
            .chain(self.synced.keys())
            .cloned()
            .collect();
        for name in names {
            let old = self.synced.get(&name);
            let new = match self.nodes.get(&name) {
                Some(Node::Directory | Node::Shared(_)) => continue,
                Some(Node::File(file)) => Some(file),
                None => None,
            };
            let same = match (old, new) {
                (Some(old), Some(new)) => old.is_same(new),
                (None, None) => true,
                _ => false,
            };
            if same || rng.bool() {
                continue;
            }
            match old.cloned() {
                Some(file) => self.nodes.insert(name, Node::File(file)),
                None => self.nodes.remove(&name),
            };
        }
        self.synced.clear();
        let (moment, torn_ppm) = (self.moment(now_ns), self.faults.torn_ppm);
        for (name, node) in &self.nodes {
            if let Node::File(file) = node {
                file.with(|inode| inode.lose_power(rng, moment, torn_ppm));
                self.synced.insert(name.clone(), file.clone());
            }
        }
    }

    fn add(&mut self, path: &Path, inode: Inode) -> Result<SimFile, IoFailure> {
        self.must_have_directory(path)?;
        let file = SimFile::new(inode);
        self.nodes.insert(path.to_owned(), Node::File(file.clone()));
        Ok(file)
    }

    fn sync_directory_of(&mut self, path: &Path) {
        let directory = path.parent();
        self.synced.retain(|name, _| name.parent() != directory);
        for (name, node) in &self.nodes {
            if let (true, Node::File(file)) = (name.parent() == directory, node) {
                self.synced.insert(name.clone(), file.clone());
            }
        }
    }

    fn must_have_directory(&self, path: &Path) -> Result<(), IoFailure> {
        let parent = path.parent().ok_or_else(|| errno(libc::EISDIR))?;
        self.must_be_directory(parent)
    }

    fn must_be_directory(&self, path: &Path) -> Result<(), IoFailure> {
        match self.nodes.get(path) {
            Some(Node::Directory) => Ok(()),
            None if is_root(path) => Ok(()),
            Some(_) => Err(errno(libc::ENOTDIR)),
            None => Err(errno(libc::ENOENT)),
        }
    }
}

impl Node {
    fn len(&self) -> u64 {
        match self {
            Self::Directory => DIRECTORY_BYTES,
            Self::File(file) => file.with(|inode| inode.len()),
            Self::Shared(region) => region.len() as u64,
        }
    }
}

/// Returns a mapped on-disk file as it is after a power failure: a new region that is either a full
/// copy or all zeros.
fn after_power_failure(region: &Region, rng: &mut Rng) -> Region {
    let left = Region::heap(region.len());
    if rng.bool() {
        let mut bytes = vec![0; region.len()];
        let copied = region
            .read(0, &mut bytes)
            .and_then(|()| left.write(0, &bytes));
        copied.expect("both regions have the same length");
    }
    left
}

/// The directory of shared-memory files that are not backed by a disk.
const MEMORY: &str = "/dev/shm";

/// Returns whether `path` is `/` or the empty path.
fn is_root(path: &Path) -> bool {
    path.parent().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree() -> Tree {
        let mut tree = Tree::default();
        tree.create_directory(Path::new("/data/node0")).unwrap();
        tree
    }

    fn errno_of<T>(result: Result<T, IoFailure>) -> Option<i32> {
        result.err().map(|failure| failure.errno)
    }

    #[test]
    fn refuses_as_linux_does() {
        let mut tree = tree();
        let (file, gone) = (Path::new("/data/node0/file"), Path::new("/gone/file"));
        let new = Opening::New { len: 8192 };
        assert_eq!(
            errno_of(tree.open_file(file, Opening::Existing, 0)),
            Some(libc::ENOENT)
        );
        assert_eq!(
            errno_of(tree.open_file(gone, new, u64::MAX)),
            Some(libc::ENOENT)
        );
        assert_eq!(
            errno_of(tree.open_file(file, new, 8191)),
            Some(libc::ENOSPC)
        );
        tree.open_file(file, new, 8192).unwrap();
        assert_eq!(
            errno_of(tree.open_file(file, new, u64::MAX)),
            Some(libc::EEXIST)
        );
        assert_eq!(errno_of(tree.list(file)), Some(libc::ENOTDIR));
        assert_eq!(errno_of(tree.list(gone)), Some(libc::ENOENT));
        assert_eq!(errno_of(tree.unlink(gone)), Some(libc::ENOENT));
        assert_eq!(errno_of(tree.open_shared(file)), Some(libc::ENODEV));
        assert_eq!(tree.used_bytes(), 8192);
    }

    #[test]
    fn lists_renames_and_replaces() {
        let mut tree = tree();
        let path = |name: &str| Path::new("/data/node0").join(name);
        tree.open_file(&path("b"), Opening::New { len: 7 }, 9)
            .unwrap();
        tree.open_file(&path("a"), Opening::OrEmpty, 0).unwrap();
        let first = tree.create_shared(&path("cnc"), 64).unwrap();
        let second = tree.create_shared(&path("cnc"), 128).unwrap();
        first.word64(0).unwrap().store_release(1);
        assert_eq!(second.word64(0).unwrap().load_acquire(), 0);
        assert_eq!(tree.open_shared(&path("cnc")).unwrap().len(), 128);
        tree.rename(&path("b"), &path("a")).unwrap();
        let entries = tree.list(Path::new("/data/node0/")).unwrap();
        let entries: Vec<_> = entries
            .iter()
            .map(|entry| (&*entry.name, entry.len))
            .collect();
        assert_eq!(entries, [("a", 7), ("cnc", 128)]);
        assert_eq!(tree.list(Path::new("/")).unwrap().len(), 1);
    }

    #[test]
    fn a_power_cut_loses_shared_memory_and_may_lose_unsynced_directory_changes() {
        let mut seen = BTreeSet::new();
        for seed in 0..40 {
            let mut tree = tree();
            let path = |name: &str| Path::new("/data/node0").join(name);
            tree.create_shared(&path("cnc"), 64).unwrap();
            tree.open_file(&path("kept"), Opening::New { len: 1 }, 1)
                .unwrap();
            tree.open_file(&path("new"), Opening::OrEmpty, 0).unwrap();
            tree.open_file(&path("old"), Opening::New { len: 1 }, 1)
                .unwrap();
            tree.unlink(&path("old")).unwrap();
            tree.open_file(&path("newer"), Opening::OrEmpty, 0).unwrap();
            tree.lose_power(&mut Rng::with_seed(seed), 0);
            let entries = tree.list(Path::new("/data/node0")).unwrap();
            let names: Vec<_> = entries.into_iter().map(|entry| entry.name).collect();
            assert!(names.contains(&"kept".to_owned()) && names.contains(&"new".to_owned()));
            assert!(!names.contains(&"cnc".to_owned()));
            seen.insert(names);
        }
        assert_eq!(seen.len(), 4, "{seen:?}");
    }

    #[test]
    fn a_store_to_a_mapped_file_on_disk_may_survive_a_power_cut() {
        let mut seen = BTreeSet::new();
        for seed in 0..10 {
            let mut tree = tree();
            tree.create_directory(Path::new("/dev/shm")).unwrap();
            tree.faults.keeps_mapped = true;
            let (mark, cnc) = (Path::new("/data/node0/mark"), Path::new("/dev/shm/cnc"));
            let region = tree.create_shared(mark, 64).unwrap();
            region.word64(8).unwrap().store_release(7);
            tree.create_shared(cnc, 64).unwrap();
            tree.lose_power(&mut Rng::with_seed(seed), 0);
            assert_eq!(errno_of(tree.open_shared(cnc)), Some(libc::ENOENT));
            let left = tree.open_shared(mark).unwrap();
            assert!(!left.is_same(&region));
            seen.insert(left.word64(8).unwrap().load_acquire());
        }
        assert_eq!(seen, BTreeSet::from([0, 7]));
    }
}
