//! Tests that the consensus module remembers a timer's event until its own, slower service has sent
//! the request that schedules that timer. Otherwise the late request would make the timer fire
//! again (09 §8).

use taranis_runtime::sbe::Message as _;
use taranis_transport::client::{ExclusivePublication, ImageHandlers, Publication, Subscription};

use super::world::World;
use crate::{
    consensus::codecs::service::{ScheduleTimer, ServiceAck},
    test_driver::CYCLES_MAX,
};

const TIMER: ScheduleTimer = ScheduleTimer {
    correlation_id: 7,
    deadline: 1_000,
};
/// The log positions after the message that schedules the timer, and after the timer's event.
const REQUESTED_AT: i64 = 64;
const FIRED_AT: i64 = 128;

/// A fixture with a member that has already read a timer's event from the log, and a service that
/// has not.
struct Scene {
    world: World,
    /// The control publication, which services and tools share.
    control: Publication,
    log: ExclusivePublication,
    reading: Subscription,
}

impl Scene {
    /// Creates the fixture with the service subscribed to a log that starts at `join_position`.
    fn new(test: &str, join_position: i64) -> Self {
        let mut world = World::new(test, 0);
        let (aeron, context) = (world.aeron.clone(), world.context.clone());
        let stream_id = context.consensus_module_stream_id;
        let adding = aeron.async_add_publication(&context.control_channel, stream_id);
        let control = world.turns.wait(adding.unwrap());
        let channel = format!(
            "aeron:ipc?term-length=64k|init-term-id=0|term-id=0|term-offset={join_position}"
        );
        let adding = aeron.async_add_exclusive_publication(&channel, context.log_stream_id);
        let log = world.turns.wait(adding.unwrap());
        let handlers = ImageHandlers::default();
        let adding = aeron.async_add_subscription("aeron:ipc", context.log_stream_id, handlers);
        let reading = world.turns.wait(adding.unwrap());
        let mut scene = Self {
            world,
            control,
            log,
            reading,
        };
        let started = ServiceAck {
            log_position: 0,
            timestamp: 0,
            ack_id: 0,
            relevant_id: aeron.client_id(),
            service_id: 0,
        };
        scene.until(|it| it.control.offer(&started.to_vec()).is_ok());
        scene.until(|it| it.reading.is_connected());
        let timers = scene.world.requests.timers_mut();
        timers.on_event(TIMER.correlation_id, TIMER.deadline, FIRED_AT);
        scene
    }

    fn until(&mut self, mut is_done: impl FnMut(&mut Self) -> bool) {
        let mut turns = (0..CYCLES_MAX).map(|_| {
            self.world.turn(&mut []);
            is_done(self)
        });
        assert!(turns.any(|is_done| is_done));
    }

    /// Appends two messages to the log, and has the service read them.
    fn read_on(&mut self) {
        for _ in 0..2 {
            self.until(|it| it.log.offer(&[0; 32]).is_ok());
            self.until(|it| it.reading.poll(1, |_| {}) == 1);
        }
    }

    /// Asserts that the timer is not pending and that its event has been dropped.
    fn assert_it_has_fired(mut self) {
        look(&mut self.world);
        let timers = self.world.requests.timers();
        assert_eq!((timers.len(), timers.unread_events()), (0, 0));
    }
}

fn request() -> Vec<u8> {
    [TIMER.to_vec(), REQUESTED_AT.to_le_bytes().to_vec()].concat()
}

/// Makes the member check its service's position and poll the service's requests.
fn look(world: &mut World) {
    for _ in 0..3 {
        world.ahead_ns += 1_000_000_000;
        world.turn(&mut []);
        world.services.look(world.now.mono_ns, &world.requests);
    }
    world.turn(&mut []);
}

/// An empty poll of the control stream must not count as proof that all requests have arrived. A
/// poll also reads nothing at an uncommitted `try_claim`, or at the padding that ends a term
/// buffer.
#[test]
fn a_request_behind_an_open_claim_is_waited_for() {
    let mut scene = Scene::new("fired-behind-a-claim", 0);
    scene.read_on();
    let claim = scene.control.try_claim(32).unwrap();
    scene.control.offer(&request()).unwrap();
    look(&mut scene.world);
    claim.abort();
    scene.assert_it_has_fired();
}

/// While a service reads missed log data from the archive, it stays subscribed to the live log.
/// That subscription's position must not count as read.
#[test]
fn a_service_that_reads_from_the_archive_what_it_has_missed_is_waited_for() {
    let mut scene = Scene::new("fired-and-missed", 1_024);
    look(&mut scene.world);
    scene.control.offer(&request()).unwrap();
    scene.read_on();
    scene.assert_it_has_fired();
}
