//! Tests that a client conductor running as an agent has a separate worker map and unmap its log
//! buffers. Those operations block, and other agents share the conductor's thread.

use taranis_runtime::{
    agent::Agent,
    clock::Now,
    config::{Bytes, Nanos},
    cycle::Rng,
    halt::Halt,
    invoker::Invoker,
    io::{BlockingOpCounter, BlockingWorker, plain::PlainBackend},
    mem::RegionSource as _,
    mem::{FileRegions, RegionMapper},
    testing::{FreshDir, apart::OtherProcess},
};
use taranis_transport::{
    client::{Connect, Context, Handlers, ImageHandlers},
    driver::{DriverSettings, MediaDriver},
};

use crate::{harness::until, held_files::mappings_below};

const CHANNEL: &str = "aeron:ipc?term-length=64k";
/// Enough duty cycles to complete everything that does not need the worker for blocking operations.
const ENOUGH: usize = 100;

fn invoker(agents: Vec<Box<dyn Agent>>, blocking_ops: Option<BlockingOpCounter>) -> Invoker {
    Invoker::new(
        agents,
        Box::new(move || Box::new(PlainBackend::new(RegionMapper::of_files(), blocking_ops))),
        Rng::with_seed(1),
        Halt::new(),
        Box::new(|agent, fault| panic!("{agent}: {fault}")),
    )
}

fn driver(dir: &FreshDir) -> Invoker {
    for folder in ["publications", "images"] {
        std::fs::create_dir_all(dir.join(folder)).unwrap();
    }
    let settings = DriverSettings {
        ipc_term_buffer_length: Bytes(1 << 16),
        ..DriverSettings::default()
    };
    let (now, rng) = (Now::read(), Rng::with_seed(2));
    let driver = MediaDriver::new(settings, dir.path(), &FileRegions, now, rng).unwrap();
    invoker(
        vec![
            Box::new(driver.sender),
            Box::new(driver.receiver),
            Box::new(driver.conductor),
        ],
        None,
    )
}

#[test]
fn a_conductor_does_not_map_or_unmap_logs_in_its_own_duty_cycle() {
    let dir = FreshDir::in_shm("mapping");
    let mut driver = driver(&dir);
    driver.cycle().unwrap();
    let context = Context {
        resource_linger: Nanos(0),
        idle_sleep: Nanos(1),
        pre_touch_mapped_memory: true,
        ..Context::new(dir.path())
    };
    let names = RegionMapper::of_files();
    let mut connect = Connect::new(context, Handlers::default(), Now::read()).unwrap();
    let (aeron, conductor) = until("there is a driver", || {
        connect.poll(Now::read(), &names).unwrap()
    });
    let (worker, blocking_ops) = BlockingWorker::new();
    let mut worker = invoker(vec![Box::new(worker)], None);
    let mut client = invoker(vec![Box::new(conductor)], Some(blocking_ops));
    let mut others = move || {
        for _ in 0..ENOUGH {
            driver.cycle().unwrap();
            client.cycle().unwrap();
        }
    };

    let handlers = ImageHandlers::default();
    let mut subscription = aeron.async_add_subscription(CHANNEL, 1, handlers).unwrap();
    let mut publication = aeron.async_add_publication(CHANNEL, 1).unwrap();
    others();
    let mut subscription = subscription
        .poll()
        .unwrap()
        .expect("a subscription needs no blocking operation");
    let log = dir.join("publications");
    let of_driver = mappings_below(&log);
    // After this, the client gets a mapping of its own.
    for file in std::fs::read_dir(&log).unwrap() {
        OtherProcess.open(&file.unwrap().path()).unwrap();
    }
    assert!(
        publication.poll().unwrap().is_none(),
        "the log is not mapped yet"
    );
    let publication = until("the log is mapped", || {
        worker.cycle().unwrap();
        others();
        publication.poll().unwrap()
    });
    until("a message comes back", || {
        others();
        let _ = publication.offer(b"there");
        (subscription.poll(1, |_| {}) > 0).then_some(())
    });
    let in_use = mappings_below(&log);
    assert!(
        in_use > of_driver,
        "{in_use} mappings, {of_driver} of the driver"
    );

    // A cloned `ImageInfo` keeps the image's final values, but not its log buffer mapping.
    let image = subscription.images()[0].info().clone();
    drop((publication, subscription));
    others();
    assert_eq!(mappings_below(&log), in_use);
    until("client and driver have unmapped the log", || {
        worker.cycle().unwrap();
        others();
        (mappings_below(&log) == 0).then_some(())
    });
    assert_eq!(image.end_of_stream_position(), i64::MAX);
}
