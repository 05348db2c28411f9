//! The replicated service: an order book with price-time priority.

use std::collections::BTreeMap;

use taranis::cluster::{
    ClientSession, Cluster, ClusteredService, Rejection, ServiceError, Snapshot, SnapshotReader,
};

/// A limit order. Its text is `ID PRICE QUANTITY`, with a negative quantity to sell.
#[derive(Clone, Copy)]
pub struct Order {
    pub id: i64,
    pub price: i64,
    pub quantity: i64,
}

impl Order {
    /// Returns the order with this id that the example's gateway sends.
    pub fn sample(id: i64) -> Self {
        let random = (id.wrapping_mul(0x2545_F491_4F6C_DD1D) >> 33).abs();
        let side = if random % 2 == 0 { 1 } else { -1 };
        let (price, quantity) = (98 + random / 2 % 5, side * (1 + random / 10 % 9));
        Self {
            id,
            price,
            quantity,
        }
    }

    pub fn text(self) -> String {
        format!("{} {} {}", self.id, self.price, self.quantity)
    }

    fn parse(bytes: &[u8]) -> Result<Self, ServiceError> {
        let numbers = str::from_utf8(bytes)?.split(' ').map(str::parse);
        match numbers.collect::<Result<Vec<i64>, _>>()?[..] {
            [id, price @ 1..=1_000_000, quantity @ -1_000_000..=1_000_000] => Ok(Self {
                id,
                price,
                quantity,
            }),
            _ => Err(
                "expected ID PRICE QUANTITY, with a price and a quantity up to a million".into(),
            ),
        }
    }
}

/// The resting orders to sell and to buy. The best one of each side comes first.
#[derive(Default)]
pub struct Book([BTreeMap<(i64, i64), Order>; 2]);

impl Book {
    /// Matches an order, and returns its acknowledgement followed by its fills.
    pub fn submit(&mut self, mut order: Order) -> Vec<String> {
        let (mut events, side) = (
            vec![format!("accepted {}", order.id)],
            order.quantity.signum(),
        );
        while order.quantity != 0
            && let Some(mut best) = self.0[usize::from(side < 0)].first_entry()
            && side * best.get().price <= side * order.price
        {
            let resting = best.get_mut();
            let quantity = order.quantity.abs().min(resting.quantity.abs());
            let (id, price) = (resting.id, resting.price);
            events.push(format!(
                "filled {} against {id}: {quantity} at {price}",
                order.id
            ));
            order.quantity -= side * quantity;
            resting.quantity += side * quantity;
            if resting.quantity == 0 {
                best.remove();
            }
        }
        if order.quantity != 0 {
            self.0[usize::from(side > 0)].insert((-side * order.price, order.id), order);
        }
        events
    }
}

impl ClusteredService for Book {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let order = Order::parse(message).map_err(Rejection::new)?;
        let events = self.submit(order);
        for event in &events {
            cluster.publish(event.as_bytes())?;
        }
        if let Some(session) = session {
            session.send(cluster, events[0].as_bytes())?;
        }
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let orders = self.0.clone().into_iter().flat_map(BTreeMap::into_values);
        let pieces = orders.map(|order| order.text().into_bytes());
        Ok(Snapshot::InPieces(Box::new(pieces)))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        while let Some(piece) = snapshot.read(cluster)? {
            self.submit(Order::parse(piece)?);
        }
        Ok(())
    }
}
