//! Tests of a decimal's negative zero, whose sign `rust_decimal` writes and does not read, and of NaNs.

use std::time::Duration;

use rust_decimal::Decimal;
use taranis::{
    cluster::Rejection,
    testing::{Failure, TestCluster},
    typed::{Context, Data, Service, TestClient, Typed, encode, service_test},
};

use super::restart_all;

#[derive(Clone, Data)]
struct Fee(Decimal);

/// Lets the sign of its fee out in every way that a service has.
#[derive(Clone, Default, Data)]
struct Teller {
    fee: Option<Fee>,
    /// The number of signs that the service's logic has seen.
    signs: u32,
}

#[derive(Data)]
enum Request {
    Set(Fee),
    Negate,
    Tell,
    Reject,
}

impl Service for Teller {
    type Request = Request;
    type Response = (Fee, String);
    type Query = ();
    type Answer = ();
    type Event = (Fee, String);

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        request: Request,
    ) -> Result<(Fee, String), Rejection> {
        let own = self.fee.as_ref().map_or(Decimal::ZERO, |it| it.0);
        let fee = match request {
            Request::Set(Fee(fee)) => fee,
            Request::Negate => -own,
            Request::Tell => {
                let deadline = context.time() + 100;
                context.schedule_timer(1, deadline)?;
                own
            }
            Request::Reject => return Err(format!("the fee is {own}").into()),
        };
        self.fee = Some(Fee(fee));
        self.signs += u32::from(fee.is_sign_negative());
        let told = (Fee(fee), fee.to_string());
        context.publish(&told)?;
        Ok(told)
    }

    fn on_timer(&mut self, context: &mut Context<'_, '_, Self>, _: i64) -> Result<(), Rejection> {
        context.publish(&(self.fee.clone().ok_or("no fee")?, String::new()))?;
        Ok(())
    }
}

#[test]
fn every_member_sends_the_bytes_of_one_that_has_never_loaded_a_snapshot() -> Result<(), Failure> {
    service_test(Typed::<Teller>::default).run(|cluster| {
        let client = TestClient::<Teller>::connect(cluster)?;
        let negative = Fee(-Decimal::new(0, 2));
        let set = client.request(cluster, &Request::Set(negative))?;
        assert_eq!([set.0.0.to_string(), set.1], ["-0.00"; 2]);
        assert_eq!(client.request(cluster, &Request::Negate)?.1, "0.00");
        let negated = cluster.request(client.0, encode(&Request::Negate).unwrap())?;
        assert_eq!(negated, b"\x05-0.00\x05-0.00");
        let tell = |cluster: &mut TestCluster| {
            let told = cluster.request(client.0, encode(&Request::Tell).unwrap())?;
            assert_eq!(told, negated);
            let rejection = client.request(cluster, &Request::Reject).map(drop);
            assert!(rejection.is_err_and(|it| it.to_string().contains("the fee is -0.00")));
            cluster.run_for(Duration::from_secs(2))
        };
        cluster.snapshot()?;
        tell(cluster)?;
        for member in 0..3 {
            cluster.restart(member)?;
            tell(cluster)?;
        }
        // The second of these snapshots is of a state that has been loaded.
        for _ in 0..2 {
            restart_all(cluster)?;
            tell(cluster)?;
            cluster.snapshot()?;
        }
        Ok(())
    })
}

/// Keeps, publishes and returns a NaN whose sign differs between members, as it does between processors.
#[derive(Clone, Default, Data)]
struct Mean(f64);

impl Service for Mean {
    type Request = ();
    type Response = f32;
    type Query = ();
    type Answer = ();
    type Event = f64;

    fn apply(&mut self, context: &mut Context<'_, '_, Self>, (): ()) -> Result<f32, Rejection> {
        let is_other_processor = context.member_id() == Some(1);
        self.0 = if is_other_processor {
            -f64::NAN
        } else {
            f64::NAN
        };
        context.publish(&self.0)?;
        Ok(self.0 as f32)
    }
}

#[test]
fn members_whose_nans_differ_agree_in_their_state_and_in_their_output() -> Result<(), Failure> {
    service_test(Typed::<Mean>::default).run(|cluster| {
        let client = TestClient::<Mean>::connect(cluster)?;
        assert!(client.request(cluster, &())?.is_nan());
        cluster.snapshot()?;
        client.request(cluster, &())?;
        restart_all(cluster)
    })
}
