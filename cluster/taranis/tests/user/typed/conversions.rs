//! Tests of clients and consumers that pass activations, because the service converts their messages.

use std::{sync::mpsc, time::Duration};

use taranis::{
    cluster::{self, ClusterClient, ClusterError, Cursor, Query, QueryError, Rejection},
    testing::{Failure, FailureKind, TestCluster},
    typed::{
        Consumer, Context, Conversions, Data, Notification, Received, Service, TestClient, Typed,
        Upgrade, service_test,
    },
};

use super::{
    conversations::{await_outcomes, start_gateway},
    restart_all,
};

/// Implements a service that adds up amounts, and publishes and notifies each total.
macro_rules! adder {
    ($name:ty, $version:literal, $amount:ty, $of:expr, $to:expr $(, $upgrade:expr)?) => {
        impl Service for $name {
            const VERSION: u16 = $version;
            type Request = $amount;
            type Response = $amount;
            type Query = $amount;
            type Answer = $amount;
            type Event = $amount;

            $(fn upgrade() -> Upgrade<Self> {
                $upgrade.into()
            })?

            fn apply(&mut self, context: &mut Context<'_, '_, Self>, it: $amount) -> Result<$amount, Rejection> {
                self.0 += $of(it);
                context.publish(&$to(self.0))?;
                context.notify(context.session().ok_or("no session")?, &$to(self.0));
                Ok($to(self.0))
            }

            fn answer(&self, it: $amount, _: &Query<'_>) -> Result<$amount, QueryError> {
                Ok($to(self.0 + $of(it)))
            }
        }
    };
}

macro_rules! states {
    ($($name:ident),*) => {$(
        #[derive(Clone, Default, Data)]
        struct $name(u64);
    )*};
}

// Cents have the same types as euros, and another meaning.
states!(Euros, Cents, Texts, OnlyRequests, Unconverted);

fn parsed(text: String) -> u64 {
    // The kit also asks the new version the queries of the old one.
    text.parse().unwrap_or(0)
}

fn text(cents: u64) -> String {
    cents.to_string()
}

adder!(Euros, 1, u64, u64::from, u64::from);
adder!(Cents, 2, u64, u64::from, u64::from, {
    let (forward, back) = (|it: u64| it * 100, |it: u64| it / 100);
    Conversions::new(|old: Euros| Self(old.0 * 100))
        .with_requests(forward, back)
        .with_queries(forward, back)
        .with_events(forward, |it| (it % 1_000 != 0).then_some(it / 100))
});
adder!(Texts, 3, String, parsed, text, {
    Conversions::new(|old: Cents| Self(old.0))
        .with_requests(text, parsed)
        .with_queries(text, parsed)
        .with_events(text, |it| Some(parsed(it)))
});
adder!(
    OnlyRequests,
    2,
    String,
    parsed,
    text,
    Conversions::new(|old: Euros| Self(old.0)).with_requests(text, parsed)
);
adder!(Unconverted, 2, String, parsed, text);

fn unconverted() -> Typed<Unconverted> {
    Typed::<Euros>::default().then(|old| Unconverted(old.0))
}

/// Starts a consumer from the first event, which ends at its first error or after `count` events.
fn start_consumer<S: Service<Event: Send>>(
    cluster: &mut TestCluster,
    mut count: u64,
) -> mpsc::Receiver<Result<S::Event, ClusterError>> {
    let (mut client, mut consumer) = (ClusterClient::new(cluster.client_context()).ok(), None);
    let (events, received) = mpsc::channel();
    cluster.start_client(move |aeron, now| {
        let new = || {
            Consumer::<S>::new(
                aeron,
                cluster::Consumer::new(client.take().unwrap(), Cursor::START),
            )
        };
        let polled = consumer.get_or_insert_with(new).poll(now, |it, _| {
            count -= 1;
            _ = events.send(Ok(it));
        });
        Ok(polled.map_err(|it| events.send(Err(it))).is_err() || count == 0)
    });
    received
}

fn await_events<T>(
    cluster: &mut TestCluster,
    received: &mpsc::Receiver<T>,
    count: usize,
) -> Result<Vec<T>, Failure> {
    let mut all = Vec::new();
    for _ in 0..3_000 {
        all.extend(received.try_iter());
        if all.len() >= count {
            break;
        }
        cluster.run_for(Duration::from_millis(20))?;
    }
    Ok(all)
}

#[test]
fn one_gateway_and_one_consumer_pass_two_activations_under_faults() -> Result<(), Failure> {
    const COUNT: u64 = 1_200;
    for steps in [&[2, 3][..], &[3]] {
        service_test(Typed::<Euros>::default)
            .with_seeds(1..=3)
            .run(|cluster| {
                let ((requests, received), mut all) = (start_gateway::<Euros>(cluster), Vec::new());
                let (early, mut sent) = (start_consumer::<Texts>(cluster, COUNT), 0);
                let mut send = |cluster: &mut TestCluster, count: u64, awaited: u64| {
                    (0..count).for_each(|_| requests.send(1).unwrap());
                    sent += count;
                    await_outcomes(
                        cluster,
                        &received,
                        &mut all,
                        (sent - count + awaited) as usize,
                    )
                };
                send(cluster, 200, 50)?;
                cluster.upgrade(Typed::<Texts>::default)?;
                for version in [steps[0], 3] {
                    send(cluster, 300, 10)?;
                    cluster.activate(version)?;
                    send(cluster, 100, 10)?;
                    cluster.inject_fault()?;
                    cluster.run_for(Duration::from_secs(2))?;
                    cluster.heal()?;
                    cluster.settle()?;
                    cluster.snapshot()?;
                    send(cluster, 100, 100)?;
                    restart_all(cluster)?;
                }
                let outcomes = all.iter().filter_map(|it| match it {
                    Received::Outcome(it) => Some(*it.result.as_ref().unwrap()),
                    _ => None,
                });
                assert!(outcomes.eq(1..=COUNT));
                let notified = all.iter().filter_map(|it| match it {
                    Received::Notification(Notification::Event { event, .. }) => Some(*event),
                    _ => None,
                });
                let last = Vec::from_iter(notified.filter(|it| *it > COUNT - 12));
                assert!(
                    last.iter()
                        .copied()
                        .eq((COUNT - 11..COUNT).filter(|it| it % 10 != 0)),
                    "{last:?}"
                );
                assert_eq!(
                    TestClient::<Euros>::connect(cluster)?.query(cluster, &1)?,
                    COUNT + 1
                );
                assert_eq!(
                    TestClient::<Cents>::connect(cluster)?.query(cluster, &1)?,
                    COUNT * 100 + 1
                );
                let late = start_consumer::<Texts>(cluster, COUNT);
                for events in [early, late] {
                    let events = await_events(cluster, &events, COUNT as usize)?;
                    let events = Vec::from_iter(events.into_iter().map(Result::unwrap));
                    assert_eq!(events, Vec::from_iter((1..=COUNT).map(|it| text(it * 100))));
                }
                Ok(())
            })?;
    }
    Ok(())
}

#[test]
fn what_has_no_conversion_is_refused_as_another_version() -> Result<(), Failure> {
    service_test(Typed::<OnlyRequests>::default).run(|cluster| {
        let ((requests, received), mut all) = (start_gateway::<Euros>(cluster), Vec::new());
        let (client, old) = (
            TestClient::<Euros>::connect(cluster)?,
            start_consumer::<Euros>(cluster, 9),
        );
        assert_eq!(
            (client.request(cluster, &5)?, client.query(cluster, &0)?),
            (5, 5)
        );
        cluster.activate(2)?;
        requests.send(1).unwrap();
        await_outcomes(cluster, &received, &mut all, 1)?;
        assert!(matches!(
            all[..],
            [
                Received::Notification(Notification::Missed),
                Received::Outcome(_)
            ]
        ));
        for client in [client, TestClient::<Euros>::connect(cluster)?] {
            client.request(cluster, &0)?;
            let refused = client.query(cluster, &0).unwrap_err().to_string();
            assert!(refused.contains("has the types of version 1"), "{refused}");
        }
        let new = start_consumer::<OnlyRequests>(cluster, 9);
        assert!(matches!(
            await_events(cluster, &old, 2)?[..],
            [Ok(5), Err(ClusterError::OtherVersion { .. })]
        ));
        assert!(matches!(
            await_events(cluster, &new, 1)?[..],
            [Err(ClusterError::OtherVersion { .. })]
        ));
        Ok(())
    })
}

#[test]
fn a_client_takes_no_equal_bytes_of_another_meaning_for_its_own() -> Result<(), Failure> {
    service_test(Typed::<Texts>::default).run(|cluster| {
        TestClient::<Euros>::connect(cluster)?.request(cluster, &5)?;
        let early = TestClient::<Cents>::connect(cluster)?;
        for refused in [early.request(cluster, &1), early.query(cluster, &1)] {
            let refused = refused.unwrap_err().to_string();
            assert!(refused.contains("version 2 converts the"), "{refused}");
        }
        cluster.activate(3)?;
        let client = TestClient::<Cents>::connect(cluster)?;
        assert_eq!(client.request(cluster, &7)?, 507);
        let skipped = start_consumer::<Cents>(cluster, 9);
        assert!(matches!(
            await_events(cluster, &skipped, 2)?[..],
            [Ok(500), Err(ClusterError::OtherVersion { .. })]
        ));
        Ok(())
    })
}

#[test]
fn a_build_without_the_recorded_conversions_stops() {
    for has_snapshot in [false, true] {
        let failure = service_test(Typed::<OnlyRequests>::default).run(|cluster| {
            TestClient::<Euros>::connect(cluster)?.request(cluster, &5)?;
            cluster.activate(2)?;
            if has_snapshot {
                cluster.snapshot()?;
            }
            cluster.upgrade(unconverted)
        });
        let failure = failure.unwrap_err();
        assert_eq!(failure.kind(), FailureKind::MemberStopped, "{failure}");
        assert!(
            failure
                .to_string()
                .contains("converts the requests of clients from version 1"),
            "{failure}"
        );
    }
}

#[test]
fn an_activation_is_refused_while_a_leader_or_a_follower_lacks_the_conversions()
-> Result<(), Failure> {
    for after_leader in [0, 1] {
        service_test(unconverted).run(|cluster| {
            let (leader, client) = (cluster.leader()?, TestClient::<Euros>::connect(cluster)?);
            let last = (leader + after_leader) % 3;
            for member in (0..3).filter(|it| *it != last) {
                cluster.restart_with(member, Typed::<OnlyRequests>::default)?;
                cluster.settle()?;
            }
            let refused = cluster.activate(2).unwrap_err().to_string();
            assert!(refused.contains("has other conversions"), "{refused}");
            cluster.restart_with(last, Typed::<OnlyRequests>::default)?;
            cluster.settle()?;
            cluster.activate(2)?;
            assert_eq!(client.request(cluster, &5)?, 5);
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
fn a_build_with_a_later_version_has_the_same_conversions_for_an_earlier_one() -> Result<(), Failure>
{
    service_test(Typed::<Cents>::default).run(|cluster| {
        let follower = (cluster.leader()? + 1) % 3;
        cluster.restart_with(follower, Typed::<Texts>::default)?;
        cluster.settle()?;
        cluster.activate(2)?;
        assert_eq!(
            TestClient::<Euros>::connect(cluster)?.request(cluster, &5)?,
            5
        );
        Ok(())
    })
}

#[test]
fn a_later_build_converts_nothing_for_an_activation_that_had_no_conversions() -> Result<(), Failure>
{
    service_test(unconverted).run(|cluster| {
        let client = TestClient::<Euros>::connect(cluster)?;
        client.request(cluster, &5)?;
        cluster.activate(2)?;
        for _ in 0..2 {
            assert!(client.request(cluster, &1).is_err());
            cluster.upgrade(Typed::<OnlyRequests>::default)?;
        }
        let new = TestClient::<OnlyRequests>::connect(cluster)?;
        assert_eq!(new.request(cluster, &text(1))?, "6");
        Ok(())
    })
}
