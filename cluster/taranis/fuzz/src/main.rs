//! Runs the fuzz target of `decode`. The script `run` builds and starts it.
#![no_main]

#[path = "../../tests/user/typed/decode_target.rs"]
mod target;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    target::check(bytes);
});
