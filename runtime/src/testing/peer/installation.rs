//! The search for Java and for a release of Aeron on this machine.

use std::{
    env, fmt, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::OnceLock,
};

use crate::testing::skip::{omit, record, skipped};

/// The oldest release of Aeron that the tests run against. `.ci/run` fetches and requires it.
pub(crate) const AERON_VERSION: &str = "1.47.4";

/// The Java launcher and Aeron's jar.
#[derive(Debug)]
pub(super) struct Installation {
    pub(super) java: PathBuf,
    pub(super) jar: PathBuf,
}

impl Installation {
    /// Returns the installation, or reports that `user`, the Java program that needs it, is
    /// skipped.
    ///
    /// # Panics
    /// If Java or Aeron is missing although `TARANIS_REQUIRE_PEERS` is 1.
    pub(super) fn for_use_by(user: impl fmt::Display) -> Option<&'static Self> {
        Self::find()
            .as_ref()
            .inspect_err(|missing| skipped(&format!("{user} cannot run: {missing}")))
            .ok()
    }

    fn find() -> &'static Result<Self, String> {
        static FOUND: OnceLock<Result<Installation, String>> = OnceLock::new();
        // `.ci/run` repeats the tests on this list with the newest Aeron.
        record("TARANIS_PEER_USERS", "uses Aeron");
        FOUND.get_or_init(|| {
            Ok(Self {
                java: find_java()?,
                jar: find_jar()?,
            })
        })
    }
}

/// Returns whether the tests' Java programs run Aeron `version` or a later one. A jar without a
/// version in its name counts as the latest.
///
/// # Panics
/// If `version` is not of the form `1.51.0`.
pub fn aeron_is_at_least(version: &str) -> bool {
    let least = Version::parse(version).expect("a test names a version such as 1.51.0");
    let found = Installation::find().as_ref().ok();
    let found = found.and_then(|installation| Version::of_jar(&installation.jar));
    found.is_none_or(|found| found >= least)
}

/// Like [`aeron_is_at_least`], but reports that `feature` is skipped if Aeron is older. This skip
/// is allowed even with `TARANIS_REQUIRE_PEERS=1`; `.ci/run full` checks that its newest Aeron
/// skips nothing.
pub fn needs_aeron(version: &str, feature: &str) -> bool {
    let is_new_enough = aeron_is_at_least(version);
    if !is_new_enough {
        omit(&format!(
            "skipped, as {feature} needs Aeron {version} or later"
        ));
    }
    is_new_enough
}

/// The major, minor and patch number of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Version([u32; 3]);

impl Version {
    fn parse(text: &str) -> Option<Self> {
        let numbers: Option<Vec<u32>> = text.split('.').map(|part| part.parse().ok()).collect();
        numbers?.try_into().ok().map(Self)
    }

    fn of_jar(jar: &Path) -> Option<Self> {
        let name = jar.file_name()?.to_str()?;
        Self::parse(name.strip_prefix("aeron-all-")?.strip_suffix(".jar")?)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.0;
        write!(f, "{major}.{minor}.{patch}")
    }
}

fn find_java() -> Result<PathBuf, String> {
    let java = match env::var_os("JAVA_HOME") {
        Some(home) => Path::new(&home).join("bin/java"),
        None => PathBuf::from("java"),
    };
    let status = Command::new(&java)
        .arg("-version")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    if !status.is_ok_and(|status| status.success()) {
        return Err(format!("{} -version does not work", java.display()));
    }
    Ok(java)
}

fn find_jar() -> Result<PathBuf, String> {
    if let Some(jar) = env::var_os("TARANIS_AERON_JAR").map(PathBuf::from) {
        if !jar.is_file() {
            let jar = jar.display();
            return Err(format!("TARANIS_AERON_JAR names {jar}, which is missing"));
        }
        return Ok(jar);
    }
    let wanted = env::var("TARANIS_AERON_VERSION").ok();
    choose(installed_files(), wanted.as_deref())
}

/// Lists Aeron's files in the local Maven repository and in `target/aeron`. The `target` directory
/// is either in the working directory or the one that contains this executable.
fn installed_files() -> impl Iterator<Item = PathBuf> {
    let home = PathBuf::from(env::var_os("HOME").unwrap_or_default());
    let maven = entries(home.join(".m2/repository/io/aeron/aeron-all"));
    let program = env::current_exe().unwrap_or_default();
    let own = program.ancestors().find(|it| it.ends_with("target"));
    let targets = own.into_iter().chain([Path::new("target")]);
    let built: Vec<_> = targets.map(|target| target.join("aeron")).collect();
    built.into_iter().chain(maven).flat_map(entries)
}

/// Lists a directory. One that cannot be read counts as empty.
pub(super) fn entries(directory: PathBuf) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

/// Chooses the jar of the version `wanted` from `files`. If no version is given, it chooses the
/// newest one that is supported.
fn choose(files: impl Iterator<Item = PathBuf>, wanted: Option<&str>) -> Result<PathBuf, String> {
    let name = wanted.unwrap_or(AERON_VERSION);
    let Some(least) = Version::parse(name) else {
        return Err(format!(
            "TARANIS_AERON_VERSION is `{name}`; expected a version such as {AERON_VERSION}"
        ));
    };
    let newest = files
        .filter_map(|file| Some((Version::of_jar(&file)?, file)))
        .filter(|(version, _)| *version == least || (wanted.is_none() && *version > least))
        .max();
    newest.map(|(_, jar)| jar).ok_or_else(|| {
        format!(
            "Aeron {least} is missing; TARANIS_AERON_JAR may name its jar, or `mvn \
             org.apache.maven.plugins:maven-dependency-plugin:3.6.1:get \
             -Dartifact=io.aeron:aeron-all:{least}` fetches it"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(versions: &[&str], wanted: Option<&str>) -> Result<String, String> {
        let files = versions.iter().map(|it| format!("m2/aeron-all-{it}.jar"));
        let jar = choose(files.map(PathBuf::from), wanted)?;
        Ok(Version::of_jar(&jar).unwrap().to_string())
    }

    #[test]
    fn the_newest_supported_release_is_the_default() {
        let versions = ["1.47.4", "1.100.0", "1.54.0", "1.101.0-sources"];
        assert_eq!(chosen(&versions, None).unwrap(), "1.100.0");
        let too_old = chosen(&["1.42.0"], None).unwrap_err();
        assert!(too_old.contains(AERON_VERSION), "{too_old}");
    }

    #[test]
    fn no_other_release_stands_in_for_the_one_that_is_named() {
        let versions = ["1.47.4", "1.54.0"];
        assert_eq!(chosen(&versions, Some("1.47.4")).unwrap(), "1.47.4");
        let missing = chosen(&versions, Some("1.51.0")).unwrap_err();
        assert!(missing.contains("Aeron 1.51.0 is missing"), "{missing}");
        let malformed = chosen(&versions, Some("1.54")).unwrap_err();
        assert!(malformed.contains("is `1.54`; expected"), "{malformed}");
    }
}
