//! Tests agents that use a client in their duty cycles and share a thread with its conductor,
//! against a Java driver.

use std::sync::{
    Arc,
    mpsc::{Sender, channel},
};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    cycle::{Cycle, Rng},
    halt::Halt,
    invoker::Invoker,
    io::plain::PlainBackend,
    mem::RegionMapper,
};
use taranis_transport::client::{
    Aeron, Connect, Handlers, ImageChange, ImageHandlers, Pending, Publication, Subscription,
};

use crate::harness::{JavaDriver, until, wait_for};

const CHANNEL: &str = "aeron:ipc?term-length=64k";
const PINGS: u32 = 1_000;

/// An agent that sends consecutive numbers, each after receiving the echo of the previous one.
struct Pinger {
    stage: Stage,
    event_tx: Sender<u32>,
}

enum Stage {
    Asking(
        Pending<Publication>,
        Pending<Subscription>,
        Option<Publication>,
        Option<Subscription>,
    ),
    Playing {
        publication: Publication,
        subscription: Subscription,
        number: u32,
        is_sent: bool,
    },
}

impl Pinger {
    fn new(
        aeron: &Aeron,
        publication_stream: i32,
        subscription_stream: i32,
        event_tx: Sender<u32>,
    ) -> Self {
        let publication = aeron
            .async_add_publication(CHANNEL, publication_stream)
            .unwrap();
        let subscription = aeron
            .async_add_subscription(CHANNEL, subscription_stream, ImageHandlers::default())
            .unwrap();
        Self {
            stage: Stage::Asking(publication, subscription, None, None),
            event_tx,
        }
    }
}

impl Agent for Pinger {
    fn name(&self) -> &str {
        "pinger"
    }

    fn do_work(&mut self, _: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        match &mut self.stage {
            Stage::Asking(pending_publication, pending_subscription, publication, subscription) => {
                if publication.is_none() {
                    *publication = pending_publication.poll().map_err(Fault::stop)?;
                }
                if subscription.is_none() {
                    *subscription = pending_subscription.poll().map_err(Fault::stop)?;
                }
                if let (Some(_), Some(_)) = (&publication, &subscription) {
                    let (publication, subscription) = (publication.take(), subscription.take());
                    self.stage = Stage::Playing {
                        publication: publication.unwrap(),
                        subscription: subscription.unwrap(),
                        number: 0,
                        is_sent: false,
                    };
                    return Ok(WorkStatus::Worked(1));
                }
                Ok(WorkStatus::Worked(0))
            }
            Stage::Playing {
                publication,
                subscription,
                number,
                is_sent,
            } => {
                if *number == PINGS {
                    let _ = self.event_tx.send(*number);
                    return Ok(WorkStatus::Finished);
                }
                let mut work = 0;
                if !*is_sent && publication.offer(&number.to_le_bytes()).is_ok() {
                    *is_sent = true;
                    work += 1;
                }
                work += subscription.poll(10, |message| {
                    assert_eq!(message.payload, number.to_le_bytes());
                    *number += 1;
                    *is_sent = false;
                });
                Ok(WorkStatus::Worked(work))
            }
        }
    }
}

/// An agent that echoes messages from an image that it has taken out of its subscription.
struct Echo {
    pending: Option<Pending<Subscription>>,
    subscription: Option<Subscription>,
    image: Option<taranis_transport::client::Image>,
    back: Arc<Publication>,
}

impl Agent for Echo {
    fn name(&self) -> &str {
        "echo"
    }

    fn do_work(&mut self, _: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        if let Some(pending) = &mut self.pending {
            let Some(mut subscription) = pending.poll().map_err(Fault::stop)? else {
                return Ok(WorkStatus::Worked(0));
            };
            subscription.track_images();
            self.subscription = Some(subscription);
            self.pending = None;
        }
        let Some(subscription) = &mut self.subscription else {
            return Ok(WorkStatus::Worked(0));
        };
        while let Some(change) = subscription.next_image_change() {
            match change {
                ImageChange::Available(info) => {
                    self.image = subscription.take_image(info.correlation_id())
                }
                ImageChange::Unavailable(_) => return Ok(WorkStatus::Finished),
            }
        }
        let Some(image) = &mut self.image else {
            return Ok(WorkStatus::Worked(0));
        };
        let back = &self.back;
        Ok(WorkStatus::Worked(image.controlled_poll(
            10,
            |message| match back.offer(message.payload) {
                Ok(_) => taranis_transport::client::Action::Continue,
                Err(_) => taranis_transport::client::Action::Abort,
            },
        )))
    }
}

#[test]
fn two_agents_and_their_clients_conductor_share_a_thread() {
    let Some(driver) = JavaDriver::start("agents") else {
        return;
    };
    let names = RegionMapper::of_files();
    let mut connect = Connect::new(driver.context(), Handlers::default(), Now::read()).unwrap();
    let (aeron, mut conductor) = until("there is a driver", || {
        connect.poll(Now::read(), &names).unwrap()
    });
    let mut back = aeron.async_add_publication(CHANNEL, 2).unwrap();
    let back = until("the way back is there", || {
        conductor.do_cycle(Now::read(), &names);
        back.poll().unwrap()
    });
    let (event_tx, events) = channel();
    let echo = Echo {
        pending: Some(
            aeron
                .async_add_subscription(CHANNEL, 1, ImageHandlers::default())
                .unwrap(),
        ),
        subscription: None,
        image: None,
        back: Arc::new(back),
    };
    let pinger = Pinger::new(&aeron, 1, 2, event_tx);
    let halt = Halt::new();
    let mut invoker = Invoker::new(
        vec![Box::new(conductor), Box::new(echo), Box::new(pinger)],
        Box::new(move || Box::new(PlainBackend::new(names, None))),
        Rng::with_seed(1),
        halt.clone(),
        Box::new(|agent, fault| panic!("{agent}: {fault}")),
    );
    let played = until("all pings came back", || {
        for _ in 0..100 {
            invoker.cycle().unwrap();
        }
        events.try_recv().ok()
    });
    assert_eq!(played, PINGS);
    aeron.close();
    wait_for("the conductor closes", || {
        invoker.cycle().unwrap();
        aeron.is_terminated()
    });
    halt.request("test", "done");
    invoker.cycle().unwrap();
}
