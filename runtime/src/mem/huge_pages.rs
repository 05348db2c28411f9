//! The check whether shared-memory files in a directory get huge pages.
//!
//! That depends on the kernel, the file system, its mount options and the free memory, so the check
//! creates a file and looks at the result.

use std::{fs, io, path::Path};

use super::{FileRegions, Pages, RegionSource, space::huge_page_size};

const PROBE_FILE: &str = "huge-pages.probe";
/// The length of the file, which holds an aligned huge page of 2 MiB wherever it is mapped.
const PROBE_LENGTH: usize = 4 << 20;

/// Returns whether a file in `directory` gets huge pages if its mapping asks for them. This blocks
/// for about a millisecond.
///
/// # Errors
/// Any I/O error from the operating system.
pub fn are_granted(directory: &Path) -> io::Result<bool> {
    if huge_page_size(directory).is_some() {
        return Ok(true);
    }
    let path = directory.join(PROBE_FILE);
    let region = FileRegions.create(&path, PROBE_LENGTH, Pages::Sparse)?;
    fs::remove_file(&path)?;
    region.advise_huge_pages();
    region.prefault();
    let mappings = fs::read("/proc/self/smaps")?;
    Ok(has_huge_pages(&String::from_utf8_lossy(&mappings)))
}

/// Returns whether the probe's entry in the text of `smaps` shows huge pages.
fn has_huge_pages(mappings: &str) -> bool {
    let entry = mappings
        .lines()
        .skip_while(|line| !line.contains(PROBE_FILE));
    entry
        .take_while(|line| !line.starts_with("VmFlags:"))
        .filter_map(|line| line.split_once("PmdMapped:"))
        .any(|(_, size)| size.trim() != "0 kB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_entry_of_the_probe_counts() {
        let entry = |name: &str, size: u32| {
            format!(
                "7f00-7f40 rw-s 0 00:19 5 /dev/shm/{name} (deleted)\nRss: 4096 kB\n\
                 ShmemPmdMapped:   {size} kB\nFilePmdMapped:   0 kB\nVmFlags: rd wr hg\n"
            )
        };
        let other = entry("other", 2_048);
        assert!(has_huge_pages(&entry(PROBE_FILE, 2_048)));
        assert!(!has_huge_pages(&format!(
            "{other}{}{other}",
            entry(PROBE_FILE, 0)
        )));
    }
}
