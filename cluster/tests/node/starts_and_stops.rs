//! Tests of an in-process node that loads a sound or damaged snapshot, or whose service stops first.

use std::{
    fs::File,
    iter,
    os::unix::fs::FileExt as _,
    sync::mpsc::{Sender, channel},
};

use taranis_cluster::{
    admin::local::{AdminCommand, ErrorLogs, Member},
    node::{NodeBuilder, NodeError, Supervisor},
    service::{ClientSession, Cluster, ClusteredService, ServiceError, Snapshot, SnapshotReader},
};
use taranis_runtime::{
    invoker::CycleStatus,
    mem::{RegionMapper, counters::open_counters},
    testing::{TIMEOUT, until, wait_for},
};
use taranis_transport::{
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    counters::type_id,
};

use crate::failing_snapshots::Directories;

const PIECES: usize = 1_000;
/// The length of a piece's frame.
const FRAME: usize = 1_024;

/// What a service does about an error of its snapshot's reader.
#[derive(Clone, Copy, Debug)]
enum OnError {
    Returns,
    Panics,
    Ignores,
    /// It fails even without one.
    Refuses,
    /// It stops reading before one.
    Misses,
}

/// Reports the number of pieces of each load.
struct Loader(OnError, Sender<usize>);

struct PanicOnDrop;

impl Drop for PanicOnDrop {
    fn drop(&mut self) {
        panic!("a planted panic");
    }
}

impl ClusteredService for Loader {
    fn on_session_message(
        &mut self,
        _: &mut Cluster<'_>,
        _: Option<ClientSession>,
        _: i64,
        _: &[u8],
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let copy = matches!(self.0, OnError::Panics).then(|| PanicOnDrop);
        let piece = move || vec![u8::from(copy.is_some()); FRAME - 32];
        Ok(Snapshot::InPieces(Box::new(
            iter::repeat_with(piece).take(PIECES),
        )))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        let mut count = 0;
        let end = loop {
            match snapshot.read(cluster) {
                Ok(_) if matches!(self.0, OnError::Misses) => break Ok(()),
                Ok(Some(_)) => count += 1,
                end => break end.map(drop),
            }
        };
        self.1.send(count)?;
        match self.0 {
            OnError::Returns | OnError::Misses => end,
            OnError::Panics => end.inspect_err(|error| panic!("{error}")),
            OnError::Ignores => Ok(()),
            OnError::Refuses => Err("an unknown format".into()),
        }
    }
}

impl Directories {
    fn counter(&self, wanted: i32) -> Option<i64> {
        let path = self.shm.join("driver").join(CNC_FILE);
        let Ok(CncProbe::Found(cnc)) = probe_cnc(&RegionMapper::of_files(), &path) else {
            return None;
        };
        let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
        let counters = open_counters(values.clone(), metadata.clone()).ok()?;
        counters
            .iter()
            .find(|it| it.type_id() == wanted)
            .map(|it| it.value())
    }

    /// Runs a member under a supervisor for at most `starts` starts, and calls `act` once it leads. Returns
    /// whether each load was complete, and the node's result.
    fn supervise(
        &self,
        on_error: OnError,
        mut starts: u8,
        act: impl Fn(&Member),
    ) -> (Vec<bool>, Result<(), NodeError>) {
        let (settings, (loads, loaded)) = (self.settings(1, &[]), channel());
        let supervisor = Supervisor::without_signals();
        let ended = supervisor.run(|builder| {
            let builder = builder.with_member(&settings, Loader(on_error, loads.clone()))?;
            let node = builder.run(&settings.process)?;
            let leader = until("the node leads or stops", || {
                let leader = Member::find(&self.shm.join("driver"), None)
                    .ok()
                    .filter(Member::leads);
                (leader.is_some() || node.reason().is_some()).then_some(leader)
            });
            starts -= 1;
            if leader.inspect(&act).is_some() || starts == 0 {
                supervisor.stop("enough");
            }
            node.wait()
        });
        (
            loaded.try_iter().map(|it| it == PIECES).collect(),
            ended.map(drop),
        )
    }

    fn with_two_snapshots(on_error: OnError) -> Self {
        let directories = Self::new("loads");
        let (_, ended) = directories.supervise(on_error, 1, |member| {
            for _ in 0..2 {
                member.command(AdminCommand::Snapshot, TIMEOUT).unwrap();
            }
        });
        ended.unwrap();
        directories
    }

    /// Damages a payload in the middle of the service's part of the second snapshot.
    fn damaged(self) -> Self {
        let file = File::options()
            .write(true)
            .open(self.disk.join("archive/3-524288.rec"));
        file.unwrap().write_all_at(&[9], 100).unwrap();
        self
    }
}

#[test]
fn each_start_reads_a_sound_snapshot_once() {
    let directories = Directories::with_two_snapshots(OnError::Returns);
    for _ in 0..2 {
        let (loads, ended) = directories.supervise(OnError::Returns, 1, |_| {
            let read = directories
                .counter(type_id::REPLAYER_TOTAL_READ_BYTES)
                .unwrap();
            assert_eq!(read as usize / (PIECES * FRAME), 1, "{read} bytes");
        });
        assert_eq!((loads, ended.unwrap()), (vec![true], ()));
    }
}

#[test]
#[ignore = "long"]
fn a_new_service_loads_the_snapshot_before_a_damaged_one() {
    for on_error in [OnError::Returns, OnError::Panics, OnError::Ignores] {
        let directories = Directories::with_two_snapshots(OnError::Returns).damaged();
        let (loads, ended) = directories.supervise(on_error, 3, |_| {});
        assert_eq!(
            (loads, ended.unwrap()),
            (vec![false, true], ()),
            "{on_error:?}"
        );
    }
}

#[test]
fn damage_is_found_in_the_part_that_a_service_does_not_read() {
    let directories = Directories::with_two_snapshots(OnError::Returns).damaged();
    let (loads, ended) = directories.supervise(OnError::Misses, 3, |_| {});
    assert_eq!((loads.len(), ended.unwrap()), (2, ()));
}

#[test]
fn a_load_that_has_ended_a_program_is_not_repeated() {
    let directories = Directories::with_two_snapshots(OnError::Returns).damaged();
    let loads = [(); 2].map(|()| directories.supervise(OnError::Panics, 1, |_| {}).0);
    assert_eq!(loads, [[false], [true]]);
}

#[test]
fn a_service_that_refuses_a_sound_snapshot_stops_its_node() {
    let directories = Directories::with_two_snapshots(OnError::Returns);
    let (loads, ended) = directories.supervise(OnError::Refuses, 3, |_| {});
    let error = ended.unwrap_err().to_string();
    assert!(
        loads == [true; 2] && error.contains("an unknown format"),
        "{loads:?}: {error}"
    );
}

#[test]
fn a_panic_in_the_destructor_of_a_snapshot_stops_nothing() {
    let directories = Directories::with_two_snapshots(OnError::Panics);
    assert_eq!(directories.supervise(OnError::Panics, 1, |_| {}).0, [true]);
}

#[test]
fn a_member_that_does_not_lead_may_outlive_its_service_in_a_shutdown() {
    let directories = Directories::new("service-stops-first");
    let settings = directories.settings(3, &[]);
    let builder = NodeBuilder::without_signals()
        .with_member(&settings, Loader(OnError::Returns, channel().0));
    let mut node = builder
        .unwrap()
        .invoke(&settings.process, &["service*"])
        .unwrap();
    let election = || directories.counter(type_id::ELECTION_STATE);
    wait_for("the member canvasses", || {
        node.cycle().is_ok() && election() == Some(1)
    });
    node.stop("enough");
    wait_for("the service stops", || {
        matches!(node.cycle(), Ok(CycleStatus::Ended))
    });
    wait_for("the consensus module stops", || election().is_none());
    node.wait().unwrap();
    let errors = ErrorLogs::find(&directories.disk.join("cluster"))
        .unwrap()
        .to_text();
    assert!(!errors.contains("unexpectedly"), "{errors}");
}
