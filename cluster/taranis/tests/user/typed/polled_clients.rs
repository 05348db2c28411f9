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
