//! Tests of what a gateway receives beside responses: notifications, numbers, log positions and kinds of errors.

use std::{sync::mpsc, time::Duration};

use taranis::{
    cluster::{ClientSession, ClusterClient, ClusterError, Rejection},
    testing::{Failure, TestCluster},
    typed::{
        Context, Data, Gateway, Notification, Received, Service, TestClient, Typed, service_test,
    },
};

/// Tells the first client of each request's number, and responds with the log position. It rejects every seventh.
#[derive(Clone, Default, Data)]
struct Desk(Option<ClientSession>);

impl Service for Desk {
    type Request = u64;
    type Response = i64;
    type Query = ();
    type Answer = ();
    type Event = (u64, Vec<u8>);

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        number: u64,
    ) -> Result<i64, Rejection> {
        let watcher = self.0.or(context.session()).ok_or("no session")?;
        match number {
            0 => return Err("this client has the types of version 0".into()),
            _ if number.is_multiple_of(7) => return Err(context.log_position().to_string().into()),
            TOO_LONG => context.notify(watcher, &(number, vec![0; 8_000])),
            _ => context.notify(watcher, &(number, Vec::new())),
        }
        self.0 = Some(watcher);
        Ok(context.log_position())
    }
}

const TOO_LONG: u64 = u64::MAX;

/// Starts a gateway that sends the requests from its channel until that closes, and returns all that it receives.
pub(super) fn start_gateway<
    S: Service<Request: Send, Response: Send, Event: Send, Query: Send, Answer: Send>,
>(
    cluster: &mut TestCluster,
) -> (mpsc::Sender<S::Request>, mpsc::Receiver<Received<S>>) {
    let (mut client, mut gateway) = (ClusterClient::new(cluster.client_context()).ok(), None);
    let ((requests, to_send), (received, all)) = (mpsc::channel(), mpsc::channel());
    cluster.start_client(move |aeron, now| {
        let gateway =
            gateway.get_or_insert_with(|| Gateway::<S>::new(aeron, client.take().unwrap(), 64));
        gateway.receive(now, |it| _ = received.send(it))?;
        while gateway.next_number().is_some() {
            match to_send.try_recv() {
                Ok(request) => gateway.send(request, now)?,
                Err(mpsc::TryRecvError::Empty) => break,
                Err(mpsc::TryRecvError::Disconnected) => return Ok(gateway.in_flight() == 0),
            }
        }
        Ok(false)
    });
    (requests, all)
}

/// Runs the cluster until `all` has this many outcomes.
pub(super) fn await_outcomes<S: Service>(
    cluster: &mut TestCluster,
    received: &mpsc::Receiver<Received<S>>,
    all: &mut Vec<Received<S>>,
    count: usize,
) -> Result<(), Failure> {
    while all
        .iter()
        .filter(|it| matches!(it, Received::Outcome(_)))
        .count()
        < count
    {
        cluster.run_for(Duration::from_micros(200))?;
        all.extend(received.try_iter());
    }
    Ok(())
}

fn check_failovers(test: taranis::testing::ServiceTest<Typed<Desk>>) -> Result<(), Failure> {
    test.run(|cluster| {
        let ((requests, received), mut all) = (start_gateway::<Desk>(cluster), Vec::new());
        (1..=1_500).for_each(|it| requests.send(it).unwrap());
        for count in [200, 700] {
            await_outcomes(cluster, &received, &mut all, count)?;
            let leader = cluster.leader()?;
            cluster.kill(leader)?;
            cluster.restart(leader)?;
        }
        await_outcomes(cluster, &received, &mut all, 1_500)?;
        drop(requests);
        let (mut notified, mut answered, mut gaps, mut has_gap) = ((0, 0), 0, 0, false);
        for received in all {
            match received {
                Received::Notification(Notification::Event {
                    event,
                    log_position,
                }) => {
                    // Each precedes its request's response, and none is missing unless that has been said.
                    let next = (notified.0 + 1..).find(|it| it % 7 != 0).unwrap();
                    assert!(
                        event.0 == next || event.0 > next && has_gap,
                        "{} after {notified:?}",
                        event.0
                    );
                    assert_eq!(event.0, answered + 1);
                    (notified, has_gap) = ((event.0, log_position), false);
                }
                Received::Notification(Notification::Missed) => (gaps, has_gap) = (gaps + 1, true),
                Received::Outcome(it) => {
                    answered += 1;
                    let position = it.result.unwrap_or_else(|error| match error {
                        ClusterError::Rejected { reason, .. } => reason.parse().unwrap(),
                        other => panic!("{other}"),
                    });
                    assert_eq!(
                        (it.request, it.number, it.log_position),
                        (answered, answered, Some(position))
                    );
                    assert!(notified.0 != answered || notified.1 == position);
                }
                _ => unreachable!(),
            }
        }
        assert!(
            gaps == 2 && (notified.0 == 1_500 || has_gap),
            "{gaps}, {notified:?}"
        );
        cluster.wait_for_clients()
    })
}

#[test]
fn notifications_keep_their_order_among_outcomes_and_each_failover_is_one_gap()
-> Result<(), Failure> {
    check_failovers(service_test(Typed::<Desk>::default).with_seeds(1..=4))
}

#[test]
fn an_idle_client_is_notified_of_anothers_request_also_after_a_snapshot() -> Result<(), Failure> {
    service_test(Typed::<Desk>::default).run(|cluster| {
        let ((requests, received), mut all) = (start_gateway::<Desk>(cluster), Vec::new());
        requests.send(1).unwrap();
        await_outcomes(cluster, &received, &mut all, 1)?;
        cluster.snapshot()?;
        for member in 0..3 {
            cluster.restart(member)?;
        }
        cluster.settle()?;
        cluster.run_for(Duration::from_secs(3))?;
        received.try_iter().for_each(drop);
        let other = TestClient::<Desk>::connect(cluster)?;
        let log_position = other.request(cluster, &2)?;
        cluster.run_for(Duration::from_millis(100))?;
        let expected = Notification::Event {
            event: (2, Vec::new()),
            log_position,
        };
        let all = Vec::from_iter(received.try_iter());
        assert!(matches!(&all[..], [Received::Notification(it)] if *it == expected));
        Ok(())
    })
}

#[test]
fn a_notification_that_is_too_long_is_missed_and_rejects_no_request() -> Result<(), Failure> {
    service_test(Typed::<Desk>::default).run(|cluster| {
        let ((requests, received), mut all) = (start_gateway::<Desk>(cluster), Vec::new());
        for number in [1, TOO_LONG, 2] {
            requests.send(number).unwrap();
        }
        await_outcomes(cluster, &received, &mut all, 3)?;
        let kinds = all.iter().map(|it| match it {
            Received::Outcome(it) if it.result.is_ok() => "response",
            Received::Notification(Notification::Event { .. }) => "event",
            Received::Notification(Notification::Missed) => "missed",
            _ => "other",
        });
        let expected = [
            "event", "response", "missed", "response", "event", "response",
        ];
        assert_eq!(Vec::from_iter(kinds), expected);
        Ok(())
    })
}

#[test]
fn the_leader_reports_the_first_notification_of_a_session_that_is_too_long() {
    let failure = service_test(Typed::<Desk>::default).run(|cluster| {
        let ((requests, received), mut all) = (start_gateway::<Desk>(cluster), Vec::new());
        (0..2).for_each(|_| requests.send(TOO_LONG).unwrap());
        await_outcomes(cluster, &received, &mut all, 2)?;
        // The gateway stays open, and the report of the timeout has the members' errors.
        cluster.wait_for_clients()
    });
    let report = failure.unwrap_err().to_string();
    assert_eq!(report.matches("the limit is 8000").count(), 1, "{report}");
}

/// A client's build that takes the desk's requests for wider ones.
#[derive(Clone, Default, Data)]
struct Wider(Option<ClientSession>);

super::service!(Wider, u128 => i64, |_this, _, _| Ok(0));

#[test]
fn the_services_own_rejection_differs_by_type_from_the_containers() -> Result<(), Failure> {
    service_test(Typed::<Desk>::default).run(|cluster| {
        let ((requests, received), mut all) = (start_gateway::<Wider>(cluster), Vec::new());
        [0, u128::MAX, 1]
            .into_iter()
            .for_each(|it| requests.send(it).unwrap());
        await_outcomes(cluster, &received, &mut all, 3)?;
        let texts = all.into_iter().map(|it| match it {
            Received::Outcome(it) => match it.result {
                Err(error @ ClusterError::Rejected { .. }) => error.to_string(),
                Err(error @ ClusterError::Undecodable { .. }) if error.rejection().is_none() => {
                    "undecodable".to_owned()
                }
                other => other.is_ok().to_string(),
            },
            // It has another type of events.
            Received::Notification(it) => format!("{it:?}"),
            _ => unreachable!(),
        });
        let own = "the service rejected the request: \"this client has the types of version 0\"";
        assert_eq!(
            Vec::from_iter(texts),
            [own, "undecodable", "Missed", "true"]
        );
        Ok(())
    })
}
