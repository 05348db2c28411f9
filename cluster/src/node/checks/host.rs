//! Access to what the kernel says about a host in `/proc` and `/sys`.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// The view of a host.
#[derive(Debug)]
pub struct Host {
    root: PathBuf,
}

impl Host {
    /// Creates the view of a host whose `proc` and `sys` are in `root`.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into() }
    }

    /// Returns the trimmed text of a file, whose path is relative to the root.
    pub(crate) fn read(&self, file: &str) -> Option<String> {
        let text = fs::read_to_string(self.root.join(file)).ok()?;
        Some(text.trim().to_owned())
    }

    /// Returns the cores in a file with a list such as `0-3,6`. A missing file lists none.
    pub(crate) fn cores(&self, file: &str) -> BTreeSet<usize> {
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
        };
        let list = self.read(file).unwrap_or_default();
        let ranges = list.split(',').filter_map(range);
        ranges.flatten().map(usize::from).collect()
    }

    /// Returns the cores in a file with a mask. A missing file has none.
    pub fn mask(&self, file: &str) -> BTreeSet<usize> {
        cores_in_mask(&self.read(file).unwrap_or_default())
    }

    /// Returns the names in a directory. A missing directory has none.
    pub fn entries(&self, directory: &str) -> Vec<String> {
        let entries = fs::read_dir(self.root.join(directory))
            .into_iter()
            .flatten();
        let names = entries.filter_map(|it| it.ok()?.file_name().into_string().ok());
        names.collect()
    }

    /// Returns the type of the file system that a canonical path is on.
    pub fn file_system(&self, path: &Path) -> Option<String> {
        Some(self.mount(path)?.0)
    }

    /// Returns the type and the options of the mount that a canonical path is on.
    pub(crate) fn mount(&self, path: &Path) -> Option<(String, String)> {
        let mounts = self.read("proc/self/mounts")?;
        let covering = mounts.lines().filter_map(|line| {
            let mut fields = line.split(' ').skip(1);
            let point = fields.next()?.replace(r"\040", " ");
            path.starts_with(&point)
                .then_some((point.len(), fields.next()?, fields.next()?))
        });
        // Of several mounts on one point, the last one is visible.
        let (_, kind, options) = covering.max_by_key(|(length, ..)| *length)?;
        Some((kind.to_owned(), options.to_owned()))
    }

    /// Creates a host with the given files, in a directory that lasts as long as the second result.
    #[cfg(test)]
    pub(crate) fn with(files: &[(&str, &str)]) -> (Self, taranis_runtime::testing::FreshDir) {
        let root = taranis_runtime::testing::FreshDir::on_disk("host");
        let host = Self::new(root.path());
        files.iter().for_each(|(file, text)| host.write(file, text));
        (host, root)
    }

    #[cfg(test)]
    pub(crate) fn write(&self, file: &str, text: &str) {
        let path = self.root.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, format!("{text}\n")).unwrap();
    }
}

/// Returns the cores in a hexadecimal mask such as `ff,00000003`. Any other text has none.
pub fn cores_in_mask(mask: &str) -> BTreeSet<usize> {
    let digits = mask.chars().rev().filter(|it| *it != ',');
    let digits: Option<Vec<_>> = digits.map(|it| it.to_digit(16)).collect();
    let digits = digits.unwrap_or_default();
    let is_set = |core: &usize| (digits[core / 4] >> (core % 4)) & 1 == 1;
    (0..4 * digits.len()).filter(is_set).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mask_may_have_several_words() {
        assert_eq!(cores_in_mask("A,80000001"), [0, 31, 33, 35].into());
        assert_eq!(cores_in_mask("${mask}"), [].into());
    }

    #[test]
    fn the_innermost_and_latest_mount_counts() {
        let mounts = "a / ext4 rw\nb /dev/shm tmpfs rw\nc /a\\040b xfs rw\nd /a\\040b nfs rw";
        let (host, _root) = Host::with(&[("proc/self/mounts", mounts)]);
        let kinds = ["/dev/shm/x", "/dev/shmx", "/a b"].map(|it| host.file_system(Path::new(it)));
        assert_eq!(kinds.map(Option::unwrap), ["tmpfs", "ext4", "nfs"]);
    }
}
