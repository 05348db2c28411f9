//! Tests of a gateway's queries and of a polled consumer, on a simulated cluster.

use std::{marker::PhantomData, sync::mpsc, time::Duration};

use taranis::{
    cluster::{
        self, ClusterClient, ClusterError, Cursor, Query, QueryError, QueryOptions, Rejection,
    },
    testing::{Failure, TestCluster},
    typed::{Consumer, Context, Data, Gateway, Service, Typed, service_test},
};

const REQUESTS: u64 = 600;

/// Counts and publishes its requests. It answers a query with that query and the count, and rejects the query 0.
#[derive(Clone, Default, Data)]
struct Count<Q>(u64, #[data(skip)] PhantomData<Q>);

impl<Q> Service for Count<Q>
where
    Q: Data + Clone + Default + PartialEq + Send + 'static,
{
    type Request = ();
    type Response = u64;
    type Query = Q;
    type Answer = (Q, u64);
    type Event = u64;

    fn apply(&mut self, context: &mut Context<'_, '_, Self>, (): ()) -> Result<u64, Rejection> {
        self.0 += 1;
        context.publish(&self.0)?;
        Ok(self.0)
    }

    fn answer(&self, query: Q, _: &Query<'_>) -> Result<(Q, u64), QueryError> {
        let is_allowed = query != Q::default();
        (is_allowed.then_some((query, self.0))).ok_or_else(|| QueryError::rejected("not that"))
    }
}

#[test]
fn each_answer_is_that_of_the_latest_query_and_reflects_every_outcome_before_it()
-> Result<(), Failure> {
    let test = service_test(Typed::<Count<u64>>::default).with_seeds(1..=4);
    test.run(|cluster| {
        let mut clients = [0; 2].map(|_| ClusterClient::new(cluster.client_context()).ok());
        let (mut both, mut rng) = (None, cluster.rng().fork());
        let (mut ended, mut consumed, mut answers, mut pending) = (0, 0, 0, None);
        let (progress, progressed) = mpsc::channel();
        cluster.start_client(move |aeron, now| {
            let (gateway, consumer) = both.get_or_insert_with(|| {
                let [first, second] = clients.each_mut().map(|it| it.take().unwrap());
                let events = cluster::Consumer::new(second, Cursor::START);
                let consumer = Consumer::<Count<u64>>::new(aeron, events);
                (Gateway::<Count<u64>>::new(aeron, first, 4), consumer)
            });
            ended += gateway.poll(now, |(), _| progress.send(()).unwrap())? as u64;
            consumer.poll(now, |event, _| {
                consumed += 1;
                assert_eq!(event, consumed);
            })?;
            match gateway
                .poll_query(now)
                .transpose()
                .map(|it| (it, pending.take()))
            {
                Some((Ok(((query, count), _)), Some((sent, before)))) => {
                    assert!(query == sent && count >= before, "{query} {count}");
                    answers += 1;
                }
                Some((Err(ClusterError::QueryRejected { .. }), Some((0, _)))) | None => {}
                Some(other) => panic!("{other:?}"),
            }
            // Some queries are abandoned, some go to a follower, and the first begins before there is a session.
            if ended < REQUESTS && (pending.is_none() || rng.u8(..20) == 0) {
                let (query, options) = (rng.u64(..8), QueryOptions::default());
                let member = rng.bool().then(|| options.with_member(rng.i32(0..3)));
                gateway.begin_query(member.unwrap_or(options), &query, now)?;
                pending = Some((query, ended));
            }
            while gateway.next_number().is_some_and(|it| it <= REQUESTS) {
                gateway.send((), now)?;
            }
            let is_done = (ended, consumed, pending) == (REQUESTS, REQUESTS, None);
            assert!(!is_done || answers > 10, "{answers}");
            Ok(is_done)
        });
        for victims in [vec![], vec![0, 1, 2]] {
            for _ in 0..REQUESTS / 4 {
                while progressed.try_recv().is_err() {
                    cluster.run_for(Duration::from_micros(100))?;
                }
            }
            let leader = vec![cluster.leader()?];
            let victims = if victims.is_empty() { leader } else { victims };
            victims.iter().try_for_each(|it| cluster.kill(*it))?;
            victims.iter().try_for_each(|it| cluster.restart(*it))?;
        }
        cluster.wait_for_clients()
    })
}

#[test]
fn each_query_of_a_window_comes_back_once_with_its_own_recent_answer() -> Result<(), Failure> {
    const QUERIES: u64 = 6_000;
    let test = service_test(Typed::<Count<u64>>::default).with_seeds(1..=3);
    test.run(|cluster| {
        let (mut client, mut gateway) = (ClusterClient::new(cluster.client_context()).ok(), None);
        // For each query that has been sent, the number of requests that had ended before it, until it is answered.
        let (mut rng, mut open, mut ended) = (cluster.rng().fork(), Vec::new(), 0);
        let (progress, progressed) = mpsc::channel();
        cluster.start_client(move |aeron, now| {
            let new = || Gateway::<Count<u64>>::new(aeron, client.take().unwrap(), 200);
            let gateway = gateway.get_or_insert_with(new);
            ended += gateway.poll(now, |(), _| {})? as u64;
            gateway.poll_answers(now, |query, outcome| {
                let before: Option<u64> = std::mem::take(&mut open[query as usize]);
                let before = before.expect("the query has no earlier outcome");
                match outcome {
                    Ok(((echo, count), _)) => assert!(echo == query && count >= before),
                    Err(error) => assert_eq!((query, error.rejection()), (0, Some("not that"))),
                }
                progress.send(()).unwrap();
            });
            while gateway.has_room_for_query() && (open.len() as u64) < QUERIES {
                let options = match rng.u8(..50) {
                    0 => QueryOptions::default().with_member(rng.i32(0..3)),
                    _ => QueryOptions::default(),
                };
                gateway.send_query(options, open.len() as u64, now)?;
                open.push(Some(ended));
            }
            if (open.len() as u64) < QUERIES {
                assert_eq!(gateway.queries_in_flight(), 200);
                assert!(gateway.send_query(QueryOptions::default(), 1, now).is_err());
            }
            if gateway.in_flight() == 0 && gateway.next_number().is_some() {
                gateway.send((), now)?;
            }
            let is_done = gateway.queries_in_flight() == 0;
            assert!(!is_done || open.iter().all(Option::is_none));
            Ok(is_done)
        });
        for step in 0..3 {
            for _ in 0..QUERIES / 4 {
                while progressed.try_recv().is_err() {
                    cluster.run_for(Duration::from_micros(100))?;
                }
            }
            let victims = [
                vec![cluster.leader()?],
                vec![cluster.follower()?],
                vec![0, 1, 2],
            ];
            victims[step].iter().try_for_each(|it| cluster.kill(*it))?;
            victims[step]
                .iter()
                .try_for_each(|it| cluster.restart(*it))?;
        }
        cluster.wait_for_clients()
    })
}

#[test]
fn queries_to_a_member_that_is_down_hold_up_no_others() -> Result<(), Failure> {
    let test = service_test(Typed::<Count<u64>>::default).with_seeds([1]);
    test.run(|cluster| {
        let (down, mut order) = (cluster.follower()?, Vec::new());
        let (mut client, mut gateway) = (ClusterClient::new(cluster.client_context()).ok(), None);
        cluster.kill(down)?;
        cluster.start_client(move |aeron, now| {
            if let Some(client) = client.take() {
                let new = gateway.insert(Gateway::<Count<u64>>::new(aeron, client, 8));
                let of = |member| QueryOptions::default().with_member(member);
                new.send_query(of(down as i32), 1, now)?;
                new.send_query(of(7), 2, now)?;
                new.send_query(of(7), 3, now)?;
                new.send_query(QueryOptions::default(), 4, now)?;
            }
            let gateway = gateway.as_mut().unwrap();
            gateway.poll(now, |(), _| {})?;
            gateway.poll_answers(now, |query, outcome| match (query, outcome) {
                (1, Err(ClusterError::QueryUnanswered { .. }))
                | (2 | 3, Err(ClusterError::UnknownMember { .. }))
                | (4, Ok(_)) => order.push(query),
                other => panic!("{other:?}"),
            });
            assert!(order.len() < 4 || order[3] == 1, "{order:?}");
            Ok(order.len() == 4)
        });
        cluster.wait_for_clients()?;
        cluster.restart(down)
    })
}

/// Returns the error of a query, which a gateway sends to `member`. A request must still be applied afterwards.
fn error_of<Q>(cluster: &mut TestCluster, member: i32, query: Q) -> Result<ClusterError, Failure>
where
    Count<Q>: Service<Request = (), Query = Q, Response: Send, Answer: Send>,
    Q: Send + 'static,
{
    let mut client = ClusterClient::new(cluster.client_context()).ok();
    let ((errors, error), mut gateway, mut has_failed) = (mpsc::channel(), None, false);
    cluster.start_client(move |aeron, now| {
        if let Some(client) = client.take() {
            let options = QueryOptions::default().with_member(member);
            let new = gateway.insert(Gateway::<Count<Q>>::new(aeron, client, 1));
            new.begin_query(options, &query, now)?;
        }
        let gateway = gateway.as_mut().unwrap();
        let ended = gateway.poll(now, |(), outcome| assert!(outcome.is_ok()))?;
        if let Err(error) = gateway.poll_query(now) {
            errors.send(error)?;
            has_failed = true;
        }
        if has_failed && gateway.next_number() == Some(1) {
            gateway.send((), now)?;
        }
        Ok(ended > 0)
    });
    cluster.wait_for_clients()?;
    Ok(error.try_recv().unwrap())
}

#[test]
fn a_query_that_fails_leaves_the_gateway_working() -> Result<(), Failure> {
    let test = service_test(Typed::<Count<u64>>::default).with_seeds([1]);
    test.run(|cluster| {
        let (leader, follower) = (cluster.leader()? as i32, cluster.follower()?);
        let error = error_of(cluster, leader, "text".to_owned())?.to_string();
        assert!(error.contains("`Query`"), "{error}");
        let error = error_of(cluster, 7, 1_u64)?;
        assert!(
            matches!(error, ClusterError::UnknownMember { .. }),
            "{error}"
        );
        cluster.kill(follower)?;
        let error = error_of(cluster, follower as i32, 1_u64)?;
        assert!(
            matches!(error, ClusterError::QueryUnanswered { .. }),
            "{error}"
        );
        cluster.restart(follower)
    })
}
