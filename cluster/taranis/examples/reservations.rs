//! Seats that stay reserved until a timer releases them. The program's own loop runs the member, and prints how
//! many are reserved. Start it with `dev`, and then run `reserve SEAT MILLISECONDS`.

use std::{collections::BTreeSet, env, error::Error, process::ExitCode};

use taranis::cluster::{Rejection, ServiceError, endpoints_from_env};
use taranis::node::{NodeBuilder, NodeSettings};
use taranis::typed::{Client, Context, Data, Service, Typed};
use taranis::{CycleStatus, HaltReason, Program};

const ENDPOINTS: &str = "0=127.0.0.1:9002,1=127.0.0.1:9102,2=127.0.0.1:9202";

#[derive(Clone, Default, Data)]
pub struct Seats(BTreeSet<u16>);

impl Service for Seats {
    /// A seat, and the milliseconds for which it is reserved.
    type Request = (u16, u32);
    type Response = ();
    type Query = ();
    type Answer = ();
    type Event = ();

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        (seat, ms): (u16, u32),
    ) -> Result<(), Rejection> {
        if self.0.contains(&seat) {
            return Err("that seat is reserved".into());
        }
        // The cluster's time is the same on all members, and the cluster's snapshots hold its timers.
        let deadline = context.time() + i64::from(ms);
        context.schedule_timer(seat.into(), deadline)?;
        self.0.insert(seat);
        Ok(())
    }

    fn on_timer(&mut self, _: &mut Context<'_, '_, Self>, id: i64) -> Result<(), Rejection> {
        self.0.retain(|seat| i64::from(*seat) != id);
        Ok(())
    }
}

fn own_loop(builder: NodeBuilder, settings: &NodeSettings) -> Result<HaltReason, ServiceError> {
    let (mut node, mut shown) = (builder.invoke_data_path(&settings.process)?, None);
    while node.cycle()? != CycleStatus::Ended && !node.is_stopping() {
        let is_serving = node.status().is_some_and(|it| it.is_serving);
        if let Some(seats) = node.state::<Seats>().filter(|_| is_serving)
            && shown.replace(seats.0.len()) != shown
        {
            println!("reserved seats: {}", seats.0.len());
        }
        node.park(100_000_000)?;
    }
    Ok(node.wait()?)
}

pub fn run(arguments: &[String]) -> Result<ExitCode, Box<dyn Error>> {
    if let [_, op, seat, ms] = arguments
        && op == "reserve"
    {
        Client::<Seats>::connect(&endpoints_from_env(ENDPOINTS))?
            .request(&(seat.parse()?, ms.parse()?))?;
        return Ok(ExitCode::SUCCESS);
    }
    let program = Program::new(Typed::<Seats>::default);
    Ok(program.with_loop(own_loop).run(arguments))
}

fn main() -> Result<ExitCode, Box<dyn Error>> {
    run(&env::args().collect::<Vec<_>>())
}
