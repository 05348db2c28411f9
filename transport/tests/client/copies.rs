//! Tests of the polls that copy frames in batches.

use taranis_runtime::cycle::Rng;
use taranis_transport::log::{Action, Header};

use crate::blocked_threads::Stream;

const ACTIONS: [Action; 4] = [
    Action::Abort,
    Action::Break,
    Action::Commit,
    Action::Continue,
];

#[test]
fn copies_equal_the_log_whatever_the_lengths_limits_and_actions() {
    for seed in 0..20 {
        let (mut stream, mut rng) = (Stream::start(), Rng::with_seed(seed));
        let longest = [0, 40, 200, 1_376][seed as usize % 4];
        let mut sent: Vec<(i64, Vec<u8>)> = Vec::new();
        // The stream crosses the end of a term.
        while sent.last().is_none_or(|it| it.0 < 80_000) {
            let message: Vec<_> = (0..rng.usize(..=longest)).map(|_| rng.u8(..)).collect();
            let offered = stream.publication.offer(&message);
            sent.extend(offered.ok().map(|position| (position, message)));
        }
        let (image, mut read) = (&mut stream.subscription.images()[0], 0);
        while read < sent.len() {
            let in_place: Vec<Header> = image.frames().take(60).map(|it| it.header).collect();
            let (limit, bound) = (rng.usize(..=60), image.position() + rng.i64(0..6_000));
            let bound = if rng.bool() { bound } else { i64::MAX };
            let (first, mut has_ended) = (read, false);
            let count = image.bounded_controlled_poll(bound, limit, |it| {
                assert!(!has_ended, "seed {seed}");
                assert_eq!(it.header, in_place[read - first], "seed {seed}");
                assert_eq!((it.header.position, it.payload.to_vec()), sent[read]);
                let action = ACTIONS[rng.usize(..40).min(3)];
                read += usize::from(action != Action::Abort);
                has_ended = matches!(action, Action::Abort | Action::Break);
                action
            });
            assert_eq!(count, read - first, "seed {seed}");
            let room = |it: &Header| i64::from((it.frame_length + 31) & !31);
            let is_allowed = |it: &&Header| it.position - room(it) < bound;
            let allowed = in_place.iter().take(limit).filter(is_allowed).count();
            assert!(count == allowed || has_ended && count < allowed, "{seed}");
        }
        assert_eq!(image.position(), sent[read - 1].0);
    }
}

#[test]
fn a_poll_that_is_overtaken_within_a_batch_delivers_only_intact_messages() {
    for stopped_at in 0..40 {
        let mut stream = Stream::start();
        for number in 0..100 {
            stream.publication.offer(&[number + 1; 32]).unwrap();
        }
        let log = stream.driver.log(stream.publication.registration_id());
        let image = stream.subscription.images()[0].info().clone();
        let mut seen = 0;
        let count = stream.subscription.poll(100, |message| {
            if seen == stopped_at {
                let id = image.subscriber_position_id();
                stream.driver.counters.free(0, id).unwrap();
                // The headers still look intact.
                for frame in 0..100 {
                    log.region().write(64 * frame + 32, &[0; 32]).unwrap();
                }
            }
            seen += 1;
            assert_eq!(message.payload, [seen; 32]);
        });
        assert!(seen <= stopped_at + 32, "{seen} after {stopped_at}");
        assert_eq!(
            (count, image.position(), image.is_closed()),
            (seen.into(), 64 * i64::from(seen), true)
        );
    }
}
