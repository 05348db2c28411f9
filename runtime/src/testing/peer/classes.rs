//! The compiler of Java peers (programs that run Aeron for a test), and a cache that lets all tests
//! share one compilation of each.

use std::{
    env, fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    path::{Path, PathBuf},
    process::Command,
};

use super::installation::{Installation, entries};
use crate::testing::FreshDir;

/// Compiles `program`, and the sources beside it that it uses, into `classes`.
///
/// # Panics
/// If the program does not compile.
fn compile(installation: &Installation, program: &Path, classes: &Path) {
    let compiled = Command::new(installation.java.with_file_name("javac"))
        .args(["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC"])
        .args(["-proc:none", "-sourcepath"])
        .arg(program.with_file_name("."))
        .arg("-cp")
        .arg(&installation.jar)
        .arg("-d")
        .args([classes, program])
        .output();
    let name = program.display();
    match compiled {
        Ok(output) if output.status.success() => {}
        Ok(output) => panic!("{name}: {}", String::from_utf8_lossy(&output.stderr)),
        Err(error) => panic!("javac {name}: {error}"),
    }
}

/// Returns the directory with the classes of `program`, which is compiled if no test has done so.
/// The cache is beside the test programs in Cargo's build directory. Other programs, which may be
/// installed anywhere, have no cache and get `None`.
///
/// # Panics
/// If the program does not compile, or the cache cannot be written.
pub(super) fn cached(installation: &Installation, program: &Path) -> Option<PathBuf> {
    let test = env::current_exe().ok()?;
    let cache = test.parent().filter(|it| it.ends_with("deps"))?.join("tmp");
    let name = program.display();
    let key = key(installation, program).unwrap_or_else(|error| panic!("{name}: {error}"));
    let classes = cache.join(format!("java-classes-{key:016x}"));
    if !classes.is_dir() {
        let unfinished = FreshDir::on_disk("javac");
        compile(installation, program, unfinished.path());
        // The rename fails if another test has compiled the same program meanwhile.
        if let Err(error) = fs::rename(unfinished.path(), &classes) {
            assert!(classes.is_dir(), "{}: {error}", classes.display());
        }
    }
    Some(classes)
}

/// Hashes everything that the classes depend on.
fn key(installation: &Installation, program: &Path) -> io::Result<u64> {
    let Installation { java, jar } = installation;
    let mut hasher = DefaultHasher::new();
    (java, jar, fs::metadata(jar)?.modified()?).hash(&mut hasher);
    program.file_name().hash(&mut hasher);
    let mut sources: Vec<_> = entries(program.with_file_name(".")).collect();
    sources.retain(|source| source.extension().is_some_and(|it| it == "java"));
    sources.sort();
    for source in sources {
        fs::read(source)?.hash(&mut hasher);
    }
    Ok(hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn a_change_of_any_input_is_compiled_again() {
        let dir = FreshDir::on_disk("class-key");
        for name in ["Main.java", "Helper.java", "old.jar", "new.jar"] {
            fs::write(dir.join(name), name).unwrap();
        }
        let key = |jar: &str, program: &str| {
            let (java, jar) = ("java".into(), dir.join(jar));
            key(&Installation { java, jar }, &dir.join(program)).unwrap()
        };
        let first = key("old.jar", "Main.java");
        assert_eq!(key("old.jar", "Main.java"), first);
        assert_ne!(key("new.jar", "Main.java"), first);
        assert_ne!(key("old.jar", "Helper.java"), first);
        fs::write(dir.join("Helper.java"), "changed").unwrap();
        assert_ne!(key("old.jar", "Main.java"), first);
    }
}
