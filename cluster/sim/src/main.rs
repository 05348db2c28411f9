//! The command `taranis-sim`. Its flags and its body are in the library.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    taranis_sim::run_command()
}
