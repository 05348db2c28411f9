// A member and its client spin on the main thread, which is pinned to a core. While the member leads,
// a request crosses no thread and no socket. For the lowest latency, isolate that core.
use std::error::Error;

use taranis::cluster::{Rejection, Role};
use taranis::node::{NodeSettings, Supervisor};
use taranis::typed::{Context, Conversions, Data, Gateway, Service, Typed, Upgrade};
use taranis::{CycleStatus, Now, pin};

const MEMBERS: &str = "0,localhost:9002,localhost:9003,localhost:9004,localhost:0,localhost:8010";

#[derive(Clone, Default, Data)]
struct Total(u64);

impl Service for Total {
    type Request = u64;
    type Response = u64;
    type Query = ();
    type Answer = ();
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, amount: u64) -> Result<u64, Rejection> {
        self.0 = self.0.checked_add(amount).ok_or("the total is too large")?;
        Ok(self.0)
    }
}

/// Version 2, whose requests have a weight. The gateway below is of version 1, and goes on after the activation.
#[derive(Clone, Default, Data)]
struct Weighted(u64);

impl Service for Weighted {
    const VERSION: u16 = 2;
    type Request = (u64, u8);
    type Response = u64;
    type Query = ();
    type Answer = ();
    type Event = ();

    fn upgrade() -> Upgrade<Self> {
        Conversions::new(|old: Total| Self(old.0))
            .with_requests(|amount| (amount, 1), |total| total)
            .into()
    }

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, it: (u64, u8)) -> Result<u64, Rejection> {
        let total =
            it.0.checked_mul(it.1.into())
                .and_then(|it| it.checked_add(self.0));
        self.0 = total.ok_or("the total is too large")?;
        Ok(self.0)
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let settings = NodeSettings::default().with_members(MEMBERS.parse()?);
    let settings = settings.with_env()?;
    // Threads that the node starts later do not inherit this affinity.
    pin::pin_current_thread(*pin::allowed_cores().last().ok_or("no core is allowed")?)?;
    let reason = Supervisor::new()?.run(|builder| {
        let builder = builder.with_member(&settings, Typed::<Weighted>::default())?;
        let mut node = builder.invoke_data_path(&settings.process)?;
        let mut gateway = Gateway::<Total>::on_node(&node, 64)?;
        while node.cycle()? != CycleStatus::Ended && !node.is_stopping() {
            let now = Now::read();
            gateway.poll(now, |amount, total| println!("added {amount}: {total:?}"))?;
            // The application's own work goes here. It must not block.
            let leads = node.status().is_some_and(|it| it.role == Role::Leader);
            if leads && let Some(amount @ 1..=3) = gateway.next_number() {
                gateway.send(amount, now)?;
            }
        }
        drop(gateway);
        Ok::<_, Box<dyn Error>>(node.wait()?)
    })?;
    println!("ended by {}", reason.why);
    Ok(())
}
