//! A test of a service whose `may_consume` panics.

use super::*;

struct Faulty;

impl ClusteredService for Faulty {
    ignore_messages!();

    fn may_consume(&self, _: &[u8]) -> bool {
        panic!("a planted panic")
    }
}

#[test]
fn a_panic_in_may_consume_denies_and_is_counted() {
    let mut exchange = Exchange::start(|stage| stage.service = |_| Box::new(Faulty));
    let report = exchange.until("it is refused", |it| it.refusal.is_some());
    assert!(matches!(report.refusal, Some(Refusal::Other(why)) if why.contains("may not consume")));
    exchange.stage.settle();
    let errors = ALL.map(|it| exchange.counter(it, type_id::CLUSTERED_SERVICE_ERRORS));
    assert!(errors.iter().any(|it| *it > Some(0)), "{errors:?}");
}
