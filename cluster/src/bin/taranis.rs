//! The command `taranis`. Its subcommands are in `taranis_cluster::cli::commands`.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    taranis_cluster::cli::commands::run()
}
