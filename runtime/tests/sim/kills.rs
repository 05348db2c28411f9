//! Tests of simulated kills, restarts and power cuts. A record store is a test agent that writes
//! the records it receives to a file and acknowledges them.

use std::{collections::BTreeSet, path::Path};

use crossbeam_channel::{Receiver, Sender, unbounded};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::{Cycle, Queues},
    io::{
        BlockingOp, BlockingOps, Durability, FileAccess, Interest, Opening, Outcome, Socket,
        completions,
    },
    mem::Region,
    sim::{Act, HostId, ProcessId, Settings, Simulation},
};

use crate::{
    scenario::{COUNTER, Scenario, settings},
    script::{SECOND_NS, Script, at, bind, ip, start},
};

/// Kills a record store after `steps` simulator steps, which end at duty cycles and between I/O
/// operations, and lets in-flight datagrams arrive. Returns the number of records that it
/// acknowledged and the number in its file.
fn kill_and_count(scenario: &mut Scenario, store: usize, steps: u64) -> (u32, u32) {
    let process = scenario.record_stores[store];
    scenario.simulation.act(Act::KillAfter(process, steps));
    scenario
        .simulation
        .run_until(SECOND_NS, |simulation| !simulation.is_alive(process))
        .unwrap();
    scenario.simulation.run_for(1_000_000);
    (scenario.acknowledged(store), scenario.kept(store))
}

#[test]
fn a_store_killed_at_any_step_keeps_what_it_acknowledged() {
    for seed in 0..10 {
        let mut scenario = Scenario::new(settings(seed), Durability::Taken, None);
        let mut rng = fastrand::Rng::with_seed(seed);
        for _ in 0..3 {
            let (acknowledged, kept) = kill_and_count(&mut scenario, 0, rng.u64(1..400));
            assert!(
                kept >= acknowledged,
                "seed {seed}: {kept} of {acknowledged}"
            );
            scenario.restart_store(0);
        }
        scenario.finish();
    }
}

/// Cuts a record store's power during the transfer. Returns whether all acknowledged records
/// survive.
fn survives_a_power_cut(seed: u64, durability: Durability) -> bool {
    let mut scenario = Scenario::new(settings(seed), durability, None);
    scenario.begin();
    scenario.simulation.run_for(seed * 10_000);
    let host = scenario.hosts[1];
    scenario.simulation.act(Act::CutPower(host));
    scenario.simulation.run_for(1_000_000);
    assert!(!scenario.simulation.is_alive(scenario.record_stores[0]));
    scenario.acknowledged(0) <= scenario.kept(0)
}

#[test]
fn a_power_cut_loses_only_unsynced_data() {
    for seed in 0..20 {
        // Sync the directory first. Otherwise the power failure could remove the whole file, even
        // though its writes were durable.
        let mut scenario = Scenario::new(settings(seed), Durability::OnDisk, None);
        scenario.simulation.run_for(1_000_000);
        let host = scenario.hosts[1];
        sync_directory(&mut scenario.simulation, host);
        scenario.begin();
        scenario.simulation.run_for(seed * 10_000);
        scenario.simulation.act(Act::CutPower(host));
        scenario.simulation.run_for(1_000_000);
        let (acknowledged, kept) = (scenario.acknowledged(0), scenario.kept(0));
        assert!(
            acknowledged > 0 && kept >= acknowledged,
            "{kept} of {acknowledged}"
        );
        scenario.restart_store(0);
        scenario.finish();
    }
    let lost = (0..20).filter(|seed| !survives_a_power_cut(*seed, Durability::Taken));
    assert!(lost.count() > 0, "no power cut lost an unsynced record");
}

#[test]
fn nothing_is_acknowledged_while_a_disk_is_stalled_and_everything_afterwards() {
    let mut scenario = Scenario::new(settings(1), Durability::OnDisk, None);
    scenario
        .simulation
        .stall_disk(scenario.hosts[1], SECOND_NS / 10);
    scenario.simulation.run_for(SECOND_NS / 11);
    assert_eq!(scenario.acknowledged(0), 0);
    assert!(scenario.acknowledged(1) > 0);
    scenario.finish();
}

#[test]
fn creating_a_file_fails_only_while_the_disk_is_full() {
    let mut simulation = Simulation::new(Settings::seeded(1));
    let host = simulation.add_host("host", &[ip(1)]);
    let mut disk = simulation.place("writer", host).disk();
    for is_full in [true, false] {
        simulation.set_disk_full(host, is_full);
        let refused = disk.create(Path::new("/file"), &[1], 4096).err();
        let expected = is_full.then_some(std::io::ErrorKind::StorageFull);
        assert_eq!(refused.map(|error| error.kind()), expected);
    }
}

/// Syncs `/data` by creating a preallocated file in it, as happens with the real backends.
fn sync_directory(simulation: &mut Simulation, host: HostId) {
    let agent = Script::agent({
        let mut is_submitted = false;
        move |cycle| {
            if !std::mem::replace(&mut is_submitted, true) {
                BlockingOps::of(cycle).ask(open("/data/other", 0)).unwrap();
            }
            let done = completions::drain(cycle.mail).count() > 0;
            Ok(if done {
                WorkStatus::Finished
            } else {
                WorkStatus::Worked(0)
            })
        }
    });
    let process = start(simulation, "other", host, vec![agent]);
    simulation
        .run_until(SECOND_NS, |simulation| !simulation.is_alive(process))
        .unwrap();
}

fn open(path: &str, len: u64) -> BlockingOp {
    BlockingOp::OpenFile {
        path: path.into(),
        access: FileAccess::Buffered,
        opening: Opening::New { len },
    }
}

#[test]
fn a_kill_leaves_shared_memory_and_frees_ports_and_a_power_cut_takes_the_memory() {
    let mut scenario = Scenario::new(settings(4), Durability::Taken, None);
    scenario.begin();
    let (host, counter) = (scenario.hosts[0], format!("{COUNTER}1"));
    let before = scenario
        .simulation
        .names(host)
        .open(Path::new(&counter))
        .unwrap();
    // Binding the same ports again shows that they are free.
    for store in [0, 1] {
        scenario
            .simulation
            .act(Act::Kill(scenario.record_stores[store]));
        scenario.restart_store(store);
    }
    let after = scenario
        .simulation
        .names(host)
        .open(Path::new(&counter))
        .unwrap();
    assert!(before.is_same(&after) && before.word64(0).unwrap().load_acquire() > 0);
    scenario.finish();
    scenario.simulation.act(Act::CutPower(host));
    let gone = scenario.simulation.names(host).open(Path::new(&counter));
    assert_eq!(gone.unwrap_err().kind(), std::io::ErrorKind::NotFound);
}

/// The length of the test's write. It spans several pages, because a kill can interrupt a buffered
/// write only between two pages.
const WRITE_LENGTH: usize = 4 * 4096;

#[test]
fn a_write_in_flight_is_whole_a_prefix_or_absent_after_a_kill() {
    let mut seen = BTreeSet::new();
    for seed in 0..40 {
        let mut simulation = Simulation::new(Settings::seeded(seed));
        let host = simulation.add_host("host", &[]);
        let region = Region::heap(WRITE_LENGTH);
        region.write(0, &[7; WRITE_LENGTH]).unwrap();
        let (tx, rx) = unbounded();
        let agent = Script::agent(write_once(region, tx));
        let process = start(&mut simulation, "writer", host, vec![agent]);
        let staged = |_: &mut Simulation| rx.try_recv().is_ok();
        simulation.run_until(SECOND_NS, staged).unwrap();
        simulation.act(Act::Kill(process));
        let bytes = simulation.read_file(host, Path::new("/file")).unwrap();
        let written = bytes.iter().take_while(|byte| **byte == 7).count();
        assert!(bytes[written..].iter().all(|byte| *byte == 0));
        assert_eq!(written % 4096, 0, "a page is torn");
        seen.insert(match written {
            0 => "absent",
            WRITE_LENGTH => "whole",
            _ => "prefix",
        });
        simulation.run_for(10_000_000);
        assert_eq!(
            simulation.read_file(host, Path::new("/file")).unwrap(),
            bytes
        );
    }
    assert_eq!(seen, BTreeSet::from(["absent", "prefix", "whole"]));
}

fn write_once(
    region: Region,
    tx: Sender<()>,
) -> impl FnMut(&mut Cycle<'_>) -> Result<WorkStatus, Fault> + Send {
    let mut is_submitted = false;
    move |cycle| {
        if !std::mem::replace(&mut is_submitted, true) {
            BlockingOps::of(cycle)
                .ask(open("/file", WRITE_LENGTH as u64))
                .map_err(Fault::stop)?;
        }
        let Queues { mail, files, .. } = Queues::of(cycle);
        for completion in completions::drain(mail) {
            if let Outcome::File(token) = completion.outcome {
                let file = files.adopt(token).map_err(Fault::stop)?;
                let span = region.span(0, WRITE_LENGTH).unwrap();
                let write = files.write(file, span, 0, Durability::Taken);
                write.map_err(Fault::stop)?;
                tx.send(()).unwrap();
                // Report work, so that the test can act before virtual time jumps.
                return Ok(WorkStatus::Worked(1));
            }
        }
        Ok(WorkStatus::Worked(0))
    }
}

/// An agent that reports which of its methods are called.
struct Witness(Sender<&'static str>);

impl Agent for Witness {
    fn name(&self) -> &str {
        "witness"
    }

    fn do_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.0.send("work").unwrap();
        Ok(WorkStatus::Worked(1))
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        self.0.send("close").unwrap();
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        let _ = self.0.send("drop");
    }
}

fn witness() -> (Simulation, ProcessId, Receiver<&'static str>) {
    let mut simulation = Simulation::new(Settings::seeded(1));
    let host = simulation.add_host("host", &[]);
    let (tx, rx) = unbounded();
    let process = start(
        &mut simulation,
        "witness",
        host,
        vec![Box::new(Witness(tx))],
    );
    simulation.run_for(10_000);
    assert!(rx.try_iter().all(|call| call == "work"));
    (simulation, process, rx)
}

#[test]
fn a_killed_agent_is_dropped_without_another_call_and_a_stopped_one_is_closed() {
    let (mut simulation, process, rx) = witness();
    simulation.act(Act::Kill(process));
    simulation.run_for(1_000_000);
    assert_eq!(rx.try_iter().collect::<Vec<_>>(), ["drop"]);

    let (mut simulation, process, rx) = witness();
    simulation.act(Act::Stop(process));
    let ended = |simulation: &mut Simulation| !simulation.is_alive(process);
    simulation.run_until(SECOND_NS, ended).unwrap();
    assert_eq!(rx.try_iter().collect::<Vec<_>>(), ["close", "drop"]);
}

#[test]
fn a_kill_may_come_between_two_operations_of_one_duty_cycle() {
    let mut seen = BTreeSet::new();
    for steps in 0..40 {
        let mut simulation = Simulation::new(Settings::seeded(9));
        let hosts = [1, 2].map(|host| simulation.add_host(&format!("{host}"), &[ip(host)]));
        let (tx, rx) = unbounded();
        let receiver = Script::agent(receive_all(tx));
        start(&mut simulation, "receiver", hosts[1], vec![receiver]);
        let sender = Script::agent(send_four());
        let sender = start(&mut simulation, "sender", hosts[0], vec![sender]);
        // Stall the sender, so that the receiver has bound its socket before anything is sent.
        simulation.act(Act::Stall(sender, 2_000_000));
        simulation.act(Act::KillAfter(sender, steps));
        simulation.run_for(5_000_000);
        let arrived: Vec<u8> = rx.try_iter().collect();
        assert_eq!(arrived, (0..arrived.len() as u8).collect::<Vec<_>>());
        seen.insert(arrived.len());
    }
    assert_eq!(seen, (0..=4).collect());
}

fn receive_all(tx: Sender<u8>) -> impl FnMut(&mut Cycle<'_>) -> Result<WorkStatus, Fault> + Send {
    let mut is_submitted = false;
    move |cycle| {
        if !std::mem::replace(&mut is_submitted, true) {
            BlockingOps::of(cycle)
                .ask(bind(at(2, 7)))
                .map_err(Fault::stop)?;
        }
        for completion in completions::drain(cycle.mail) {
            if let Outcome::Socket(token) = completion.outcome {
                Socket::adopt(cycle.net, token, Interest::Receive).map_err(Fault::stop)?;
            }
        }
        for datagram in completions::datagrams(cycle.mail) {
            tx.send(datagram.bytes[0]).unwrap();
        }
        Ok(WorkStatus::Worked(0))
    }
}

fn send_four() -> impl FnMut(&mut Cycle<'_>) -> Result<WorkStatus, Fault> + Send {
    let mut is_submitted = false;
    move |cycle| {
        if !std::mem::replace(&mut is_submitted, true) {
            BlockingOps::of(cycle)
                .ask(bind(at(1, 7)))
                .map_err(Fault::stop)?;
        }
        for completion in completions::drain(cycle.mail) {
            if let Outcome::Socket(token) = completion.outcome {
                let socket =
                    Socket::adopt(cycle.net, token, Interest::Receive).map_err(Fault::stop)?;
                for number in 0..4 {
                    let sent = socket.send_copy(cycle.net, &[number], Some(at(2, 7)));
                    sent.map_err(Fault::stop)?;
                }
            }
        }
        Ok(WorkStatus::Worked(0))
    }
}
