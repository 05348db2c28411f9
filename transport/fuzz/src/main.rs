//! Runs the fuzz target that `TARANIS_FUZZ_TARGET` names. The script `run` builds and starts it.
#![no_main]

use std::{env, fs, process, sync::LazyLock};

use taranis_transport::driver::encryption::fuzz::{TARGETS, Target};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let name = env::var("TARANIS_FUZZ_TARGET").unwrap_or_default();
    let found = TARGETS.into_iter().find(|target| target.name == name);
    found.unwrap_or_else(|| {
        let names = TARGETS.map(|target| target.name).join(", ");
        eprintln!("`{name}` is not a fuzz target; expected one of {names}");
        process::exit(2)
    })
});

/// Writes the target's samples into the corpus, which is in the working directory.
fn write_samples() {
    fs::create_dir_all("corpus").expect("the working directory is writable");
    for (number, sample) in (TARGET.samples)().iter().enumerate() {
        fs::write(format!("corpus/sample-{number}"), sample).expect("the corpus is writable");
    }
}

libfuzzer_sys::fuzz_target!(init: write_samples(), |bytes: &[u8]| (TARGET.check)(bytes));
