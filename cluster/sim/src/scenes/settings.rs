//! Tests of clusters with a non-default time unit or snapshot channel (08 §8.1).

use super::*;
use taranis_cluster::consensus::codecs::ClusterTimeUnit;

const CHANNEL: &str = "aeron:ipc?term-length=128k|mtu=2048";

fn in_nanoseconds(settings: &mut NodeSettings) {
    settings.cluster.context.time_unit = ClusterTimeUnit::Nanos;
    settings.cluster.context.purge_delay = Nanos(SECOND_NS.cast_signed());
}

#[test]
fn a_cluster_with_nanosecond_time_takes_snapshots_purges_and_restarts() {
    let (mut stage, _) = Stage::with_settings(in_nanoseconds).started();
    let now_ns = |stage: &Stage| stage.simulation.now_of(stage.host(0)).epoch_ns;
    let began_ns = now_ns(&stage);
    (0..2).for_each(|_| stage.purge(&ALL));
    let entries = stage.entries(0).into_iter();
    let stamps = entries
        .filter(|it| it.is_valid_snapshot())
        .map(|it| it.timestamp);
    assert!(stamps.min() > Some(began_ns) && stage.snapshots(0).len() == 4);
    stage.run_for(SECOND_NS);
    stage.snapshot(&ALL);
    stage.until("old ones go", |stage| stage.snapshots(0).len() == 2);
    stage.restart(1);
    stage.call(5);
    stage.settle();
}

/// A member with a different time unit would misread every deadline.
#[test]
fn a_member_with_another_unit_ends_and_names_the_setting() {
    for has_snapshot in [false, true] {
        let mut stage = Stage::new(2);
        stage.set = in_nanoseconds;
        let other = (stage.start_all() + 1) % 3;
        if has_snapshot {
            stage.snapshot(&ALL);
        }
        stage.kill(other);
        stage.set = |_| {};
        stage.start(other);
        stage.until("it ends", |stage| !stage.is_alive(other));
        let faults = format!("{:?}", stage.take_faults());
        let expected = "Nanos, which differs from this node's cluster.time_unit";
        assert_contains(&faults, &[expected]);
    }
}

#[test]
fn snapshots_of_module_and_service_use_the_configured_channel() {
    let mut stage = Stage::new(3);
    stage.set = |settings| settings.cluster.context.snapshot_channel = CHANNEL.to_owned();
    stage.start_all();
    stage.call(3);
    stage.snapshot(&ALL);
    let catalog = stage
        .read_file(0, &data("archive/archive.catalog"))
        .unwrap();
    let recorded = format!("{CHANNEL}|alias=snapshot");
    let catalog = String::from_utf8_lossy(&catalog);
    assert_eq!(catalog.matches(&recorded).count(), 2);
    stage.restart(0);
    stage.call(1);
    stage.settle();
}
