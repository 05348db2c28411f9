//! A small exchange: a matching engine, a gateway that pipelines orders, and a drop copy of its fills.
//! `docs/output.md` describes it.

pub mod book;
mod drop_copy;
mod gateway;

use std::{env, error::Error, path::Path, process::ExitCode};

use taranis::{Program, typed::Typed};

/// The members that `exchange dev` starts.
const ENDPOINTS: &str = "0=127.0.0.1:9002,1=127.0.0.1:9102,2=127.0.0.1:9202";

fn main() -> Result<ExitCode, Box<dyn Error>> {
    run(&env::args().collect::<Vec<_>>())
}

pub fn run(arguments: &[String]) -> Result<ExitCode, Box<dyn Error>> {
    match arguments {
        [_, op, file, orders] if op == "gateway" => gateway::run(Path::new(file), orders.parse()?)?,
        [_, op, file] if op == "drop-copy" => drop_copy::run(file)?,
        _ => return Ok(Program::new(Typed::<book::Book>::default).run(arguments)),
    }
    Ok(ExitCode::SUCCESS)
}
