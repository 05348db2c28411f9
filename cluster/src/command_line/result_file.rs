//! An output file for a long-running command. It is checked for writability up front, and replaced
//! only when the result is ready.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process,
};

/// A file that can be written to, found out before the work for it begins, and that changes only when the result is there: a run that
/// comes to nothing leaves an earlier result as it was.
#[derive(Debug)]
pub struct ResultFile {
    target: PathBuf,
    /// Beside the target, until it takes its place. None where the target is no file that could be replaced, as `/dev/stdout`.
    draft: Option<PathBuf>,
}

impl ResultFile {
    /// Makes an empty file beside the target.
    ///
    /// # Errors
    /// What the system says, where the target could not be written.
    pub fn prepare(target: &Path) -> io::Result<Self> {
        // Through a link, to what it names.
        let target = match fs::read_link(target) {
            Ok(_) if !is_open(target) => fs::canonicalize(target)?,
            _ => target.to_owned(),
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
        let mut name = target.file_name().unwrap_or_default().to_owned();
        name.push(format!(".{}.part", process::id()));
        let draft = target.with_file_name(name);
        fs::write(&draft, "")?;
        Ok(Self {
            target,
            draft: Some(draft),
        })
    }

    /// Puts the result into its place, all at once.
    ///
    /// # Errors
    /// What the system says.
    pub fn write(mut self, text: &str) -> io::Result<()> {
        let Some(draft) = &self.draft else {
            return fs::write(&self.target, text);
        };
        fs::write(draft, text)?;
        fs::rename(draft, &self.target)?;
        self.draft = None;
        Ok(())
    }
}

impl Drop for ResultFile {
    fn drop(&mut self) {
        if let Some(draft) = &self.draft {
            // What is gone already is what is wanted.
            let _ = fs::remove_file(draft);
        }
    }
}

/// Whether the name stands for something that this process has open, as `/dev/stdout` does: a file put into its place would be another.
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
    fn an_earlier_result_stays_until_there_is_another() {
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
    fn a_place_that_cannot_be_written_to_is_found_before_the_work() {
        let dir = FreshDir::on_disk("result-file-nowhere");
        assert!(ResultFile::prepare(&dir.join("no/r.json")).is_err());
        assert!(ResultFile::prepare(dir.path()).is_err());
        assert!(names(&dir).is_empty());
    }

    #[test]
    fn a_link_stays_a_link_and_a_device_a_device() {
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
