//! The `taranis debug-bundle` command, which collects what a bug report needs into one tar file.

mod secrets;

use std::{
    env::consts,
    fs,
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    process::ExitCode,
    slice,
};

use clap::Args;
use taranis_runtime::io::whole_file::read_text;
use taranis_runtime::{
    clock::Now,
    config::{system_environment, system_variables},
    mem::RegionMapper,
};
use taranis_transport::tools::{date, errors, printable, stat::Stat};

use crate::{
    admin::local::recording_log,
    cli::commands::{
        CLI, doctor, errors::of_marks, health, installed, member_files::system,
        stat::confirmed_sample,
    },
    node::{NodeError, NodeSettings, secret_ids::hide_session_ids},
    program::settings::SettingsFlags,
};
use secrets::Secrets;

/// The permissions of the bundle and of its files. They name hosts, paths and channels.
const MODE: u32 = 0o600;

/// Collect a node's settings, counters and errors into a tar file, without secrets.
///
/// Run it with the node's flags, environment and working directory. The node may be running or
/// dead. The file also has versions, the doctor's findings, the recording log and the roster, but
/// no messages, snapshots, passwords or values of environment variables.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis debug-bundle --config node.toml --output node-0.tar")]
pub(crate) struct DebugBundle {
    #[command(flatten)]
    settings: SettingsFlags,
    /// The file to create. It must not exist. Default: taranis-debug-DATE-TIME.tar.
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
}

/// The name of a file in the bundle, and its text or the reason why it is missing.
type Item = (&'static str, Result<String, String>);

impl DebugBundle {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let Some(settings) = installed::readable_or(&self.settings).load_unchecked()? else {
            return Ok(ExitCode::SUCCESS);
        };
        let now_ms = Now::read().epoch_ms();
        let time = format!("{:.19}", date::text(now_ms));
        let folder = format!(
            "taranis-debug-{}",
            time.replace(['-', ':'], "").replace(' ', "-")
        );
        let path = self
            .output
            .unwrap_or_else(|| PathBuf::from(format!("{folder}.tar")));

        let mut secrets = Secrets::default();
        let (mut files, mut missing) = (Vec::new(), String::new());
        for (name, item) in collect(&settings, &mut secrets) {
            match item {
                Ok(text) => files.push((name, text)),
                Err(why) => missing.push_str(&format!("{name} is missing: {why}\n")),
            }
        }
        let missing = printable::lines(&secrets.mask(&missing));
        files.insert(0, ("summary.txt", format!("{}{missing}", versions(&time))));
        for (_, text) in &mut files {
            *text = printable::lines(&secrets.mask(text));
        }
        let written = pack(&folder, &files, now_ms).and_then(|bytes| create(&path, &bytes));
        written.map_err(system(&path))?;
        CLI.print_error(&missing);
        CLI.print(&format!("{}\n", path.display()))?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Reads everything that exists. A dead node may have left only some of its files.
fn collect(settings: &NodeSettings, secrets: &mut Secrets) -> Vec<Item> {
    let driver = Stat::open(&RegionMapper::of_files_to_read(), &settings.aeron_dir());
    let driver = driver.map(|stat| {
        let mut sample = confirmed_sample(&stat);
        hide_session_ids(&mut sample);
        (sample, stat)
    });
    let driver = driver.as_ref().map_err(ToString::to_string);
    let marks = |directory: &PathBuf| {
        let found = of_marks(slice::from_ref(directory)).map_err(|error| error.to_string())?;
        Ok(errors::text(&found))
    };
    let (archive, cluster_dir) = (&settings.archive, &settings.cluster.context.dir);
    let archive_marks = archive.server.mark_file_dir.as_ref();
    let log = recording_log(cluster_dir).map_err(|error| error.to_string());
    let mut items = vec![
        (
            "settings.toml",
            Ok(secrets.mask_settings(&settings.to_toml())),
        ),
        ("environment.txt", Ok(environment(secrets))),
        (
            "health.txt",
            driver
                .clone()
                .map(|(sample, _)| health::report(sample, &[]).0.to_text()),
        ),
        (
            "counters.txt",
            driver.clone().map(|(sample, stat)| stat.report_of(sample)),
        ),
        (
            "errors-driver.txt",
            driver.map(|(_, stat)| errors::text(&stat.errors())),
        ),
        (
            "errors-archive.txt",
            marks(archive_marks.unwrap_or(&archive.storage.dir)),
        ),
        ("errors-cluster.txt", marks(cluster_dir)),
        ("recording-log.txt", log.map(|table| table.to_text())),
        ("doctor.txt", Ok(doctor::Report::of(settings).to_text())),
    ];
    // A static member has no roster, which is not worth a remark.
    let found = crate::storage::record::read_in(&taranis_runtime::io::OsDisk, cluster_dir);
    let roster = found.map(|it| Some(it.roster?.to_text())).transpose();
    items.extend(roster.map(|it| ("roster.txt", it.map_err(|error| error.to_string()))));
    items
}

/// Lists the names of Aeron's and Taranis's variables. The settings show the effect of those that
/// are spelled correctly, and the value of any other might be a secret.
fn environment(secrets: &mut Secrets) -> String {
    let mut names = system_variables();
    for name in &names {
        secrets.note(name, &system_environment(name).unwrap_or_default());
    }
    names.retain(|name| name.starts_with("AERON_") || name.starts_with("TARANIS_"));
    names
        .iter()
        .map(|name| format!("{name} is set\n"))
        .collect()
}

/// Describes this program and its host. The counters' labels have the node's own versions.
fn versions(time: &str) -> String {
    let read = |path| read_text(path).unwrap_or_default();
    let release = read("/etc/os-release");
    let system = release
        .lines()
        .find_map(|it| it.strip_prefix("PRETTY_NAME="));
    format!(
        "collected: {time} UTC\ntaranis: {}\nsystem: {}\nkernel: {} {}\n",
        env!("CARGO_PKG_VERSION"),
        system.unwrap_or("unknown").trim_matches('"'),
        read("/proc/sys/kernel/osrelease").trim(),
        consts::ARCH
    )
}

fn pack(folder: &str, files: &[(&str, String)], now_ms: i64) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, text) in files {
        let mut header = tar::Header::new_ustar();
        header.set_size(text.len() as u64);
        header.set_mode(MODE);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime((now_ms / 1_000).unsigned_abs());
        archive.append_data(&mut header, format!("{folder}/{name}"), text.as_bytes())?;
    }
    archive.into_inner()
}

/// Creates a new file, and removes it again if it cannot be written completely.
fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut options = fs::OpenOptions::new();
    let mut file = options.write(true).create_new(true).mode(MODE).open(path)?;
    file.write_all(bytes)
        .inspect_err(|_| _ = fs::remove_file(path))
}
