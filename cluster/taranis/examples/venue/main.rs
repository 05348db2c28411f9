//! The `exchange` example with the types of a real venue, a large state and two versions. `.ci/soak` runs it.
//!
//! ```text
//! venue node|dev|replay …                                 a member with both versions
//! venue first node|dev|replay …                           a member with only the first version
//! venue gateway ENDPOINTS ID_FILE RESTING RATE SECONDS    places and cancels orders, and checks the book
//! ```

mod book;
mod gateway;

use std::{env, error::Error, path::Path, process::ExitCode};

use taranis::{Program, typed::Typed};

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let mut arguments: Vec<_> = env::args().collect();
    match &arguments[1..] {
        [op, endpoints, file, resting, rate, seconds] if op == "gateway" => {
            let load = gateway::Load {
                resting: resting.parse()?,
                rate: rate.parse()?,
                seconds: seconds.parse()?,
            };
            gateway::run(endpoints, Path::new(file), load).map(|()| ExitCode::SUCCESS)
        }
        [op, ..] if op == "first" => {
            arguments.remove(1);
            Ok(Program::new(Typed::<book::Book>::default).run(arguments))
        }
        _ => Ok(Program::new(book::both_versions).run(arguments)),
    }
}
