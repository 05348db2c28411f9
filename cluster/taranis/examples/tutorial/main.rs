//! A replicated key-value store, and its client.

#[cfg(test)]
mod tests;

use std::{env, error::Error, process::ExitCode};

use taranis::Program;
use taranis::cluster::{Query, QueryError, Rejection, endpoints_from_env};
use taranis::typed::{Client, Context, Data, Lookup, Service, Typed};

const ENDPOINTS: &str = "0=127.0.0.1:9002,1=127.0.0.1:9102,2=127.0.0.1:9202";

/// The state. A snapshot clones it, which takes no time with `imbl`.
#[derive(Clone, Default, Data)]
pub struct Store(Lookup<imbl::HashMap<String, String>>);

#[derive(Data)]
pub enum Request {
    Set(String, String),
    Delete(String),
}

impl Service for Store {
    type Request = Request;
    type Response = Option<String>;
    type Query = String;
    type Answer = Option<String>;
    type Event = ();

    /// Changes a key, and responds with its previous value.
    fn apply(
        &mut self,
        _: &mut Context<'_, '_, Self>,
        request: Request,
    ) -> Result<Option<String>, Rejection> {
        match request {
            Request::Set(key, value) => Ok(self.0.insert(key, value)),
            Request::Delete(key) => Ok(Some(self.0.remove(&key).ok_or("no such key")?)),
        }
    }

    fn answer(&self, key: String, _: &Query<'_>) -> Result<Option<String>, QueryError> {
        Ok(self.0.get(&key).cloned())
    }
}

pub fn run(arguments: &[String]) -> Result<ExitCode, Box<dyn Error>> {
    let store = || Client::<Store>::connect(&endpoints_from_env(ENDPOINTS));
    let value = match arguments {
        [_, op, key] if op == "get" => store()?.query(key)?,
        [_, op, key] if op == "delete" => store()?.request(&Request::Delete(key.into()))?,
        [_, op, key, to] if op == "set" => {
            store()?.request(&Request::Set(key.into(), to.into()))?
        }
        _ => return Ok(Program::new(Typed::<Store>::default).run(arguments)),
    };
    println!("{value:?}");
    Ok(ExitCode::SUCCESS)
}

fn main() -> ExitCode {
    run(&env::args().collect::<Vec<_>>()).unwrap_or_else(|error| {
        eprintln!("kv: {error}");
        ExitCode::FAILURE
    })
}
