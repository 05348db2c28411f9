//! The text of a gateway's id file (09 §19.4 O 9), and the one change that an operator makes to it.
//!
//! ```text
//! 64a0bc3a59bbf23b014e2d5e60f392fb
//! of cluster 343c4e10207a273b  if the cluster has an identity
//! began after 200 requests     if earlier ids, which the cluster has forgotten, had any
//! ended after 350 requests     if the last process has ended cleanly
//! ```

#![expect(
    clippy::disallowed_types,
    reason = "a gateway writes its file once at its start and once at its end"
)]

use std::{
    fmt::Display,
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, ErrorKind, Write as _},
    os::unix::fs::{MetadataExt as _, fchown},
    path::Path,
};

use taranis_runtime::io::{
    follow_links,
    permissions::{create_new, without_others},
    whole_file::read_text,
};

use super::{CallerId, ClusterError};

/// Lets the gateway with this id file go on after `OtherCluster`, `RolledBack` or `Expired`. Drop the gateway first,
/// and connect a new one afterwards.
///
/// Without `applied`, it continues after the last request that the next cluster has, so requests that were lost get
/// their numbers again. If that cluster does not know the gateway, pass the number of requests that were applied.
///
/// # Errors
/// [`ClusterError::Setup`] if a gateway uses the file, or if it is missing, invalid or cannot be replaced.
pub fn resume_gateway(id_file: impl AsRef<Path>, applied: Option<u64>) -> Result<(), ClusterError> {
    let (shown, path) = (id_file.as_ref(), follow_links(id_file.as_ref()));
    let fail = |error| error_of(shown, error);
    let directory = File::open(path.with_file_name(".")).map_err(fail)?;
    // A starting gateway takes the same lock. Some network file systems have none for directories.
    let _ = directory.lock();
    if let Err(TryLockError::WouldBlock) = File::open(&path).map_err(fail)?.try_lock_shared() {
        return Err(error_of(
            shown,
            "a running gateway uses it; stop that first",
        ));
    }
    let found = Record::read(shown)?.ok_or_else(|| fail(ErrorKind::NotFound.into()))?;
    let record = Record {
        cluster: None,
        ..found
    };
    let text = record.to_text() + &applied.map(end_line).unwrap_or_default();
    Record::parse(&text).map_err(|fault| error_of(shown, fault))?;
    replace(&path, &text)
        .and_then(|_| directory.sync_all())
        .map_err(fail)
}

/// What an id file says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    /// The caller id.
    pub id: CallerId,
    /// The identity of its cluster.
    pub cluster: Option<u64>,
    /// The number of requests before the first one with this id.
    pub began_after: u64,
    /// The number of all requests, if the last process has ended cleanly.
    pub ended_after: Option<u64>,
}

impl Record {
    /// Parses the file's text, or says what is wrong with it.
    pub fn parse(text: &str) -> Result<Self, String> {
        // A crash during the last write can leave zeros or a part of the line.
        let lines = text
            .lines()
            .map(|it| it.trim_matches(|it: char| it.is_whitespace() || it == '\0'));
        let mut lines = lines.filter(|it| !it.is_empty());
        let id = lines.next().unwrap_or_default().parse::<CallerId>();
        let mut record = Self {
            id: id.map_err(|error| error.to_string())?,
            cluster: None,
            began_after: 0,
            ended_after: None,
        };
        for line in lines {
            let words: Vec<_> = line.split_whitespace().collect();
            let count = words.get(2).and_then(|it| it.parse().ok());
            match (&words[..], count.filter(|it| *it < u64::MAX / 2)) {
                (["of", "cluster", identity], _) => {
                    let invalid =
                        |_| format!("`{line}` is invalid; expected 16 hexadecimal digits");
                    record.cluster = Some(u64::from_str_radix(identity, 16).map_err(invalid)?);
                }
                (["began", "after", _, "requests"], Some(count)) => record.began_after = count,
                (["ended", "after", _, "requests"], Some(_)) => record.ended_after = count,
                (_, count) if end_line(count.unwrap_or(0)).starts_with(line) => {}
                _ => {
                    return Err(format!(
                        "`{line}` is invalid; expected `ended after NUMBER requests`"
                    ));
                }
            }
        }
        Ok(record)
    }

    /// Returns the file's text at the start of a process.
    pub fn to_text(self) -> String {
        let cluster = self.cluster.map(|it| format!("of cluster {it:016x}\n"));
        let began =
            (self.began_after > 0).then(|| format!("began after {} requests\n", self.began_after));
        format!(
            "{}\n{}{}",
            self.id,
            cluster.unwrap_or_default(),
            began.unwrap_or_default()
        )
    }

    /// Reads the file, if it exists.
    pub fn read(path: &Path) -> Result<Option<Self>, ClusterError> {
        match read_text(path) {
            Ok(text) => Self::parse(&text)
                .map(Some)
                .map_err(|it| error_of(path, it)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error_of(path, error)),
        }
    }
}

/// Returns the line that records a clean end.
pub fn end_line(count: u64) -> String {
    format!("ended after {count} requests\n")
}

/// Returns a message about a file.
pub fn describe(path: &Path, what: impl Display) -> String {
    format!("the gateway's id file {}: {what}", path.display())
}

/// Returns an error about a file.
pub fn error_of(path: &Path, what: impl Display) -> ClusterError {
    ClusterError::Setup(describe(path, what).into())
}

/// Replaces a file in such a way that a crash leaves either the old or the new one. Its owner and its group
/// keep their access. Returns the new file, which is locked. The caller syncs the directory.
pub fn replace(path: &Path, text: &str) -> io::Result<File> {
    let mut staging = path.as_os_str().to_owned();
    staging.push(".new");
    // A crash may have left one.
    let _ = fs::remove_file(&staging);
    let mut file = create_new(OpenOptions::new().append(true), staging.as_ref())?;
    if let Ok(old) = fs::metadata(path) {
        // Only root may give a file away.
        let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
        file.set_permissions(without_others(&old))?;
    }
    file.lock()?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(staging, path)?;
    Ok(file)
}
