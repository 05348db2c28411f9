//! Tests that stored or sent bytes never silently change their meaning.

use std::marker::PhantomData;

use taranis::{
    cluster::{Query, QueryError, Rejection},
    testing::{Failure, FailureKind, TestCluster},
    typed::{Context, Data, Service, TestClient, Typed, service_test},
};

use super::{restart_all, service};

/// Counts its requests, and publishes each.
#[derive(Data)]
pub struct Counter<const VERSION: u16, R, Q = (), E = R>(u32, Types<(R, Q, E)>);

type Types<T> = PhantomData<fn() -> T>;

impl<const VERSION: u16, R, Q, E> Clone for Counter<VERSION, R, Q, E> {
    fn clone(&self) -> Self {
        Self(self.0, PhantomData)
    }
}

impl<const VERSION: u16, R, Q, E> Default for Counter<VERSION, R, Q, E> {
    fn default() -> Self {
        Self(0, PhantomData)
    }
}

impl<const VERSION: u16, R: Data, Q: Data, E: Data + From<R>> Service
    for Counter<VERSION, R, Q, E>
{
    const VERSION: u16 = VERSION;
    type Request = R;
    type Response = u32;
    type Query = Q;
    type Answer = u32;
    type Event = E;

    fn apply(&mut self, context: &mut Context<'_, '_, Self>, it: R) -> Result<u32, Rejection> {
        context.publish(&it.into())?;
        self.0 += 1;
        Ok(self.0)
    }

    fn answer(&self, _: Q, _: &Query<'_>) -> Result<u32, QueryError> {
        Ok(self.0)
    }
}

pub fn next<const A: u16, const B: u16, R, Q, E, S, T, F>(
    old: Counter<A, R, Q, E>,
) -> Counter<B, S, T, F> {
    Counter(old.0, PhantomData)
}

#[derive(Clone, Debug, PartialEq, Data)]
pub enum Order {
    Withdraw(u32),
    Deposit(u32),
}

#[derive(Debug, PartialEq, Data)]
pub enum Sorted {
    Deposit(u32),
    Withdraw(u32),
}

#[derive(Data)]
enum Extended {
    Debit(u64),
    Deposit(u64),
    Close,
}

#[derive(Clone, Default, Data)]
struct Account<A> {
    balance: A,
}

service!(Account<u64>, u8 => (), |this, _, amount| {
    this.balance += u64::from(amount);
    Ok(())
});
service!(Account<i64>, u8 => (), |this, _, amount| {
    this.balance += i64::from(amount);
    Ok(())
});

#[derive(Clone, Default, Data)]
struct Renamed {
    funds: u64,
}

service!(Renamed, u8 => (), |this, _, amount| {
    this.funds += u64::from(amount);
    Ok(())
});

type Step = fn(&mut TestCluster) -> Result<(), Failure>;

#[test]
fn a_build_with_a_changed_type_stops_wherever_its_data_comes_from() {
    let new_disk: Step = |cluster| cluster.kill(0).and_then(|()| cluster.replace_disk(0));
    let sources: [(&str, Step); 3] = [
        ("the log", |_| Ok(())),
        ("a snapshot", TestCluster::snapshot),
        ("the leader", new_disk),
    ];
    for (source, prepare) in sources {
        let failure = service_test(Typed::<Account<u64>>::default).run(|cluster| {
            TestClient::<Account<u64>>::connect(cluster)?.request(cluster, &100)?;
            prepare(cluster)?;
            cluster.upgrade(Typed::<Renamed>::default)?;
            cluster.restart_with(0, Typed::<Account<i64>>::default)
        });
        let failure = failure.unwrap_err();
        let expected = "`State.balance` is u64 in the data, and i64 in this build";
        assert_eq!(
            failure.kind(),
            FailureKind::MemberStopped,
            "{source}: {failure}"
        );
        assert!(
            failure.to_string().contains(expected),
            "{source}: {failure}"
        );
    }
}

/// An amount that is stored as an `S`.
#[derive(Clone, Default, Data)]
struct Converted<S: Into<i32> + From<u8>> {
    #[data(via = Stored<S>)]
    balance: Amount,
    #[data(skip)]
    _stored: PhantomData<fn() -> S>,
}

#[derive(Clone, Default, PartialEq)]
struct Amount(u8);

#[derive(Data)]
struct Stored<S>(S);

impl<S: From<u8>> From<Amount> for Stored<S> {
    fn from(amount: Amount) -> Self {
        Self(amount.0.into())
    }
}

impl<S: Into<i32>> From<Stored<S>> for Amount {
    fn from(stored: Stored<S>) -> Self {
        Self(stored.0.into() as u8)
    }
}

service!(Converted<u16>, u8 => (), |_this, _, _| Ok(()));
service!(Converted<i16>, u8 => (), |_this, _, _| Ok(()));

#[test]
fn a_conversion_through_another_type_stops_a_build() {
    let failure = service_test(Typed::<Converted<u16>>::default).run(|cluster| {
        TestClient::<Converted<u16>>::connect(cluster)?.request(cluster, &1)?;
        cluster.restart_with(0, Typed::<Converted<i16>>::default)
    });
    let text = failure.unwrap_err().to_string();
    let expected = "`State.balance.0` is u16 in the data, and i16 in this build";
    assert!(text.contains(expected), "{text}");
}

#[test]
fn a_member_with_other_types_for_the_next_version_stops_at_the_activation() {
    let first = Typed::<Counter<1, Order>>::default;
    let failure = service_test(move || first().then::<Counter<2, Order>>(next)).run(|cluster| {
        let follower = cluster.follower()?;
        cluster.restart_with(follower, move || first().then::<Counter<2, Sorted>>(next))?;
        cluster.activate(2)
    });
    let text = failure.unwrap_err().to_string();
    assert!(
        text.contains("`Request::Withdraw` is at index 0 in the data"),
        "{text}"
    );
}

#[test]
fn an_activation_refuses_only_the_messages_of_old_clients_that_it_would_misread()
-> Result<(), Failure> {
    let build = || {
        Typed::<Counter<1, Order, u64>>::default()
            .then::<Counter<2, Extended, i64>>(next)
            .then::<Counter<3, Sorted, i64>>(next)
    };
    service_test(build).run(|cluster| {
        let first = TestClient::<Counter<1, Order, u64>>::connect(cluster)?;
        let third = TestClient::<Counter<3, Sorted, i64>>::connect(cluster)?;
        assert_eq!(first.query(cluster, &0)?, 0);
        cluster.activate(2)?;
        assert_eq!(first.request(cluster, &Order::Deposit(1))?, 1);
        let refused = first.query(cluster, &0).unwrap_err();
        let expected = "this client has the types of version 1, which version 2 has changed: `Query` is u64 in \
                        the client, and i64 in the service";
        assert_eq!(refused.rejection(), Some(expected));

        cluster.activate(3)?;
        for count in 2..=4 {
            let refused = first.request(cluster, &Order::Deposit(1)).unwrap_err();
            let expected = "version 3 has changed: `Request::Deposit` is at index 1 in the client";
            assert!(refused.to_string().contains(expected), "{refused}");
            assert_eq!(third.request(cluster, &Sorted::Deposit(1))?, count);
            // The refusal is the same in a replay, after a snapshot, and in a build without the old types.
            if count == 3 {
                cluster.snapshot()?;
                cluster.upgrade(Typed::<Counter<3, Sorted, i64>>::default)?;
            }
            restart_all(cluster)?;
        }
        Ok(())
    })
}

#[test]
fn a_message_of_a_version_that_is_not_active_is_told_so() -> Result<(), Failure> {
    type Second = Counter<2, Extended, Extended>;
    service_test(|| Typed::<Counter<1, Order, Order>>::default().then::<Second>(next)).run(
        |cluster| {
            let client = TestClient::<Second>::connect(cluster)?;
            let request = client.request(cluster, &Extended::Close).unwrap_err();
            let expected =
                "this request needs version 2, which is not active; version 1 is in force";
            assert_eq!(request.rejection(), Some(expected));
            let query = client.query(cluster, &Extended::Close).unwrap_err();
            assert_eq!(
                query.rejection(),
                Some("this query needs version 2, which is not active")
            );
            cluster.activate(2)?;
            assert_eq!(client.request(cluster, &Extended::Close)?, 1);
            Ok(())
        },
    )
}

/// Its conversion rounds it.
#[derive(Clone, Data)]
#[data(rebuild = |it: &mut Self| it.0 -= it.0 % 10)]
struct Tens(u8);

#[test]
fn a_test_client_does_not_send_a_value_that_would_be_read_as_another() {
    let send = |number| {
        service_test(Typed::<Counter<1, Tens>>::default).run(|it| {
            let client = TestClient::<Counter<1, Tens>>::connect(it)?;
            client.request(it, &Tens(number)).map(drop)
        })
    };
    send(20).unwrap();
    let text = send(25).unwrap_err().to_string();
    assert!(text.contains("`(25)` would be read as `(20)`"), "{text}");
}

#[test]
fn a_test_client_with_other_types_is_refused_before_it_sends() -> Result<(), Failure> {
    service_test(Typed::<Counter<1, Order, u8>>::default).run(|cluster| {
        let other = TestClient::<Counter<1, Sorted, i8>>::connect(cluster)?;
        let request = other.request(cluster, &Sorted::Deposit(1)).unwrap_err();
        let query = other.query(cluster, &0).unwrap_err();
        for (failure, path) in [(request, "`Request::Deposit`"), (query, "`Query`")] {
            assert_eq!(failure.kind(), FailureKind::Client);
            assert!(failure.to_string().contains(path), "{failure}");
        }
        let own = TestClient::<Counter<1, Order, u8>>::connect(cluster)?;
        assert_eq!(own.query(cluster, &0)?, 0);
        Ok(())
    })
}

#[derive(Data)]
struct Payment {
    currency: u16,
    amount: i64,
}

#[derive(Data)]
struct Deposit {
    amount: Payment,
}

#[test]
fn the_record_after_an_activation_admits_a_client_that_only_an_earlier_release_refuses()
-> Result<(), Failure> {
    type First = Counter<1, Payment>;
    service_test(|| Typed::<First>::default().then::<Counter<2, Deposit>>(next)).run(|cluster| {
        let client = TestClient::<First>::connect(cluster)?;
        let payment = Payment {
            currency: 1,
            amount: 5,
        };
        assert_eq!(client.request(cluster, &payment)?, 1);
        cluster.activate(2)?;
        assert_eq!(client.request(cluster, &payment)?, 2);
        restart_all(cluster)?;
        assert_eq!(client.request(cluster, &payment)?, 3);
        Ok(())
    })
}

#[derive(Clone, Data)]
enum Lending<A> {
    Withdraw(u32),
    Deposit(u32),
    Lend(A),
}

/// Has a further variant in its state and its requests, from its last version on.
#[derive(Clone, Default, Data)]
struct Lender<A, const LAST: u16>(Vec<Lending<A>>);

impl<A: Data + Clone + Default + Send, const LAST: u16> Service for Lender<A, LAST> {
    const LAST_VERSION: u16 = LAST;
    type Request = Lending<A>;
    type Response = ();
    type Query = ();
    type Answer = ();
    type Event = ();

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        it: Lending<A>,
    ) -> Result<(), Rejection> {
        if matches!(it, Lending::Lend(_)) && context.version() < LAST {
            return Err("not yet".into());
        }
        self.0.push(it);
        Ok(())
    }
}

#[derive(Clone, Default, Data)]
struct Orders(Vec<Order>);

service!(Orders, Order => (), |this, _, order| {
    this.0.push(order);
    Ok(())
});

#[test]
fn an_added_variant_may_change_until_it_can_be_in_the_data() {
    fn run<const LAST: u16>(then: Step) -> Result<(), Failure> {
        service_test(Typed::<Orders>::default).run(|cluster| {
            let client = TestClient::<Orders>::connect(cluster)?;
            client.request(cluster, &Order::Deposit(1))?;
            cluster.upgrade(Typed::<Lender<u32, LAST>>::default)?;
            client.request(cluster, &Order::Deposit(2))?;
            then(cluster)?;
            cluster.upgrade(Typed::<Lender<i32, LAST>>::default)?;
            client.request(cluster, &Order::Deposit(3))
        })
    }
    let roll_back: Step = |cluster| cluster.upgrade(Typed::<Orders>::default);
    for step in [roll_back, TestCluster::snapshot, restart_all] {
        run::<2>(step).unwrap();
    }
    for refused in [run::<2>(|cluster| cluster.activate(2)), run::<1>(roll_back)] {
        let text = refused.unwrap_err().to_string();
        assert!(text.contains("::Lend` is u32 in the data"), "{text}");
    }
}

/// Charges a fee from version 2 on.
#[derive(Clone, Default, Data)]
struct Fees(u64);

impl Service for Fees {
    const LAST_VERSION: u16 = 2;
    type Request = u64;
    type Response = u64;
    type Query = ();
    type Answer = ();
    type Event = ();

    fn apply(&mut self, context: &mut Context<'_, '_, Self>, sum: u64) -> Result<u64, Rejection> {
        let fee = if context.version() >= 2 { 1 } else { 0 };
        self.0 += sum - fee;
        Ok(self.0)
    }
}

#[derive(Clone, Default, Data)]
struct Free(u64);

service!(Free, u64 => u64, |this, _, sum| {
    this.0 += sum;
    Ok(this.0)
});

#[test]
fn a_version_that_keeps_the_types_needs_only_a_branch() -> Result<(), Failure> {
    service_test(Typed::<Free>::default).run(|cluster| {
        let client = TestClient::<Free>::connect(cluster)?;
        cluster.upgrade(Typed::<Fees>::default)?;
        assert_eq!(client.request(cluster, &10)?, 10);
        cluster.snapshot()?;
        cluster.restart_with(0, Typed::<Free>::default)?;
        cluster.restart_with(0, Typed::<Fees>::default)?;
        cluster.activate(2)?;
        assert_eq!(client.request(cluster, &10)?, 19);
        restart_all(cluster)?;
        cluster.snapshot()?;
        restart_all(cluster)?;
        assert_eq!(client.request(cluster, &10)?, 28);
        Ok(())
    })
}
