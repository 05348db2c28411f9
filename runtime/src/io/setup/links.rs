//! Finds the file behind a path that a user has named, so that replacing it leaves a link in place.

use std::{
    fs, iter,
    path::{Path, PathBuf},
};

/// The most links that Linux follows. A longer chain fails when it is opened.
const LINKS_MAX: usize = 40;

/// Returns the path at the end of a chain of symbolic links, even if no file exists there yet.
pub fn follow_links(path: &Path) -> PathBuf {
    let target_of = |link: &PathBuf| Some(link.parent()?.join(fs::read_link(link).ok()?));
    let chain = iter::successors(Some(path.to_owned()), target_of);
    chain.take(LINKS_MAX + 1).last().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::testing::FreshDir;

    #[test]
    #[cfg_attr(miri, ignore = "asks the system")]
    fn a_chain_of_links_ends_at_a_file_that_need_not_exist() {
        let dir = FreshDir::on_disk("links");
        fs::create_dir(dir.join("sub")).unwrap();
        symlink(dir.join("sub/second"), dir.join("first")).unwrap();
        symlink("file", dir.join("sub/second")).unwrap();
        symlink("loop", dir.join("loop")).unwrap();
        for (from, to) in [("first", "sub/file"), ("plain", "plain"), ("loop", "loop")] {
            assert_eq!(follow_links(&dir.join(from)), dir.join(to));
        }
    }
}
