//! A gateway with many orders in flight. After a restart, it continues where the cluster is.

use std::{error::Error, path::Path, time::Duration};

use taranis::{
    Now,
    cluster::{ClusterError, endpoints_from_env},
    typed::Gateway,
};

use super::{
    ENDPOINTS,
    book::{Book, Order},
};

const WINDOW: usize = 1_024;
/// The example's orders arrive at this interval.
const INTERVAL_NS: i64 = 200_000;

/// Sends orders until the cluster has `total` of them.
pub fn run(id_file: &Path, total: u64) -> Result<(), Box<dyn Error>> {
    let mut gateway =
        Gateway::<Book>::connect(&endpoints_from_env(ENDPOINTS), WINDOW)?.with_id_file(id_file)?;
    let mut due_ns = Now::read().mono_ns;
    while gateway.committed() < Some(total) || gateway.in_flight() > 0 {
        let now = Now::read();
        match gateway.poll(now, report) {
            // The gateway keeps asking.
            Err(error @ ClusterError::ExactlyOnceUnavailable { .. }) => eprintln!("{error}"),
            polled => _ = polled?,
        }
        while due_ns <= now.mono_ns
            && let Some(number) = gateway.next_number().filter(|it| *it <= total)
        {
            gateway.send(Order::sample(number as i64), now)?;
            due_ns += INTERVAL_NS;
        }
        gateway.wait(Duration::from_millis(1))?;
    }
    println!("{} orders are committed", gateway.committed().unwrap_or(0));
    Ok(())
}

fn report(order: Order, outcome: Result<i64, ClusterError>) {
    if let Err(error) = outcome {
        println!("order {}: {error}", order.id);
    }
}
