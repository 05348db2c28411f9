//! Tests of replications between two of our archives that are rejected, fail or end early (07 §8).

use taranis_archive::{
    client::{Archive, Replication, ReplicationOptions},
    codecs::RecordingSignal,
};

use crate::{
    harness::{OurNode, until, until_recorded},
    own::{MESSAGES, publish, record, replay},
    replication::{ReplicationEvents, order, record_on, short_lived},
};

/// Stopping a running replication ends it and its recording, and keeps the data copied so far. A
/// second stop request is rejected (07 §8.2).
#[test]
fn stopping_a_running_replication_keeps_the_data_copied_so_far() {
    let (source, copier) = (
        OurNode::start("repl-stop-source"),
        OurNode::start("repl-stop-copy"),
    );
    let (mut application, mut feeder) = (source.client(), source.client());
    let mut src_archive = Archive::connect(&mut feeder, source.context()).unwrap();
    let (src, mut publication) = record_on(&mut src_archive, &mut application);

    let mut client = copier.client();
    let mut archive = Archive::connect(&mut client, copier.context()).unwrap();
    let mut events = ReplicationEvents::of(&mut archive, &order(&source.control_channel, src));
    let dst = events
        .until(&mut archive, RecordingSignal::Extend)
        .recording_id;
    // The replication follows a recording that is still active.
    let end = publish(&mut publication, MESSAGES / 2..MESSAGES);
    until_recorded(&mut archive, dst, end);
    let stopping = archive.session().stop_replication(events.id).unwrap();
    archive.wait("stop replication", stopping).unwrap();
    let signals = until("the recording stops", || {
        events.signals.extend(archive.take_signals().unwrap());
        let is_over = events.signal_history().last()?.0 == RecordingSignal::Stop;
        is_over.then(|| events.signal_history())
    });
    assert_eq!(
        signals,
        [
            (RecordingSignal::Replicate, 0),
            (RecordingSignal::Extend, 0),
            (RecordingSignal::ReplicateEnd, -1),
            (RecordingSignal::Stop, end),
        ]
    );
    let stopping = archive.session().stop_replication(events.id).unwrap();
    let refused = archive.wait("stop replication", stopping).unwrap_err();
    let refused = refused.to_string();
    assert!(refused.contains("unknown replication id"), "{refused}");
    assert!(refused.contains("code 12"), "{refused}");
    replay(&mut archive, dst, end, MESSAGES);
    archive.close();
    src_archive.close();
}

/// If the destination archive restarts during a replication, the copy becomes an ordinary stopped
/// recording that can be replayed (07 §8.2, close).
#[test]
fn a_restart_of_the_destination_archive_leaves_the_copy_as_a_stopped_recording() {
    let (source, mut copier) = (
        OurNode::start("repl-closed-source"),
        OurNode::start("repl-closed-copy"),
    );
    let (mut application, mut feeder) = (source.client(), source.client());
    let mut src_archive = Archive::connect(&mut feeder, source.context()).unwrap();
    let (src, publication) = record_on(&mut src_archive, &mut application);
    let end = publication.position();
    let dst = {
        let mut client = copier.client();
        let mut archive = Archive::connect(&mut client, copier.context()).unwrap();
        let mut events = ReplicationEvents::of(&mut archive, &order(&source.control_channel, src));
        let dst = events
            .until(&mut archive, RecordingSignal::Extend)
            .recording_id;
        until_recorded(&mut archive, dst, end);
        // The destination is active, so a second replication into it is rejected.
        let again = Replication {
            dst_recording_id: dst,
            ..order(&source.control_channel, src)
        };
        let correlation_id = archive.session().replicate(&again).unwrap();
        let refused = archive
            .wait("replicate", correlation_id)
            .unwrap_err()
            .to_string();
        let words = format!("cannot replicate to active recording {dst} (code 2)");
        assert!(refused.contains(&words), "{refused}");
        dst
    };
    copier.stop_archive();
    copier.start_archive();
    let mut client = copier.client();
    let mut archive = Archive::connect(&mut client, copier.context()).unwrap();
    assert_eq!(archive.stop_position(dst).unwrap(), Some(end));
    replay(&mut archive, dst, end, MESSAGES / 2);
    archive.close();
    src_archive.close();
}

/// If the source archive dies, the replication ends, and the data copied so far can be replayed
/// (07 §8.2).
#[test]
fn a_replication_ends_if_the_source_archive_dies() {
    let (mut source, copier) = (
        short_lived("repl-dead-source"),
        short_lived("repl-dead-copy"),
    );
    let (mut application, mut feeder) = (source.client(), source.client());
    let mut src_archive = Archive::connect(&mut feeder, source.context()).unwrap();
    let (src, publication) = record_on(&mut src_archive, &mut application);
    let end = publication.position();

    let mut client = copier.client();
    let mut archive = Archive::connect(&mut client, copier.context()).unwrap();
    let mut events = ReplicationEvents::of(&mut archive, &order(&source.control_channel, src));
    let dst = events
        .until(&mut archive, RecordingSignal::Extend)
        .recording_id;
    until_recorded(&mut archive, dst, end);
    source.simulate_crash();
    events.until(&mut archive, RecordingSignal::Stop);
    assert_eq!(
        events.signal_history()[2..],
        [
            (RecordingSignal::ReplicateEnd, -1),
            (RecordingSignal::Stop, end)
        ]
    );
    replay(&mut archive, dst, end, MESSAGES / 2);

    // A new replication must fail to connect, because the source archive is gone.
    let again = Replication {
        dst_recording_id: dst,
        ..order(&source.control_channel, src)
    };
    let mut events = ReplicationEvents::of(&mut archive, &again);
    events.until(&mut archive, RecordingSignal::ReplicateEnd);
    let errors = events.errors();
    assert_eq!(errors.len(), 1);
    assert_eq!(errors[0].0, 14, "{}", errors[0].1);
    assert!(
        errors[0].1.starts_with("Replication connection failed="),
        "{}",
        errors[0].1
    );
    archive.close();
}

/// An unknown source or destination recording, or a live destination with a response channel, gets
/// an error that names the problem (07 §8.1, §8.2).
#[test]
fn an_invalid_replication_request_gets_an_error_that_names_the_problem() {
    let node = OurNode::start("repl-refused");
    let mut client = node.client();
    let mut archive = Archive::connect(&mut client, node.context()).unwrap();
    let good = order(&node.control_channel, 4_711);
    let mut events = ReplicationEvents::of(&mut archive, &good);
    let end = events.until(&mut archive, RecordingSignal::ReplicateEnd);
    assert_eq!((end.recording_id, end.subscription_id), (-1, -1));
    assert_eq!(
        events.errors(),
        [(5, "unknown src recording id 4711".to_owned())]
    );

    let unknown = Replication {
        dst_recording_id: 12,
        ..good
    };
    let response = Replication {
        replication_channel: "aeron:udp?control=127.0.0.1:9|control-mode=response",
        ..good
    };
    let response_and_live = Replication {
        live_destination: "aeron:udp?endpoint=127.0.0.1:9",
        ..response
    };
    for (replication, words) in [
        (unknown, "unknown destination recording id 12 (code 5)"),
        (
            response_and_live,
            "response channels can't be used with live destinations (code 0)",
        ),
    ] {
        let correlation_id = archive.session().replicate(&replication).unwrap();
        let refused = archive
            .wait("replicate", correlation_id)
            .unwrap_err()
            .to_string();
        assert!(refused.contains(words), "{refused}");
    }
    archive.close();
}

/// Errors that depend on the source's responses or on the channel are reported after the OK
/// response (07 §8.2).
#[test]
fn a_replication_that_fails_after_the_ok_response_ends_with_an_error() {
    let (source, copier) = (
        short_lived("repl-fails-source"),
        short_lived("repl-fails-copy"),
    );
    let (mut application, mut client) = (source.client(), source.client());
    let mut archive = Archive::connect(&mut client, source.context()).unwrap();
    let (src, middle, end) = record(&mut archive, &mut application);
    archive.close();

    let mut client = copier.client();
    let mut archive = Archive::connect(&mut client, copier.context()).unwrap();
    let good = order(&source.control_channel, src);
    let plain = ReplicationOptions::default();
    let begun = (RecordingSignal::Replicate, 0);
    let over = (RecordingSignal::ReplicateEnd, -1);
    let short = ReplicationOptions {
        file_io_max_length: Some(1_024),
        ..plain
    };
    let live = Replication {
        live_destination: "aeron:udp?endpoint=127.0.0.1:0",
        ..good
    };
    let ipc = Replication {
        replication_channel: "aeron:ipc",
        ..good
    };
    let cases = [
        (
            good,
            short,
            vec![over],
            "Replication fileIoMaxLength (1024) is less than than the recording mtuLength (1408)",
        ),
        (
            live,
            plain,
            vec![begun, over],
            "cannot live merge without active source recording",
        ),
        (
            ipc,
            plain,
            vec![begun, over],
            "ERROR - failed to resolve subscription endpoint: channel=aeron:ipc",
        ),
    ];
    for (replication, options, signal_history, words) in cases {
        let mut events = ReplicationEvents::with(&mut archive, &replication, &options);
        events.until(&mut archive, RecordingSignal::ReplicateEnd);
        assert_eq!(events.signal_history(), signal_history, "{words}");
        let errors = events.errors();
        assert_eq!(errors.len(), 1, "{errors:?}");
        assert!(
            errors[0].0 == 0 && errors[0].1.starts_with(words),
            "{errors:?}"
        );
    }

    // If the destination is longer than the source, the source's error is forwarded to the client.
    let mut events = ReplicationEvents::of(&mut archive, &good);
    events.until(&mut archive, RecordingSignal::Stop);
    let dst = events.recording_id();
    let mut client = source.client();
    let mut shorter = Archive::connect(&mut client, source.context()).unwrap();
    shorter.truncate_recording(src, middle).unwrap();
    shorter.close();
    let again = Replication {
        dst_recording_id: dst,
        ..good
    };
    let mut events = ReplicationEvents::of(&mut archive, &again);
    events.until(&mut archive, RecordingSignal::ReplicateEnd);
    let errors = events.errors();
    assert_eq!(errors.len(), 1, "{errors:?}");
    let words = format!("ERROR - requested replay start position={end} must be less than");
    assert!(errors[0].1.starts_with(&words), "{errors:?}");
    assert_eq!(archive.stop_position(dst).unwrap(), Some(end));
    archive.close();
}

/// A replication with an invalid channel URI is rejected with an error that names the invalid part
/// (deviation D-28).
#[test]
fn a_replication_with_an_invalid_channel_is_refused_with_the_reason() {
    let copier = OurNode::start("repl-no-channel");
    let mut client = copier.client();
    let mut archive = Archive::connect(&mut client, copier.context()).unwrap();
    let wrong = Replication {
        replication_channel: "aeron:smoke?endpoint=127.0.0.1:0",
        ..order(&copier.control_channel, 0)
    };
    let correlation_id = archive.session().replicate(&wrong).unwrap();
    let refused = archive
        .wait("replicate", correlation_id)
        .unwrap_err()
        .to_string();
    assert!(refused.contains("smoke"), "{refused}");
    archive.close();
}
