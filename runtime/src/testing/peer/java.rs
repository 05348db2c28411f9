//! The command line of a Java peer, which is a program that runs Aeron for a test.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
};

use super::{Peer, classes, installation::Installation};

/// A Java program to be started: one source file, run with Aeron's jar on its class path.
///
/// Tests compile each program once and share its classes.
#[derive(Clone, Debug)]
pub struct Java {
    program: PathBuf,
    options: Vec<String>,
    arguments: Vec<String>,
}

impl Java {
    /// Creates a command for the source file `program`. A test's working directory is its crate.
    pub fn new(program: impl AsRef<Path>) -> Self {
        Self {
            program: program.as_ref().to_owned(),
            options: Vec::new(),
            arguments: Vec::new(),
        }
    }

    /// Adds an option of the virtual machine, such as `-Daeron.dir=…`.
    #[must_use]
    pub fn option(mut self, option: impl Into<String>) -> Self {
        self.options.push(option.into());
        self
    }

    /// Adds an argument of the program.
    #[must_use]
    pub fn argument(mut self, argument: impl Into<String>) -> Self {
        self.arguments.push(argument.into());
        self
    }

    /// Starts the program. If Java or Aeron is missing, this says so on standard error and returns
    /// `None`.
    ///
    /// # Panics
    /// If Java or Aeron is missing although `TARANIS_REQUIRE_PEERS` is 1, or if the program does
    /// not compile or start.
    pub fn start(self) -> Option<Peer> {
        let name = self.program.display().to_string();
        match Peer::start(name, self.command()?) {
            Ok(peer) => Some(peer),
            Err(error) => panic!("{error}"),
        }
    }

    /// Returns the command that [`Self::start`] runs, for a test that manages the process itself.
    ///
    /// # Panics
    /// If Java or Aeron is missing although `TARANIS_REQUIRE_PEERS` is 1, or if the program does
    /// not compile.
    pub fn command(self) -> Option<Command> {
        let name = self.program.display();
        let installation = Installation::for_use_by(&name)?;
        assert!(
            self.program.is_file(),
            "{name} is not a file in {:?}",
            env::current_dir()
        );
        let jar = installation.jar.display();
        let classes = classes::cached(installation, &self.program);
        let (path, program) = match (classes, self.program.file_stem()) {
            (Some(classes), Some(class)) => (format!("{jar}:{}", classes.display()), class),
            // Without compiled classes, pass the source file, which the `java` launcher compiles
            // itself.
            _ => (jar.to_string(), self.program.as_os_str()),
        };
        let mut command = Command::new(&installation.java);
        command
            .args(["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"])
            .args(["-Xshare:auto", "--add-opens"])
            .args(["java.base/jdk.internal.misc=ALL-UNNAMED", "-cp", &path])
            .args(self.options)
            .arg(program)
            .args(self.arguments);
        Some(command)
    }
}
