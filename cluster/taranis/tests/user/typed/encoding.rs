//! Tests of messages that postcard cannot write as they are.

use std::{sync::mpsc, time::Duration};

use serde::{Deserialize, Serialize};
use taranis::{
    cluster::{ClusterClient, ClusterError, Output, Query, QueryError, Rejection},
    replay::{RecordedLog, Replay},
    runtime::testing::TIMEOUT,
    testing::Failure,
    typed::{Context, Gateway, Service, TestClient, Typed, encode, service_test},
};

use super::{
    changed_types::{Counter, Type},
    members::{new_gateway, send},
    restart_all,
};
use crate::{
    clients::{connect, start_with},
    programs::Fixture,
};

/// No sample of the tracer has this number.
fn is_seven(number: &u8) -> bool {
    *number == 7
}

fn is_zero(number: &u8) -> bool {
    *number == 0
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    #[serde(skip_serializing_if = "is_seven")]
    discount: u8,
    quantity: u8,
    legs: Vec<u8>,
}

fn order(discount: u8) -> Order {
    Order {
        discount,
        quantity: 5,
        legs: vec![1, 7],
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Reply {
    Placed(Order),
    Named {
        #[serde(skip_serializing_if = "is_seven")]
        discount: u8,
    },
    #[serde(skip)]
    Internal,
}

#[derive(Serialize, Deserialize)]
struct Unnamed(#[serde(skip_serializing_if = "is_zero")] u8, u8, Vec<u8>);

#[test]
fn a_client_sends_no_request_with_a_skipped_field() {
    fn check<R: Type>(whole: R, skipped: R, expected: &str) {
        let place = Fixture::new("typed-skipped-field");
        let (_node, client) = start_with(&place, Typed::<Counter<1, R>>::default());
        let mut gateway = new_gateway::<Counter<1, R>>(&client, &place);
        let text = send(&mut gateway, skipped).unwrap_err();
        assert!(text.contains(expected), "{text}");
        assert_eq!(send(&mut gateway, whole), Ok(1));
    }
    check(order(3), order(7), "the field `discount` is left out");
    let unnamed = |discount| Unnamed(discount, 5, vec![1, 7]);
    check(unnamed(3), unnamed(0), "would be read as `(5, 2, [7])`");
    assert!(encode(&Some(Reply::Named { discount: 7 })).is_err());
}

/// Counts its requests, and publishes and returns the reply that each asks for.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Replier(u8);

impl Service for Replier {
    type Request = u8;
    type Response = Reply;
    type Query = u8;
    type Answer = (u8, Reply);
    type Event = Order;

    fn apply(&mut self, context: &mut Context<'_, '_, Self>, it: u8) -> Result<Reply, Rejection> {
        context.publish(&order(it))?;
        self.0 += 1;
        Ok(reply(it))
    }

    fn answer(&self, query: u8, _: &Query<'_>) -> Result<(u8, Reply), QueryError> {
        Ok((self.0, reply(query)))
    }
}

fn reply(number: u8) -> Reply {
    match number {
        9 => Reply::Internal,
        _ => Reply::Placed(order(number)),
    }
}

const APPLIED: &str = "a request was applied, but its response is not sent";

#[test]
fn an_applied_request_whose_response_cannot_be_encoded_is_no_rejection() -> Result<(), Failure> {
    service_test(Typed::<Replier>::default).run(|cluster| {
        let client = TestClient::<Replier>::connect(cluster)?;
        for number in [7, 9] {
            let failure = client.request(cluster, &number).unwrap_err();
            assert!(failure.to_string().contains(APPLIED), "{failure}");
            assert_eq!(failure.rejection(), None);
            assert!(client.query(cluster, &number).is_err());
        }
        restart_all(cluster)?;
        assert_eq!(client.request(cluster, &1)?, reply(1));
        assert_eq!(client.query(cluster, &1)?.0, 3);

        let (sender, outcomes) = mpsc::channel();
        let mut members = ClusterClient::new(cluster.client_context()).ok();
        let mut gateway: Option<Gateway<Replier>> = None;
        cluster.start_client(move |aeron, now| {
            let gateway =
                gateway.get_or_insert_with(|| Gateway::new(aeron, members.take().unwrap(), 3));
            gateway.poll(now, |_, outcome| sender.send(outcome).unwrap())?;
            while let Some(number @ ..=3) = gateway.next_number() {
                gateway.send([7, 9, 1][number as usize - 1], now)?;
            }
            Ok(gateway.next_number() == Some(4) && gateway.in_flight() == 0)
        });
        cluster.wait_for_clients()?;
        cluster.run_for(Duration::from_millis(1))?;
        let is_applied =
            |it: &ClusterError| it.rejection().is_none() && it.to_string().contains(APPLIED);
        let outcomes: Vec<_> = outcomes.try_iter().collect();
        assert!(
            matches!(&outcomes[..], [Err(a), Err(b), Ok(_)] if is_applied(a) && is_applied(b)),
            "{outcomes:?}"
        );
        Ok(())
    })
}

/// Members of release 0.1.5, and the checkpoints that they have stored, count these bytes.
#[test]
fn what_members_compare_keeps_the_bytes_of_postcard_if_a_field_is_skipped() {
    let place = Fixture::new("typed-skipped-output");
    let (node, client) = start_with(&place, Typed::<Replier>::default());
    connect(&client, &place, TIMEOUT).request(&[7]).unwrap_err();
    drop(client);
    node.stop().unwrap();
    let log = RecordedLog::open(place.disk.join("cluster"), place.disk.join("archive")).unwrap();
    let mut replay = Replay::new(&log, Typed::<Replier>::default()).unwrap();
    let mut outputs = Vec::new();
    while let Some(step) = replay.step().unwrap() {
        outputs.extend(step.outputs.iter().cloned());
    }
    assert!(
        matches!(&outputs[..], [Output::Published(event), Output::Response { message, .. }]
            if *event == [5, 2, 1, 7] && *message == [0, 5, 2, 1, 7]),
        "{outputs:?}"
    );
}
