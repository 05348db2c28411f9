//! A small exchange: a matching engine, a gateway that pipelines orders, a drop copy of its fills, and a
//! client that is notified of its own. `docs/output.md` describes it.

mod accounts;
pub mod book;
mod drop_copy;
mod gateway;
mod maker;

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
        [_, op, account, price, quantity] if op == "maker" => {
            maker::run(account.parse()?, price.parse()?, quantity.parse()?)?
        }
        _ => return Ok(Program::new(Typed::<accounts::Exchange>::default).run(arguments)),
    }
    Ok(ExitCode::SUCCESS)
}
