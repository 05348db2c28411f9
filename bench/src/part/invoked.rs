//! A round-trip benchmark between two drivers in invoker mode. Each runs on a measuring thread, so
//! messages pass between threads only over the network.

use std::{path::Path, sync::mpsc, time::Duration};

use taranis_cluster::node::{Invoked, NodeBuilder, ThreadingMode};
use taranis_runtime::invoker::CycleStatus;
use taranis_transport::client::{Client, Context, Handlers, ImageHandlers, Pending};

use super::{command::Command, timed};
use crate::{aeron_wire::AeronWire, error::BenchError, pair::Pair, wire::Wire};

/// The timeout for receiving the other side's channel.
const TIMEOUT: Duration = Duration::from_secs(20);

/// One side of the benchmark: a driver, its client, a publication and a subscription.
struct Side {
    wire: AeronWire,
    // Field order matters: the client must close while its driver still exists.
    _client: Client,
    driver: Invoked,
}

pub(super) fn round_trips(
    pair: &Pair<'_>,
    dir: &Path,
    command: &Command,
) -> Result<String, BenchError> {
    let (there, from_far) = mpsc::channel();
    let (back, from_near) = mpsc::channel();
    let (channel, there_id, back_id) =
        (command.channel.as_str(), command.stream, command.stream + 1);
    timed::round_trips(
        pair,
        command.plan,
        move || {
            Side::connect(
                &dir.with_extension("near"),
                channel,
                (back_id, there_id),
                (back, from_far),
            )
        },
        move || {
            Side::connect(
                &dir.with_extension("far"),
                channel,
                (there_id, back_id),
                (there, from_near),
            )
        },
    )
}

impl Side {
    /// Subscribes to one stream, exchanges channels with the other side, and publishes on the other
    /// stream.
    fn connect(
        dir: &Path,
        channel: &str,
        (listens, speaks): (i32, i32),
        (channel_tx, channel_rx): (mpsc::Sender<String>, mpsc::Receiver<String>),
    ) -> Result<Self, BenchError> {
        let mut settings = super::settings()?;
        settings.driver.dir = Some(dir.to_owned());
        settings.process.threading_mode = ThreadingMode::Shared;
        let mut parts = NodeBuilder::without_signals();
        parts.add_driver(&settings)?;
        let mut driver = parts.invoke(&settings.process, &["*"])?;
        let client = Client::launch(Context::new(dir), Handlers::default())?;
        let aeron = client.aeron();
        let subscription =
            aeron.async_add_subscription(channel, listens, ImageHandlers::default())?;
        let mut subscription = added(&mut driver, subscription)?;
        let resolved = until(&mut driver, || {
            subscription.try_resolve_channel_endpoint_port()
        })?;
        // If this fails, the other side has already failed and reports its own error.
        let _ = channel_tx.send(resolved);
        let channel = channel_rx
            .recv_timeout(TIMEOUT)
            .map_err(|_| BenchError::GivenUp)?;
        let publication = aeron.async_add_exclusive_publication(&channel, speaks)?;
        let publication = added(&mut driver, publication)?;
        until(&mut driver, || {
            let is_connected = publication.is_connected() && subscription.is_connected();
            is_connected.then_some(())
        })?;
        Ok(Self {
            wire: AeronWire {
                publication,
                subscription,
            },
            _client: client,
            driver,
        })
    }
}

fn run_duty_cycle(driver: &mut Invoked) -> Result<usize, BenchError> {
    match driver.cycle() {
        Ok(CycleStatus::Worked(work)) => Ok(work),
        Ok(CycleStatus::Ended) | Err(_) => Err(BenchError::GivenUp),
    }
}

fn until<T>(
    driver: &mut Invoked,
    mut condition: impl FnMut() -> Option<T>,
) -> Result<T, BenchError> {
    loop {
        run_duty_cycle(driver)?;
        if let Some(value) = condition() {
            return Ok(value);
        }
    }
}

fn added<T>(driver: &mut Invoked, mut pending: Pending<T>) -> Result<T, BenchError> {
    loop {
        run_duty_cycle(driver)?;
        if let Some(value) = pending.poll()? {
            return Ok(value);
        }
    }
}

impl Wire for Side {
    fn send(&mut self, message: &[u8]) -> Result<bool, BenchError> {
        let is_taken = self.wire.send(message)?;
        run_duty_cycle(&mut self.driver)?;
        Ok(is_taken)
    }

    fn receive(&mut self, take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
        run_duty_cycle(&mut self.driver)?;
        self.wire.receive(take)
    }

    fn echo(&mut self) -> Result<usize, BenchError> {
        run_duty_cycle(&mut self.driver)?;
        let echoed = self.wire.echo()?;
        if echoed > 0 {
            run_duty_cycle(&mut self.driver)?;
        }
        Ok(echoed)
    }
}
