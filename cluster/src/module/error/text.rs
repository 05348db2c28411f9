//! Formats the parts of error messages.

use std::path::Path;

/// What to do about a replay that differs from the recorded history.
pub(super) const REMEDIES: &str = "Keep the directories. If this build is new, run the former one \
    again, and put new logic behind a service version. If you have just rolled back a wrong build, \
    stop this member and run `taranis cluster accept-history` on it, or replace its disk if that \
    build has taken a snapshot. If only digest() has changed, raise digest_version(). If only \
    the output differs and may do so, implement digest() and accept the difference once. If the \
    build is the same, the service is not deterministic. To accept the difference, stop all \
    members and run `taranis cluster accept-history` on each";

/// What to do about members that disagree.
pub(super) const DISPUTE_REMEDIES: &str = "Keep the directories. Start any member that is down, \
    because this one serves again once a majority has its state. Otherwise run one deterministic \
    build on all members: stop each that differs, run `taranis cluster accept-history` on it, and \
    start it. Replace its disk instead if it has taken a snapshot of a wrong state";

/// Prefixes the cause with the file's path, unless it already begins with the path.
pub(super) fn of_file(path: &Path, cause: &dyn std::error::Error) -> String {
    let (name, cause) = (format!("{}: ", path.display()), cause.to_string());
    format!("{name}{}", cause.strip_prefix(&name).unwrap_or(&cause))
}

pub(super) fn whom(to: Option<i32>) -> String {
    to.map_or_else(|| "another member".to_owned(), |id| format!("member {id}"))
}

pub(super) fn ids(services: &[i32]) -> String {
    let ids: Vec<String> = services.iter().map(i32::to_string).collect();
    ids.join(", ")
}

#[cfg(test)]
mod tests {
    use crate::module::error::ModuleError;

    #[test]
    fn a_file_is_named_once() {
        for cause in ["dir/recording.log: no room", "no room"] {
            let (path, cause) = ("dir/recording.log".into(), cause.into());
            let error = ModuleError::File { path, cause };
            assert_eq!(error.to_string(), "dir/recording.log: no room");
        }
    }
}
