//! The executables of a comparison: this one, an older `taranis`, and Aeron for C and for Java.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use taranis_runtime::{
    signals::end_with_this_thread,
    testing::peer::{Java, Peer},
};

use super::Compare;
use crate::{
    error::BenchError,
    part::{SET, guarantees::Guarantees},
    rig::ScratchDir,
};

/// The source of the Java program that runs Aeron's Java components in comparisons.
const JAVA: &str = include_str!("MeasuringPeer.java");
/// The source of the library that times the duty cycles of a spinning node.
const CYCLE_TIMER: &str = include_str!("../../cycle-timer/timer.rs");
/// The folder into which `bench/README.md` installs Aeron's C driver.
const C_DRIVER: &str = "target/c-driver/bin";

/// The locations of the executables that a comparison starts.
pub(super) struct Programs {
    /// The path of the `taranis-bench` executable.
    own: PathBuf,
    /// The path of an older `taranis` executable.
    baseline: Option<PathBuf>,
    /// The folder with Aeron's C driver and client.
    c: Option<PathBuf>,
}

impl Programs {
    /// Takes the C driver from the folder in `flags`, else from the one in `TARANIS_C_DRIVER`,
    /// else from [`C_DRIVER`] if the driver is installed there.
    ///
    /// # Errors
    /// [`BenchError::Settings`] if the baseline is not a `taranis` executable.
    pub(super) fn new(flags: &Compare) -> Result<Self, BenchError> {
        let named = || env::var_os("TARANIS_C_DRIVER").map(PathBuf::from);
        let installed = || Some(PathBuf::from(C_DRIVER)).filter(|it| it.join("aeronmd").is_file());
        flags.baseline.as_deref().map(check_baseline).transpose()?;
        Ok(Self {
            own: env::current_exe().map_err(BenchError::system("this program"))?,
            baseline: flags.baseline.clone(),
            c: flags.c.clone().or_else(named).or_else(installed),
        })
    }

    /// Returns the command for `taranis-bench part`. `part` names its role, such as `driver`,
    /// `node` or `client`, and `settings` are applied after those of the role.
    pub(super) fn own(&self, part: &str, arguments: &[&str], settings: &[String]) -> Command {
        part_of(&self.own, part, arguments, settings)
    }

    /// Like [`Self::own`], for the `taranis-bench` beside the older `taranis`. Only that has a typed service.
    pub(super) fn baseline_part(
        &self,
        part: &str,
        arguments: &[&str],
        settings: &[String],
    ) -> Result<Option<Command>, BenchError> {
        let Some(baseline) = &self.baseline else {
            return Ok(None);
        };
        let program = baseline.with_file_name("taranis-bench");
        if !program.is_file() {
            return Err(BenchError::Settings(format!(
                "{} is missing; expected the baseline's own build of it, for its typed service",
                program.display()
            )));
        }
        Ok(Some(part_of(&program, part, arguments, settings)))
    }

    /// Returns the command for a subcommand of the older `taranis`, if there is one. Like this
    /// build's processes, it does not see `AERON_*` variables.
    pub(super) fn baseline(&self, subcommand: &str, settings: &[String]) -> Option<Command> {
        let mut command = Command::new(self.baseline.as_ref()?);
        command.arg(subcommand);
        command.args(settings.iter().flat_map(|setting| ["--set", setting]));
        for (name, _) in env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"AERON_") {
                command.env_remove(name);
            }
        }
        Some(command)
    }

    /// Returns the command for a node of the older `taranis`, with the echo service.
    pub(super) fn baseline_node(&self, settings: &[String]) -> Option<Command> {
        let mut command = self.baseline("node", settings)?;
        command.arg("--echo");
        Some(command)
    }

    /// Returns the commands for Aeron's C driver and client, if they are installed.
    pub(super) fn c(&self, dir: &str) -> Option<(Command, Command)> {
        let folder = self.c.as_ref()?;
        let mut driver = Command::new(folder.join("aeronmd"));
        driver
            .args(["--dir", dir])
            .env("AERON_THREADING_MODE", "SHARED");
        let mut client = Command::new(folder.join("aeronc"));
        client.arg(dir);
        Some((driver, client))
    }
}

fn part_of(program: &Path, part: &str, arguments: &[&str], settings: &[String]) -> Command {
    let mut command = Command::new(program);
    command.arg("part").arg(part).args(arguments);
    command.args(as_arguments(settings));
    command
}

fn as_arguments(settings: &[String]) -> impl Iterator<Item = String> {
    settings.iter().map(|setting| format!("{SET}{setting}"))
}

fn check_baseline(path: &Path) -> Result<(), BenchError> {
    let mut command = Command::new(path);
    let problem = match command.arg("--version").stdin(Stdio::null()).output() {
        Ok(output) if output.stdout.starts_with(b"taranis ") => return Ok(()),
        Ok(_) => "it is another program".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(BenchError::Settings(format!(
        "--baseline {}: {problem}; expected a `taranis` binary",
        path.display()
    )))
}

/// Starts a process that cannot outlive the comparison.
pub(super) fn start(name: &str, mut command: Command) -> Result<Peer, BenchError> {
    end_with_this_thread(&mut command);
    Ok(Peer::start(name, command)?)
}

/// Returns the command for a component of Aeron for Java. If Java or Aeron is missing, it reports
/// that and returns `None`.
pub(super) fn java(
    place: &ScratchDir,
    part: &str,
    arguments: &[&str],
) -> Result<Option<Command>, BenchError> {
    let program = place.join("MeasuringPeer.java");
    if !program.exists() {
        fs::write(&program, JAVA).map_err(BenchError::system(program.display().to_string()))?;
    }
    let options = [
        // Optimise for peak performance instead of startup time.
        "-XX:TieredStopAtLevel=4",
        "-Dagrona.disable.bounds.checks=true",
        // Aeron's checksums need this.
        "--add-opens=java.base/java.util.zip=ALL-UNNAMED",
        "-Daeron.threading.mode=SHARED",
        "-Daeron.pre.touch.mapped.memory=true",
    ];
    let java = options.into_iter().fold(Java::new(program), Java::option);
    let java = [part]
        .iter()
        .chain(arguments)
        .fold(java, |java, argument| java.argument(*argument));
    Ok(java.command())
}

/// Like [`java`], for a node. It finds its checksum among the settings of `guarantees`.
pub(super) fn java_node(
    place: &ScratchDir,
    arguments: &[&str],
    guarantees: Guarantees,
) -> Result<Option<Command>, BenchError> {
    let mut node = java(place, "node", arguments)?;
    if let Some(node) = &mut node {
        node.args(as_arguments(&guarantees.to_vec()));
    }
    Ok(node)
}

/// Compiles the library that times duty cycles into `folder`, and returns its path.
pub(super) fn cycle_timer(folder: &ScratchDir) -> Result<PathBuf, BenchError> {
    let (source, library) = (folder.join("timer.rs"), folder.join("libtimer.so"));
    fs::write(&source, CYCLE_TIMER).map_err(BenchError::system(source.display().to_string()))?;
    let mut rustc = Command::new("rustc");
    rustc.args(["-O", "--edition=2024", "--crate-type=cdylib", "-o"]);
    let output = rustc
        .args([&library, &source])
        .stdin(Stdio::null())
        .output();
    let output = output.map_err(BenchError::system("rustc, for the cycle timer"))?;
    if !output.status.success() {
        return Err(BenchError::Answer {
            who: "rustc".to_owned(),
            line: String::from_utf8_lossy(&output.stderr).into_owned(),
        });
    }
    Ok(library)
}
