//! The replicated service: resting orders by instrument and price. Version 2 charges a fee for each order.

use chrono::{DateTime, Utc};
use rust_decimal::Decimal;
use taranis::cluster::{Query, QueryError, Rejection};
use taranis::typed::{Context, Data, Lookup, Service, Typed};
use uuid::Uuid;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Data)]
pub struct Money(pub Decimal);

#[derive(Clone, Debug, Data)]
pub struct Order {
    pub id: Uuid,
    pub account: u32,
    pub instrument: String,
    pub price: Money,
    pub entered: DateTime<Utc>,
    /// The client's original message.
    pub original: Vec<u8>,
}

#[derive(Debug, Data)]
pub enum Request {
    Place(Order),
    Cancel(Uuid),
}

#[derive(Debug, Data)]
pub enum Event {
    Placed(Uuid, Money),
    Cancelled(Uuid, DateTime<Utc>),
}

/// The number of resting orders, and of all requests that have been applied.
#[derive(Debug, PartialEq, Eq, Data)]
pub struct Totals {
    pub resting: u64,
    pub requests: u64,
}

#[derive(Clone, Default, Data)]
pub struct Book {
    /// The orders of one price are in the order of their arrival.
    levels: Lookup<imbl::HashMap<String, imbl::OrdMap<Money, imbl::Vector<Order>>>>,
    places: Lookup<imbl::HashMap<Uuid, (String, Money)>>,
    /// What each account was paid for its last order, as a negative amount. A low price gives a negative zero.
    rebates: Lookup<imbl::HashMap<u32, Money>>,
    requests: u64,
}

/// Version 2, whose clients are those of version 1.
#[derive(Clone, Default, Data)]
pub struct ChargingBook {
    book: Book,
    fees: Lookup<imbl::HashMap<u32, Money>>,
}

pub fn both_versions() -> Typed<ChargingBook> {
    Typed::<Book>::default().then(|book| ChargingBook {
        book,
        fees: Lookup::default(),
    })
}

impl Request {
    /// Returns the request with this number, from 1. Once `resting` orders rest, every other one cancels the
    /// oldest.
    pub fn sample(number: u64, resting: u64) -> Self {
        let later = number.saturating_sub(resting);
        if later > 0 && later.is_multiple_of(2) {
            return Self::Cancel(Uuid::from_u64_pair(7, later / 2));
        }
        let serial = number.min(resting) + later.div_ceil(2);
        let random = serial.wrapping_mul(0x2545_F491_4F6C_DD1D) >> 32;
        Self::Place(Order {
            id: Uuid::from_u64_pair(7, serial),
            account: (random % 10_000) as u32,
            instrument: format!("I{}", random % 61),
            price: Money(Decimal::new(9_950 + (random % 100) as i64, 2)),
            entered: DateTime::from_timestamp_nanos(1_800_000_000_000_000_000 + serial as i64),
            original: random.to_le_bytes().repeat(128),
        })
    }
}

impl Book {
    fn change(&mut self, request: Request) -> Result<Event, Rejection> {
        let event = match request {
            Request::Place(order) if self.places.contains_key(&order.id) => {
                return Err("the order exists".into());
            }
            Request::Place(order) => {
                let (id, price) = (order.id, order.price);
                let rebate = (price.0 * Decimal::new(1, 4)).trunc_with_scale(2);
                self.rebates.insert(order.account, Money(-rebate));
                self.places.insert(id, (order.instrument.clone(), price));
                let levels = self.levels.entry(order.instrument.clone()).or_default();
                levels.entry(price).or_default().push_back(order);
                Event::Placed(id, price)
            }
            Request::Cancel(id) => {
                let (instrument, price) = self.places.remove(&id).ok_or("no such order")?;
                let orders = &mut self.levels.entry(instrument).or_default()[&price];
                let at = orders.iter().position(|it| it.id == id);
                Event::Cancelled(id, orders.remove(at.expect("it has a place")).entered)
            }
        };
        self.requests += 1;
        Ok(event)
    }
}

impl Service for Book {
    type Request = Request;
    /// The number of requests so far.
    type Response = u64;
    type Query = ();
    type Answer = Totals;
    type Event = Event;

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        it: Request,
    ) -> Result<u64, Rejection> {
        context.publish(&self.change(it)?)?;
        Ok(self.requests)
    }

    fn answer(&self, (): (), _: &Query<'_>) -> Result<Totals, QueryError> {
        let levels = self.levels.sorted().flat_map(|it| it.1.values());
        Ok(Totals {
            resting: levels.map(|it| it.len() as u64).sum(),
            requests: self.requests,
        })
    }
}

impl Service for ChargingBook {
    const VERSION: u16 = 2;
    type Request = Request;
    type Response = u64;
    type Query = ();
    type Answer = Totals;
    type Event = Event;

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        it: Request,
    ) -> Result<u64, Rejection> {
        let fee = match &it {
            Request::Place(order) => Some((order.account, order.price.0 / Decimal::ONE_THOUSAND)),
            Request::Cancel(_) => None,
        };
        context.publish(&self.book.change(it)?)?;
        if let Some((account, fee)) = fee {
            self.fees.entry(account).or_default().0 += fee;
        }
        Ok(self.book.requests)
    }

    fn answer(&self, (): (), origin: &Query<'_>) -> Result<Totals, QueryError> {
        self.book.answer((), origin)
    }
}
