//! A gateway that keeps the book at one size, and fails if any request is lost, repeated or misanswered.

use std::{error::Error, path::Path, time::Duration};

use taranis::{
    Now,
    cluster::ClusterError,
    typed::{Client, Gateway},
};

use super::book::{Book, Request, Totals};

const SECOND_NS: i64 = 1_000_000_000;

#[derive(Clone, Copy)]
pub struct Load {
    /// The number of orders that rest, once the book has filled.
    pub resting: u64,
    /// Requests per second.
    pub rate: i64,
    pub seconds: i64,
}

pub fn run(endpoints: &str, id_file: &Path, load: Load) -> Result<(), Box<dyn Error>> {
    let mut gateway = Gateway::<Book>::connect(endpoints, 256)?.with_id_file(id_file)?;
    let mut due_ns = Now::read().mono_ns;
    let (end_ns, mut ended, mut wrong) = (due_ns + load.seconds * SECOND_NS, None, None);
    while Now::read().mono_ns < end_ns || gateway.in_flight() > 0 || ended.is_none() {
        let now = Now::read();
        let polled = gateway.poll(now, |request, outcome| {
            ended = ended.map(|it| it + 1);
            match outcome {
                Ok(count) if Some(count) == ended => {}
                Err(ClusterError::AppliedUnanswered) => {}
                other => _ = wrong.get_or_insert(format!("{request:?}: {other:?}")),
            }
        });
        match polled {
            // The gateway keeps asking.
            Err(error @ ClusterError::ExactlyOnceUnavailable { .. }) => eprintln!("{error}"),
            polled => _ = polled?,
        }
        wrong.take().map_or(Ok(()), Err)?;
        ended = ended.or(gateway.next_number().map(|it| it - 1));
        // A pause of the cluster is not made up for.
        due_ns = due_ns.max(now.mono_ns - SECOND_NS / 10);
        while due_ns <= now.mono_ns.min(end_ns)
            && let Some(number) = gateway.next_number()
        {
            gateway.send(Request::sample(number, load.resting), now)?;
            due_ns += SECOND_NS / load.rate;
        }
        gateway.wait(Duration::from_millis(1))?;
    }
    let requests = ended.unwrap_or(0);
    let resting = requests.min(load.resting) + requests.saturating_sub(load.resting) % 2;
    let totals = Client::<Book>::connect(endpoints)?.query(&())?;
    if totals != (Totals { resting, requests }) {
        return Err(format!("the book has {totals:?} after {requests} requests").into());
    }
    println!("{resting} orders rest after {requests} requests");
    Ok(())
}
