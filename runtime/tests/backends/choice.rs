//! Tests of backend selection: `io_uring` if the kernel allows it, and otherwise plain system calls
//! with one warning.

use std::thread;

use crossbeam_channel::{Sender, unbounded};
use taranis_runtime::{
    io::{BackendChoice, Backends, uring::RingSizes},
    mem::RegionMapper,
    testing::{refuse::refusing, skip},
};
use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    span,
};

use crate::conformance;

#[test]
fn a_thread_gets_the_chosen_backend() {
    let ring = skip::ring(RingSizes::default()).is_some();
    let mut choices = vec![(BackendChoice::Plain, "plain")];
    if ring {
        choices.push((BackendChoice::Auto, "io_uring"));
        choices.push((BackendChoice::Ring, "io_uring"));
    }
    for (choice, kind) in choices {
        let backends = Backends::choose(choice).unwrap();
        assert_eq!((backends.kind(), backends.refusal()), (kind, None));
        let maker = backends.maker(RegionMapper::of_files(), None).unwrap();
        // An `io_uring` instance is bound to the thread that creates the backend, not to the one
        // that selected it.
        let made = thread::scope(|scope| scope.spawn(|| maker().kind()).join().unwrap());
        assert_eq!(made, kind);
    }
}

#[test]
fn where_seccomp_refuses_the_ring_there_are_plain_calls_and_one_warning() {
    refusing(libc::SYS_io_uring_setup, libc::EPERM, || {
        let refused = Backends::choose(BackendChoice::Ring).unwrap_err();
        assert_eq!(refused.errno(), libc::EPERM);
        let text = refused.to_string();
        assert!(text.starts_with("io_uring_setup: EPERM; "), "{text}");

        let (report, reports) = unbounded();
        tracing::subscriber::with_default(Warnings { report }, || {
            let backends = Backends::choose(BackendChoice::Auto).unwrap();
            assert_eq!(backends.kind(), "plain");
            assert_eq!(backends.refusal(), Some(&refused));
            for _ in 0..2 {
                let maker = backends.maker(RegionMapper::of_files(), None).unwrap();
                let work = conformance::carries_datagrams_in_order(maker);
                assert_eq!((work.ring_entries, work.datagrams_sent), (0, 1_000));
            }
        });
        let warnings: Vec<_> = reports.try_iter().collect();
        assert_eq!(warnings, [format!("{text}; running on plain system calls")]);
    });
}

#[test]
fn a_later_ring_that_is_refused_falls_back_with_one_warning_unless_rings_are_required() {
    if skip::ring(RingSizes::default()).is_none() {
        return;
    }
    let [auto, required] =
        [BackendChoice::Auto, BackendChoice::Ring].map(|choice| Backends::choose(choice).unwrap());
    refusing(libc::SYS_io_uring_setup, libc::ENOMEM, || {
        let refused = required
            .maker(RegionMapper::of_files(), None)
            .err()
            .unwrap();
        let (report, reports) = unbounded();
        tracing::subscriber::with_default(Warnings { report }, || {
            for backends in [&auto.clone(), &auto] {
                let maker = backends.maker(RegionMapper::of_files(), None).unwrap();
                assert_eq!(maker().kind(), "plain");
            }
        });
        let warnings: Vec<_> = reports.try_iter().collect();
        let expected = format!("{refused}; running on plain system calls");
        assert_eq!(warnings, [expected]);
        assert_eq!((auto.kind(), auto.refusal()), ("plain", Some(&refused)));
    });
}

#[test]
fn a_filter_that_lets_only_the_setup_pass_is_noticed_at_once() {
    if skip::ring(RingSizes::default()).is_none() {
        return;
    }
    for (call, name) in [
        (libc::SYS_io_uring_enter, "io_uring_enter"),
        (libc::SYS_io_uring_register, "io_uring_register"),
    ] {
        refusing(call, libc::ENOSYS, move || {
            let refused = Backends::choose(BackendChoice::Ring).unwrap_err();
            let text = refused.to_string();
            assert!(text.starts_with(&format!("{name}: ENOSYS; ")), "{text}");
        });
    }
}

/// A tracing subscriber that forwards the text of each warning.
struct Warnings {
    report: Sender<String>,
}

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::WARN
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = Text(String::new());
        event.record(&mut text);
        self.report.send(text.0).unwrap();
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

struct Text(String);

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}");
        }
    }
}
