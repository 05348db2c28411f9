//! Tests loading frames directly into a term, as a replay does from a file.

use taranis_transport::log::{
    Appender, Kind, LogBuffer, Refused,
    load::{FirstHeader, Loaded, Next, NoFrame},
};

use crate::harness::{TERM_LENGTH, drain, frame_bytes, log, reader_at};

const TERM: usize = TERM_LENGTH as usize;

/// Copies frames into the appender's load space, as a file read would, and publishes those that
/// start before `wanted` bytes.
fn load(to: &mut Appender, frames: &[u8], wanted: i64) -> Result<Loaded, NoFrame> {
    let (first, rest) = frames.split_first_chunk::<32>().unwrap();
    let first: &FirstHeader = first;
    to.room_to_load(frames.len(), i64::MAX).unwrap().write(rest);
    to.publish_loaded(first, frames.len(), wanted)
}

/// Returns a log whose first term repeats messages of 992, 960 and 0 bytes followed by a padding
/// frame.
fn source() -> LogBuffer {
    let mut source = log(Kind::Exclusive);
    let mut from = source.take_appender().unwrap();
    for n in 0..TERM / 2112 {
        from.offer(&[n as u8; 992], i64::MAX).unwrap();
        from.offer(&[n as u8; 960], i64::MAX).unwrap();
        from.offer(&[], i64::MAX).unwrap();
        from.append_padding(32, i64::MAX).unwrap();
    }
    source
}

fn is_zero_behind(log: &LogBuffer, at: usize) -> bool {
    // Check less under Miri, which takes about a minute per term. These tests load nothing beyond 4
    // KiB.
    let end = if cfg!(miri) { 4096 + 64 } else { TERM };
    let mut rest = vec![1; end - at];
    log.region().read(at, &mut rest).unwrap();
    rest.iter().all(|byte| *byte == 0)
}

#[test]
fn whole_frames_are_published_and_a_truncated_one_leaves_no_trace() {
    let source = source();
    let bytes = frame_bytes(&source, 0, 4096);
    let mut target = log(Kind::Exclusive);
    let mut to = target.take_appender().unwrap();
    let part = |length, next| Ok(Loaded { length, next });
    assert_eq!(load(&mut to, &bytes[..992], 9999), part(0, Next::Cut(1024)));
    assert!(is_zero_behind(&target, 0));
    assert_eq!(
        load(&mut to, &bytes[..1056], 9999),
        part(1024, Next::Cut(992))
    );
    assert!(is_zero_behind(&target, 1024));
    assert_eq!(
        load(&mut to, &bytes[1024..4096], 9999),
        part(1024, Next::Padding(64))
    );
    assert!(is_zero_behind(&target, 2048));
    assert_eq!(to.position(), 2048);
    to.append_padding(32, i64::MAX).unwrap();
    // Two frames are loaded, but only the first starts within the wanted length.
    assert_eq!(
        load(&mut to, &bytes[2112..4096], 1),
        part(1024, Next::Unread)
    );
    assert!(is_zero_behind(&target, 3136));
    assert_eq!(
        drain(&mut reader_at(&target, 0)),
        drain(&mut reader_at(&source, 0))[..4]
    );
}

#[test]
fn nobody_sees_frames_before_they_are_published() {
    let bytes = frame_bytes(&source(), 0, 2048);
    let mut target = log(Kind::Exclusive);
    let mut to = target.take_appender().unwrap();
    let room = to.room_to_load(2048, i64::MAX).unwrap();
    room.write(&bytes[32..]);
    assert_eq!(drain(&mut reader_at(&target, 0)), []);
}

#[test]
fn an_invalid_or_misplaced_frame_is_refused_and_erased() {
    let bytes = frame_bytes(&source(), 0, 2048);
    let mut target = log(Kind::Exclusive);
    let mut to = target.take_appender().unwrap();
    let spoilt: [(&str, usize, i32); 5] = [
        ("no length", 1024, 0),
        ("shorter than its header", 1024, 31),
        ("longer than a term", 1024, i32::MAX),
        ("of another offset", 1032, 0),
        ("of another term", 1044, 0),
    ];
    for (what, at, value) in spoilt {
        let mut bytes = bytes.clone();
        bytes[at..at + 4].copy_from_slice(&value.to_le_bytes());
        assert_eq!(load(&mut to, &bytes, 9999), Err(NoFrame(1024)), "{what}");
        assert!(is_zero_behind(&target, 0));
    }
    assert_eq!(load(&mut to, &[0; 64], 9999), Err(NoFrame(0)));
    assert_eq!(to.position(), 0);
    assert!(matches!(
        to.room_to_load(33, i64::MAX),
        Err(Refused::BlockLength { length: 33, .. })
    ));
}

#[test]
fn filler_frames_do_not_end_a_load() {
    let mut source = log(Kind::Exclusive);
    let mut from = source.take_appender().unwrap();
    from.pad_datagrams(Some(crate::harness::counter(i64::MIN)));
    for n in 0..3 {
        from.offer(&[n; 992], i64::MAX).unwrap();
    }
    let bytes = frame_bytes(&source, 0, 2 * 1_408 + 1_024);
    // The second part begins with a filler frame.
    for split in [bytes.len(), 1_024] {
        let mut target = log(Kind::Exclusive);
        let mut to = target.take_appender().unwrap();
        for part in [&bytes[..split], &bytes[split..]]
            .into_iter()
            .filter(|it| !it.is_empty())
        {
            let whole = Loaded {
                length: part.len(),
                next: Next::Unread,
            };
            assert_eq!(load(&mut to, part, 9_999), Ok(whole));
        }
        assert_eq!(frame_bytes(&target, 0, bytes.len()), bytes);
    }
}
