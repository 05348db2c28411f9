//! A replicated key-value store.

mod client;
mod member;
mod store;
#[cfg(test)]
mod tests;

use std::{env, error::Error, process::ExitCode};

pub fn run(arguments: &[&str]) -> Result<(), Box<dyn Error>> {
    match arguments {
        ["member", id] => member::run(id),
        ["snapshot", leader_id] => member::snapshot(leader_id),
        ["send", requests @ ..] => client::run(requests),
        _ => Err("usage: kv member ID | snapshot LEADER_ID | send KEY[=VALUE]...".into()),
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
