//! An output file for a long-running command. It is checked for writability up front, and replaced
//! only when the result is ready.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use taranis_runtime::io::{
    follow_links,
    permissions::{create_new, write_file},
};
use tempfile::{Builder, NamedTempFile};

/// An output file that is checked for writability before the work begins, and replaced only when
/// the result is ready. A failed run leaves an earlier result unchanged.
#[derive(Debug)]
pub struct ResultFile {
    target: PathBuf,
    /// The temporary file next to the target, until it is renamed. It is `None` if the target
    /// cannot be replaced, such as `/dev/stdout`.
    draft: Option<NamedTempFile>,
}

impl ResultFile {
    /// Checks that the target can be written, by creating an empty temporary file next to it.
    ///
    /// # Errors
    /// Fails if the target is a directory, or if the temporary file cannot be created.
    pub fn prepare(target: &Path) -> io::Result<Self> {
        // Follow a symbolic link, so that its target is replaced and the link remains.
        let target = match is_open(target) {
            true => target.to_owned(),
            false => follow_links(target),
        };
        match fs::metadata(&target) {
            Ok(found) if found.is_dir() => return Err(io::ErrorKind::IsADirectory.into()),
            Ok(found) if !found.is_file() || is_open(&target) => {
                return Ok(Self {
                    target,
                    draft: None,
                });
            }
            _ => {}
        }
        let create = |path: &Path| create_new(OpenOptions::new().write(true), path);
        let draft = Builder::new().make_in(target.with_file_name(""), create)?;
        Ok(Self {
            target,
            draft: Some(draft),
        })
    }

    /// Writes the result. A regular file is replaced atomically.
    ///
    /// # Errors
    /// Fails if writing or renaming the file fails.
    pub fn write(self, text: &str) -> io::Result<()> {
        let Some(mut draft) = self.draft else {
            return write_file(&self.target, text);
        };
        draft.as_file_mut().write_all(text.as_bytes())?;
        draft.persist(&self.target)?;
        Ok(())
    }
}

/// Returns whether the path refers to an open file descriptor, as `/dev/stdout` does. Renaming a
/// file onto such a path would not write to that descriptor.
fn is_open(target: &Path) -> bool {
    let of_process = |path: &Path| path.starts_with("/proc") || path.starts_with("/dev/fd");
    of_process(target) || fs::read_link(target).is_ok_and(|link| of_process(&link))
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::FreshDir;

    use super::*;

    fn names(dir: &FreshDir) -> Vec<String> {
        let entries = fs::read_dir(dir.path()).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.collect()
    }

    #[test]
    fn an_earlier_result_file_is_kept_until_a_new_result_is_written() {
        let dir = FreshDir::on_disk("result-file");
        let path = dir.join("r.json");
        fs::write(&path, "earlier").unwrap();
        let file = ResultFile::prepare(&path).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "earlier");
        drop(file);
        assert_eq!(fs::read_to_string(&path).unwrap(), "earlier");
        ResultFile::prepare(&path).unwrap().write("later").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "later");
        assert_eq!(names(&dir), ["r.json"]);
    }

    #[test]
    fn an_unwritable_path_is_detected_before_the_work_starts() {
        let dir = FreshDir::on_disk("result-file-nowhere");
        assert!(ResultFile::prepare(&dir.join("no/r.json")).is_err());
        assert!(ResultFile::prepare(dir.path()).is_err());
        assert!(names(&dir).is_empty());
    }

    #[test]
    fn writing_a_result_does_not_replace_a_symlink_or_a_device() {
        let dir = FreshDir::on_disk("result-file-link");
        let (file, link) = (dir.join("file"), dir.join("link"));
        fs::write(&file, "").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        ResultFile::prepare(&link).unwrap().write("text").unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "text");
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        let null = Path::new("/dev/null");
        ResultFile::prepare(null).unwrap().write("text").unwrap();
        assert!(!fs::metadata(null).unwrap().is_file());
    }
}
