//! The program on the crate's front page. It is a file of its own, so that the page and a test can include it.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program prints"
)]

include!("program.rs");
