//! Version 1 of the replicated service: an order book with price-time priority.

use taranis::cluster::Rejection;
use taranis::typed::{Context, Data, Service};

/// A limit order, with a negative quantity to sell.
#[derive(Clone, Copy, Data)]
pub struct Order {
    pub id: i64,
    pub price: i32,
    pub quantity: i32,
}

impl Order {
    /// Returns the order with this id that the example's gateway sends.
    pub fn sample(id: i64) -> Self {
        let random = (id.wrapping_mul(0x2545_F491_4F6C_DD1D) >> 34).abs() as i32;
        let side = if random % 2 == 0 { 1 } else { -1 };
        let (price, quantity) = (98 + random / 2 % 5, side * (1 + random / 10 % 9));
        Self {
            id,
            price,
            quantity,
        }
    }
}

#[derive(Debug, Data)]
pub enum Event {
    Accepted(i64),
    /// The id of the incoming order, and the part of a resting order that it has traded with.
    Filled {
        id: i64,
        against: i64,
        price: i32,
        quantity: i32,
    },
}

/// The resting orders to sell and to buy. The best one of each side comes first.
#[derive(Clone, Default, Data)]
pub struct Book([imbl::OrdMap<(i32, i64), Order>; 2]);

impl Book {
    /// Matches an order, and returns its acknowledgement followed by its fills.
    pub fn submit(&mut self, mut order: Order) -> Vec<Event> {
        let (id, side) = (order.id, order.quantity.signum());
        let (mut events, opposite) = (
            vec![Event::Accepted(id)],
            &mut self.0[usize::from(side < 0)],
        );
        while order.quantity != 0
            && let Some(&(key, mut best)) = opposite.get_min()
            && side * best.price <= side * order.price
        {
            let quantity = order.quantity.abs().min(best.quantity.abs());
            let (against, price) = (best.id, best.price);
            events.push(Event::Filled {
                id,
                against,
                price,
                quantity,
            });
            order.quantity -= side * quantity;
            best.quantity += side * quantity;
            match best.quantity {
                0 => opposite.remove(&key),
                _ => opposite.insert(key, best),
            };
        }
        if order.quantity != 0 {
            self.0[usize::from(side > 0)].insert((-side * order.price, id), order);
        }
        events
    }
}

impl Service for Book {
    type Request = Order;
    type Response = i64;
    type Query = ();
    type Answer = ();
    type Event = Event;

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        order: Order,
    ) -> Result<i64, Rejection> {
        if order.price < 1 || order.quantity == i32::MIN {
            return Err("the price or the quantity is out of range".into());
        }
        for event in self.submit(order) {
            context.publish(&event)?;
        }
        Ok(order.id)
    }
}
