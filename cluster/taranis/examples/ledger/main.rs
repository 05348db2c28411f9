//! A ledger, with a TCP gateway in each member and a consumer. `docs/threading.md` describes it.

mod gateway;

use std::{env, error::Error, process::ExitCode};

use taranis::Program;
use taranis::cluster::{Cursor, Rejection};
use taranis::typed::{Consumer, Context, Data, Lookup, Service, Typed};

/// The balances. Account 0 is the bank's, which alone may be overdrawn.
#[derive(Clone, Default, Data)]
struct Ledger(Lookup<imbl::HashMap<u32, i128>>);

#[derive(Debug, Data)]
struct Transfer {
    from: u32,
    to: u32,
    amount: u32,
}

impl Service for Ledger {
    type Request = Transfer;
    type Response = i128;
    type Query = ();
    type Answer = ();
    type Event = Transfer;

    /// Responds with the balance that the payer has left.
    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        it: Transfer,
    ) -> Result<i128, Rejection> {
        let amount = i128::from(it.amount);
        if it.from != 0 && self.0.get(&it.from).is_none_or(|balance| *balance < amount) {
            return Err("insufficient funds".into());
        }
        context.publish(&it)?;
        *self.0.entry(it.to).or_default() += amount;
        *self.0.entry(it.from).or_default() -= amount;
        Ok(self.0[&it.from])
    }
}

pub fn run(arguments: &[String]) -> Result<ExitCode, Box<dyn Error>> {
    if let [_, op, endpoints] = arguments
        && op == "consume"
    {
        for received in Consumer::<Ledger>::connect(endpoints, Cursor::START)? {
            println!("{:?}", received?.0);
        }
    }
    let program = Program::new(Typed::<Ledger>::default);
    Ok(program.with_setup(gateway::add).run(arguments))
}

fn main() -> Result<ExitCode, Box<dyn Error>> {
    run(&env::args().collect::<Vec<_>>())
}
